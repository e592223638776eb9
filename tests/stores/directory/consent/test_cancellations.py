"""Cancellations go through the change log, and outlive their entries in Redis."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
from sqlalchemy import select

from notify.archiver.changes import ChangeKeeper, Copier
from notify.batches.cancelled_letters import letter_cancellations
from notify.config import ArchiveSettings, RedisSettings, load_settings
from notify.core.deadletter import from_envelope
from notify.core.message import Envelope
from notify.formats.recipients import hash_recipient
from notify.maintenance.upgrade.release_0_4 import log_cancellations
from notify.stores import Stores
from notify.stores.archive.schema import CHANGE_LOG
from notify.stores.archive.subject_purge import purge_expired_subjects
from notify.stores.directory.cancellations import cancellation_subject
from notify.stores.ledger import Cancellation
from notify.stores.ledger.claims import ClaimTerms, OnHold
from tests.support.archive.databases import postgresql_in_release
from tests.support.deployment import sms
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis

DAY = timedelta(days=1)
TERMS = ClaimTerms(lease=60, retention=600, resend_unknown=False, first_delay=1)


class Site:
    """Has one queued notification, and a cancellation for it that is not stored yet."""

    def __init__(self, stores):
        self.stores, self.ledger, self.raw = stores, stores.ledger, stores.redis.client
        self.prefix, self.now = stores.settings.redis.prefix, datetime.now(UTC)
        queued = sms(labels={"user": "ada@example.com"})
        self.envelope = Envelope(notification=queued, first_queued=self.now - DAY)
        self.letter = from_envelope(self.envelope, "retries_exhausted", "", (), self.now)
        until = int((self.now + DAY).timestamp())
        self.cancellation = Cancellation(
            kind="label", value="user=ada@example.com", before=self.now, by="bo", kept_until=until
        )

    def archive(self):
        parts = self.stores.change_sync, self.stores.database
        keeper, copier = ChangeKeeper(*parts, archiver=True), Copier(*parts)
        keeper.catch_up()
        while copier.step():
            pass
        keeper.catch_up()
        self.ledger.restore.check()

    def snapshot(self):
        return {key: self.raw.dump(key) for key in self.raw.keys(f"{self.prefix}:*")}

    def lose_redis(self, snapshot=()):
        self.raw.delete(*self.snapshot())
        for key in snapshot:
            self.raw.restore(key, 600_000, snapshot[key])

    def claim(self):
        return self.ledger.claim(self.envelope, "owner", TERMS, may_wait=True)

    def covers_letter(self):
        return letter_cancellations([self.letter], self.stores) != [None]

    def rows(self):
        with self.stores.database.reading() as connection:
            return [*map(tuple, connection.execute(select(CHANGE_LOG)))]


@pytest.fixture
def site(redis_url, archive_url):
    own = {
        "redis": RedisSettings(url=redis_url, prefix=f"t{uuid4().hex[:8]}"),
        "archive": ArchiveSettings(url=archive_url),
    }
    with Stores(load_settings("config", {}).model_copy(update=own)) as stores:
        stores.dead_letters.create()
        yield Site(stores)


@pytest.mark.promise
@pytest.mark.parametrize("release", ["this", "f73721ff"])
def test_a_cancellation_is_restored_before_anything_older_is_sent(site, release):
    own = site.cancellation
    if release == "this":
        site.ledger.cancel(own)
    else:
        site.raw.hset(f"{site.prefix}:cancelled", own.selector, own.to_json())
    for _ in range(2):  # Neither a repeat nor a logged cancellation adds a change.
        log_cancellations(site.stores)
    assert len(site.stores.change_sync.read().changes) == 1
    site.archive()
    site.lose_redis()
    assert isinstance(site.claim(), OnHold)
    assert site.covers_letter()
    site.archive()
    assert site.claim().cancelled == "label user was cancelled by bo"
    assert site.ledger.cancellation(own.selector) == own
    assert [site.raw.ttl(key) > 0 for key in site.raw.keys(f"{site.prefix}:cancel*")] == [True] * 2
    (row,) = site.rows()
    assert "ada@" not in str(row)

    site.ledger.lift(own)
    assert not site.covers_letter()
    assert site.ledger.cancellations() == {}


@pytest.mark.broker
@pytest.mark.parametrize("command", ["prepare", "archiver"])
def test_one_of_0_4_reaches_the_archive_even_if_prepare_is_skipped(deployment, command):
    own = Cancellation(kind="label", value="sale=spring", before=datetime.now(UTC), by="bo")
    subject = cancellation_subject(own.selector)
    with Stores(deployment.settings) as stores:
        stores.database.create()
        stores.redis.client.hset(f"{deployment.prefix}:cancelled", own.selector, own.to_json())
        if command == "prepare":
            deployment.run("prepare", "--no-queues")
            ChangeKeeper(stores.change_sync, stores.database, archiver=False).catch_up()
        else:
            deployment.archiver()
        logged = select(CHANGE_LOG.c.subject)
        eventually(lambda: (subject,) in stores.database.query(logged), "it is archived")


@pytest.mark.parametrize("lifted", [False, True])
@postgresql_in_release
def test_a_snapshot_gets_the_later_changes(site, lifted):
    site.ledger.cancel(replace(site.cancellation, before=site.now - DAY / 2))
    site.archive()
    snapshot = site.snapshot()
    (site.ledger.lift if lifted else site.ledger.cancel)(site.cancellation)
    site.archive()
    site.lose_redis(snapshot)
    site.archive()
    assert [*site.ledger.cancellations().values()] == ([] if lifted else [site.cancellation])
    assert (site.covers_letter(), len(site.rows())) == (not lifted, 2)


def test_what_an_earlier_archiver_has_restored_comes_into_force(site):
    site.ledger.cancel(site.cancellation)
    site.archive()
    key = f"{site.prefix}:{cancellation_subject(site.cancellation.selector)}"
    site.raw.delete(f"{site.prefix}:cancelled")
    site.raw.hdel(key, "selector")
    site.raw.persist(key)
    site.archive()
    assert site.claim().cancelled
    assert site.raw.ttl(key) > 0


def test_a_replacement_covers_the_same_letters_but_ends_what_reached_ahead(site):
    site.ledger.cancel(replace(site.cancellation, before=site.now + DAY))
    site.ledger.cancel(replace(site.cancellation, before=site.now - 2 * DAY))
    site.archive()
    assert site.covers_letter()
    site.letter = site.letter.evolve(first_queued=site.now + DAY / 2)
    assert not site.covers_letter()


@pytest.mark.parametrize("has_letter", [False, True])
def test_it_is_purged_once_it_has_expired_and_no_older_letter_exists(site, has_letter):
    site.ledger.cancel(site.cancellation)
    site.archive()
    letter = site.letter if has_letter else site.letter.evolve(dead_at=site.now + 2 * DAY)
    site.stores.dead_letters.add([letter])
    for now, rows in ((site.now, 1), (site.now + 3 * DAY, int(has_letter))):
        purge_expired_subjects(site.stores.database, now, lambda: False)
        assert len(site.rows()) == rows
    site.lose_redis()
    site.archive()
    assert bool(site.claim().cancelled) == has_letter


@pytest.mark.parametrize("kind", ["application", "recipient"])
@postgresql_in_release
def test_that_of_an_application_or_a_recipient_is_restored_and_lifted(site, kind):
    queued = sms(id="shop:1")
    site.envelope = site.envelope.evolve(notification=queued)
    value = "shop" if kind == "application" else hash_recipient("sms", queued.recipient)
    own = replace(site.cancellation, kind=kind, value=value)
    site.ledger.cancel(own)
    site.archive()
    site.lose_redis()
    site.archive()
    assert site.claim().cancelled.startswith(kind)
    site.ledger.lift(site.ledger.cancellation(own.selector))
    assert not site.claim().cancelled
