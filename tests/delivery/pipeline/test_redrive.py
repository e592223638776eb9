"""The archiver republishes messages at the delivery limit and unroutable retries."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from notify.archiver.letters import Redriver, envelope_for_redrive
from notify.core.deadletter import DeadLetter, from_envelope, read
from notify.core.directory.endpoints import delivery_of
from notify.core.kinds import CALLBACK_PREFIX, Kind
from notify.core.labels import DIGEST_LABEL, RUN_LABEL
from notify.core.message import (
    ALONE,
    DEFERRED,
    PROVIDER,
    RATE_LIMITED,
    REFUSALS,
    Envelope,
    Message,
    encode,
    encode_parts,
)
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.placeholders import address_of, callback_host
from notify.errors import QueueFull, StoreUnavailable, Unroutable
from notify.intake.broadcasts import addressed_to
from notify.maintenance.exporter.heartbeat import heartbeat

NOW = datetime(2026, 11, 30, tzinfo=UTC)
ENVELOPE = Envelope(
    notification=Notification(channel="sms", recipient="+491701234567", body="Hello", id="a"),
    generation=2,
    attempt=3,
    first_queued=NOW,
    trace="00-1-2-01",
)
REDRIVEN = ENVELOPE.evolve(alone=True, redelivered=True)
RUN = Notification(channel="person", recipient="ada", template="news", data={"issue": 7})
EVENT = Notification(
    channel="webhook", recipient=address_of("a"), tenant="a", data={"type": "paid", "data": {}}
)
KINDS = {
    Kind.PLAIN: ENVELOPE.notification,
    Kind.RUN: RUN,
    Kind.MESSAGE: ENVELOPE.notification.evolve(labels={RUN_LABEL: RUN.id}),
    Kind.DIGEST: RUN.evolve(labels={DIGEST_LABEL: RUN.id}),
    Kind.BROADCAST: RUN.evolve(**addressed_to(topics=["news"], exclude=["bob"])),
    Kind.EVENT: EVENT,
    Kind.DELIVERY: delivery_of(EVENT, "main"),
    Kind.CALLBACK: Notification(
        channel="webhook",
        recipient=f"https://{callback_host('shop')}/",
        id=f"{CALLBACK_PREFIX}a",
        data={"state": "sent"},
    ),
}


def letter(reason: Reason, **changes: Any) -> DeadLetter:
    return from_envelope(ENVELOPE, reason, "", (), NOW).evolve(**changes)


def unroutable(envelope: Envelope, exchange: str = "notify.return") -> DeadLetter:
    message = encode(envelope, now=NOW)
    key = message.routing_key
    headers = message.headers | {"amqp": {"exchange": exchange, "routing_key": key}}
    return read(body=message.body, headers=headers, content_type=None, routing_key=key, now=NOW)


class Archive:
    def __init__(self) -> None:
        self.letters: list[DeadLetter] = []
        self.is_full = False

    def create(self) -> None:
        raise NotImplementedError

    def add(self, letters: Sequence[DeadLetter]) -> int:
        if self.is_full:
            raise StoreUnavailable("the disk is full")
        self.letters += letters
        return len(letters)


class Publisher:
    def __init__(self, error: Exception | None = None) -> None:
        self.error = error
        self.calls = 0
        self.messages: list[Message] = []

    def publish(self, exchange: str, message: Message) -> None:
        self.calls += 1
        if self.error:
            raise self.error
        assert (exchange, message.routing_key) == ("", "notify.sms.normal")
        self.messages.append(message)


def drive(letters: list[DeadLetter], publisher: Publisher) -> list[DeadLetter]:
    archive = Archive()
    untyped: Any = publisher
    Redriver(archive, untyped).add(letters)
    return archive.letters


def test_it_is_the_same_attempt_of_the_same_generation_marked() -> None:
    assert envelope_for_redrive(letter(Reason.DELIVERY_LIMIT)) == REDRIVEN


def test_who_may_have_had_it_gets_it_again() -> None:
    pinned = letter(Reason.DELIVERY_LIMIT, headers={PROVIDER: "first"})
    assert envelope_for_redrive(pinned) == REDRIVEN.evolve(provider="first")


def test_the_time_in_quiet_hours_still_does_not_count_for_retries() -> None:
    deferred = letter(Reason.DELIVERY_LIMIT, headers={DEFERRED: 28800})
    assert envelope_for_redrive(deferred) == REDRIVEN.evolve(deferred=28800)


def test_what_was_no_retry_is_none_now() -> None:
    headers = {RATE_LIMITED: 2, REFUSALS: 1}
    limited = letter(Reason.DELIVERY_LIMIT, headers=headers)
    assert envelope_for_redrive(limited) == REDRIVEN.evolve(uncounted_attempts=2, refusals=1)


@pytest.mark.parametrize(
    "kept",
    [
        letter(Reason.REFUSED),
        letter(Reason.UNROUTABLE),
        unroutable(ENVELOPE, "notify.dead"),
        letter(Reason.UNPARSEABLE, notification=None, raw=b"?"),
        letter(Reason.DELIVERY_LIMIT, headers={ALONE: True}),
        letter(Reason.DELIVERY_LIMIT, notification=None),
        letter(Reason.DELIVERY_LIMIT, notification={"v": 1, "channel": "fax"}),
    ],
)
def test_what_is_stored_at_once(kept: DeadLetter) -> None:
    publisher = Publisher()
    assert drive([kept], publisher) == [kept]
    assert publisher.messages == []


def test_only_what_was_confirmed_is_not_stored() -> None:
    limit, other = letter(Reason.DELIVERY_LIMIT), letter(Reason.REFUSED)
    publisher = Publisher()
    assert drive([limit, other], publisher) == [other]
    assert [message.headers[ALONE] for message in publisher.messages] == [True]
    assert drive([limit, other], Publisher(QueueFull())) == [limit, other]


@pytest.mark.parametrize(
    "state",
    [
        {},
        {"moved": True},
        {"alone": True},
        {"redelivered": True},
        {"provider": "first"},
        {"deferred": 60, "uncounted_attempts": 2, "refusals": 1},
        {"template_files": "packed"},
        {
            "notification": ENVELOPE.notification.evolve(expires_at=NOW + timedelta(days=9999))
            .for_request("0123456789abcdef")
            .with_lifetime(timedelta(minutes=5))
        },
    ],
    ids=",".join,
)
def test_an_unroutable_retry_keeps_its_state_and_its_queue(state) -> None:
    retry = ENVELOPE.evolve(**state)
    again = envelope_for_redrive(unroutable(retry))
    assert (encode_parts(again), again.queue) == (encode_parts(retry), retry.queue)


@pytest.mark.parametrize("kind", [each for each in Kind if each is not Kind.HEARTBEAT])
def test_an_unroutable_retry_of_each_kind_is_unchanged(kind) -> None:
    retry = ENVELOPE.evolve(notification=KINDS[kind])
    again = envelope_for_redrive(unroutable(retry))
    assert again.kind is kind
    assert (encode_parts(again), again.queue) == (encode_parts(retry), retry.queue)


def test_an_unroutable_heartbeat_is_not_published_again() -> None:
    assert envelope_for_redrive(unroutable(heartbeat("sms", "normal", NOW, 60))) is None


def test_a_missing_queue_is_tried_once_for_each_batch() -> None:
    letters = [unroutable(ENVELOPE), unroutable(ENVELOPE.evolve(moved=True))] * 3
    publisher = Publisher(Unroutable())
    assert drive(letters, publisher) == letters
    assert publisher.calls == 2


def test_an_outage_of_the_archive_repeats_no_publish() -> None:
    archive, publisher = Archive(), Publisher()
    redriver, refused = Redriver(archive, publisher), letter(Reason.REFUSED)
    batch = [unroutable(ENVELOPE), refused]
    archive.is_full = True
    for _ in range(3):
        with pytest.raises(StoreUnavailable):
            redriver.add(batch)
    archive.is_full = False
    redriver.add(batch)
    assert (len(publisher.messages), archive.letters) == (1, [refused])
