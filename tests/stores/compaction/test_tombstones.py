"""A compacted entry answers as the full one did, and what is still needed is not compacted."""

import struct
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from hashlib import sha1

import pytest
import redis

from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.stores.ledger.admissions import Admissions, IdUse
from notify.stores.ledger.claims import Claimed, ClaimTerms, Conflict, Duplicate
from notify.stores.ledger.compaction import Archived
from notify.stores.redis.connection import SharedRedis
from tests.support.deployment import sms
from tests.support.redis.ledger_driver import ID, RETENTION, for_id
from tests.support.redis.ledger_fixtures import driver, raw  # noqa: F401
from tests.support.redis.ledger_values import admission
from tests.support.redis.on_cluster import connect  # noqa: F401

pytestmark = pytest.mark.redis
# ruff: noqa: F811

REQUEST = "0123456789abcdef"
TERMS = ClaimTerms(lease=30, retention=RETENTION)


@pytest.fixture
def binary(redis_url):
    with redis.Redis.from_url(redis_url) as client:
        yield client


def compact(driver, *ids, generation=1, kept=RETENTION):
    until = datetime.now(UTC) + timedelta(seconds=kept)
    records = [Archived(id=id, generation=generation, until=until) for id in ids or [ID]]
    return driver.ledger.compaction.compact(records)


def claim(driver, notification):
    envelope = Envelope(notification=notification, first_queued=driver.envelope().first_queued)
    return driver.ledger.claim(envelope, "me", TERMS), envelope


def close(driver, notification, state, messages=()):
    claimed, envelope = claim(driver, notification)
    options = {"history": (), "retention": RETENTION, "envelope": envelope, "messages": messages}
    assert driver.ledger.record_closed(notification.id, claimed, state=state, **options)


def run(id="run"):
    return Notification(id=id, channel="person", recipient="ada", template="news")


@pytest.mark.promise
def test_a_duplicate_and_a_conflict_are_recognised(driver, redis_url):
    claimed, _ = claim(driver, sms(id=ID).for_request(REQUEST))
    driver.record(claimed, "sent")
    assert (compact(driver), driver.dump()) == (1, None)

    assert claim(driver, sms(id=ID))[0] == Duplicate()
    assert claim(driver, sms("Edited template", id=ID).for_request(REQUEST))[0] == Duplicate()
    assert claim(driver, sms("Other", id=ID))[0] == Conflict()
    assert claim(driver, sms("Other", id=ID).for_request("f" * 16))[0] == Conflict()
    assert isinstance(claim(driver, sms(id="another"))[0], Claimed)

    same, other = admission(ID, driver.notification.content_hash), admission(ID, "0" * 32)
    requests = [same, replace(other, request_hash=REQUEST), other]
    shared = SharedRedis(redis_url, 30)
    uses = Admissions(shared, prefix=driver.prefix).reserve([(each, True) for each in requests])
    shared.close()
    assert uses == [IdUse.CLAIMED, IdUse.CLAIMED, IdUse.CONFLICT]


@pytest.mark.promise
def test_neither_a_replay_nor_an_erasure_lets_it_be_sent_again(driver):
    driver.arrange("sent", 2, 3)
    record, summaries = driver.ledger.record(ID), driver.ledger.summaries([ID])[0]
    assert (compact(driver, generation=1), compact(driver, generation=2)) == (0, 1)
    assert driver.replay(3) == "sent"
    assert driver.ledger.erase(ID)
    assert driver.claim(3, 1) == Duplicate()
    assert driver.ledger.record(ID) == replace(record, provider="", provider_id="")
    assert driver.ledger.summaries([ID])[0] == summaries


@pytest.mark.parametrize("state", ["absent", "sending", "waiting", "dead", "unknown", "dead!"])
def test_what_may_still_be_sent_or_replayed_stays(driver, state):
    driver.arrange(state, 1, 1)
    before = driver.dump()
    assert (compact(driver), driver.dump()) == (0, before)
    assert driver.ledger.compaction.last_expiry() is None


def test_an_entry_that_would_outlast_its_record_stays(driver):
    driver.arrange("sent", 1, 1)
    assert compact(driver, kept=RETENTION / 2) == 0


def test_an_entry_keeps_the_hashes_from_before_an_edited_replay(driver):
    driver.arrange("dead", 1, 1)
    assert driver.replay(2, body="Corrected") == "ok"
    edited = replace(driver, notification=driver.notification.evolve(body="Corrected"))
    edited.record(edited.claimed(2, 1), "sent")
    assert compact(driver, generation=2) == 0
    assert driver.claim() == edited.claim() == Duplicate()


def test_a_run_stays_until_all_its_messages_have_ended(driver):
    messages = ["run:sms", "run:email"]
    close(driver, run(), State.ROUTED, messages)
    text, mail = (for_id(driver, each) for each in messages)
    text.arrange("sent", 1, 1)
    assert compact(driver, "run:sms", "run") == 1
    mail.arrange("dead", 1, 1)
    assert (compact(driver, "run"), driver.ledger.run_messages("run")) == (0, messages)
    mail.replay(2)
    mail.record(mail.claimed(2, 1), "sent")
    assert (compact(driver, "run"), driver.ledger.record("run").state) == (1, "routed")


@pytest.mark.parametrize("messages", [[], ["run:inbox"]])
def test_an_item_of_a_digest_stays(driver, messages):
    due = datetime.now(UTC) + timedelta(days=1)
    driver.ledger.digests.join(run(), "group", new_id="d", due=due, max_items=5, retention=600)
    close(driver, run(), State.ROUTED, messages)
    for_id(driver, "run:inbox").arrange("sent", 1, 1)
    assert compact(driver, "run") == 0


def test_a_skipped_notification_stays_skipped(driver):
    close(driver, sms(id=ID), State.SKIPPED)
    assert (compact(driver), driver.ledger.record(ID).state) == (1, "skipped")


@pytest.mark.promise
@pytest.mark.one_redis
def test_every_id_is_found_while_the_buckets_multiply(driver, binary):
    ids = [f"shop:n:{n}" for n in range(3000)]
    with driver.raw.pipeline() as pipe:
        for n, id in enumerate(ids):
            pipe.set(f"{driver.prefix}:n:{id}", f"v1|1|1|{n:032x}|1790000000123|texts|7", ex=900)
        pipe.execute()
    assert compact(driver, *ids) == len(ids)
    found = driver.ledger.summaries([*ids, "another"])[0]
    assert {id: int(each.hashes[0], 16) for id, each in found.items()} == {
        id: n for n, id in enumerate(ids)
    }
    buckets = [*binary.scan_iter(f"{driver.prefix}:compacted:*", count=10_000)]
    assert sum(map(binary.hlen, buckets)) == len(ids)
    assert max(map(binary.hlen, buckets)) <= 128
    assert min(map(binary.ttl, buckets)) > 600


@pytest.mark.one_redis
def test_the_stored_form_stays_and_its_id_is_free_after_the_retention(driver, binary):
    def tombstone(expiry):
        head = struct.pack(">I", expiry) + (1790000000123).to_bytes(6) + bytes([0, 2, 0, 3, 1])
        return head + bytes.fromhex("ab" * 16 + REQUEST)

    kept, expired = (sha1(each, usedforsecurity=False).digest()[:12] for each in (b"kept", b"old"))
    bucket = f"{driver.prefix}:compacted:0"
    binary.hset(f"{driver.prefix}:compacted", "buckets", 1)
    binary.hset(bucket, mapping={kept: tombstone(2**32 - 1), expired: tombstone(1790000001)})
    record = driver.ledger.record("kept")
    assert (record.state, record.generation, record.attempt) == ("sent", 2, 3)
    assert (record.content_hash, record.changed_at.timestamp()) == ("ab" * 16, 1790000000.123)
    assert isinstance(for_id(driver, "old").claim(), Claimed)
    for _ in driver.ledger.compaction.sweep():
        pass
    assert binary.hkeys(bucket) == [kept]


def test_a_tombstone_lasts_as_long_as_its_entry_would_have(driver):
    driver.arrange("sent", 1, 1)
    end = driver.ledger.record(ID).changed_at + timedelta(seconds=RETENTION)
    compact(driver)
    assert end <= driver.ledger.compaction.last_expiry() <= end + timedelta(seconds=5)
