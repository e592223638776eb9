"""The archiver's four jobs wait while Redis may have lost an erasure, and then apply it."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.archiver.content import ContentArchive
from notify.archiver.erasures import LateLetters
from notify.archiver.inbox import InboxArchive
from notify.archiver.reply_texts import ReplyRelay
from notify.core.deadletter import from_envelope
from notify.core.directory.person import person_key
from notify.core.directory.replies import ReplyText
from notify.core.outcomes import Reason
from notify.errors import StoreUnavailable
from notify.formats.recipients import hash_recipient
from notify.operations.change_log import erase_history
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import erasure_check
from tests.support.archive.content_copies import copies_of, sent
from tests.support.archive.databases import on_sqlite
from tests.support.archive.inbox_items import new_item
from tests.support.directory.erasing import NUMBER, OTHER, people, stores

__all__ = ["people", "stores"]
pytestmark = [pytest.mark.redis, on_sqlite]

NUMBERS = {"ada": NUMBER, "bo": OTHER}


def messages():
    return [
        sent(id, recipient=to, labels={"notify.person": person_key(id)})
        for id, to in NUMBERS.items()
    ]


# Each job gets one thing for each person, from before the erasure. It returns whose it has passed,
# or raises if it waits.
def inbox(stores, monkeypatch):
    InboxArchive(stores, ArchiverMetrics()).add([new_item(id, id, age=60) for id in NUMBERS])
    return [id for id in NUMBERS if [*stores.inbox.all_items(person_key(id))]]


def content(stores, monkeypatch):
    ContentArchive(stores, ArchiverMetrics()).add([copies_of(*messages())])
    return [each.notification["id"] for _, each in stores.content.contents()]


def replies(stores, monkeypatch):
    published, at = [], datetime.now(UTC) - timedelta(minutes=1)
    monkeypatch.setattr(
        stores.publisher, "publish_many", lambda items: published.extend(items) or []
    )
    texts = [
        ReplyText(
            channel="sms",
            provider="texts",
            callback="shop",
            sender=number,
            sender_key=hash_recipient("sms", number),
            text="YES",
            partial=False,
            keyword=None,
            at=at,
            received_at=at,
            identity=uuid4().hex,
        )
        for number in NUMBERS.values()
    ]
    ReplyRelay(stores, ArchiverMetrics()).add(texts)
    bodies = b"".join(each.message.body for each in published)
    return [id for id, number in NUMBERS.items() if number.encode() in bodies]


def letters(stores, monkeypatch):
    now = datetime.now(UTC)
    stores.dead_letters.add(
        [from_envelope(e, Reason.DELIVERY_LIMIT, "", [], now) for e in messages()]
    )
    if not LateLetters(stores).step():
        raise StoreUnavailable("the letters stay unchecked")
    return [id for id in NUMBERS if stores.dead_letters.get(id)]


@pytest.mark.parametrize("loss", ["unnoticed", "noticed", "wait ended"])
@pytest.mark.parametrize("job", [inbox, content, replies, letters])
def test_nothing_is_stored_while_redis_lacks_an_archived_erasure(
    stores, people, monkeypatch, job, loss
):
    monkeypatch.setattr(erasure_check, "_CATCH_UP_PAUSES", (0,))
    for id, number in NUMBERS.items():
        people.put(id, sms=number)
    people.erase("ada")
    erase_history(stores)
    redis, restore = stores.redis.client, stores.ledger.restore
    restore.seen = restore.state().position
    redis.delete(*redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000))
    if loss != "unnoticed":
        assert restore.check()
    if loss == "wait ended":
        assert restore.end_wait("test")

    with pytest.raises(StoreUnavailable):
        job(stores, monkeypatch)
    assert not [*stores.content.contents(), *stores.inbox.all_items(person_key("ada"))]

    erase_history(stores)  # which restores Redis
    if (state := restore.state()).is_held:
        assert restore.end_hold(state)
    assert job(stores, monkeypatch) == ["bo"]


@pytest.mark.parametrize("job", [inbox, content, replies, letters])
def test_a_job_outwaits_the_moment_between_a_commit_and_its_note_in_redis(
    stores, people, monkeypatch, job
):
    people.put("ada", sms=NUMBER)
    people.erase("ada")
    people.put("bo", sms=OTHER)
    with monkeypatch.context() as interrupted, suppress(ZeroDivisionError):
        interrupted.setattr(stores.change_sync, "settle", lambda *_, **__: 1 / 0)
        erase_history(stores)
    pauses = []
    monkeypatch.setattr(
        erasure_check.time, "sleep", lambda s: pauses.append(s) or erase_history(stores)
    )
    assert job(stores, monkeypatch) == ["bo"]
    assert len(pauses) == 1
