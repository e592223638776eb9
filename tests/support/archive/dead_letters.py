"""Dead letters and messages to test with."""

from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from notify.batches import Batch
from notify.batches.store import SENT, BatchStore
from notify.core.deadletter import DeadLetter, from_envelope, read
from notify.core.message import Envelope, Message, encode
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, Reason
from notify.stores.archive import DeadLetterStore
from notify.stores.ledger import Claimed, ClaimTerms, Ledger

NOW = datetime(2026, 3, 1, 12, 0, 0, 123456, tzinfo=UTC)
ATTEMPT = {
    "generation": 1,
    "attempt": 1,
    "at": NOW.isoformat(),
    "provider": "acme",
    "outcome": "permanent",
    "reason": "recipient_refused",
    "detail": "",
    "code": "550",
    "ms": 12,
}


def sms(id: str = "n-1", **changes: Any) -> Notification:
    values = {"channel": "sms", "recipient": "+4915112345678", "body": "Привет 🎉", "id": id}
    return Notification(**values | {"created_at": NOW} | changes)


def work_message(id: str = "n-1", **changes: Any) -> Message:
    return encode(Envelope(notification=sms(id, **changes), first_queued=NOW), now=NOW)


def dead(
    id: str = "n-1", *, reason: Reason = Reason.RECIPIENT_REFUSED, **changes: Any
) -> DeadLetter:
    envelope = Envelope(notification=sms(id, labels={"team": "ops"}), first_queued=NOW)
    return from_envelope(envelope, reason, "550 no such user", [ATTEMPT], NOW).evolve(**changes)


def raw(body: bytes = b"\xff\x00junk") -> DeadLetter:
    return read(body=body, headers={}, content_type=None, routing_key="?", now=NOW)


def replayed(store: DeadLetterStore, seq: int) -> None:
    """Sent again by ann, in a replay of its own."""
    url = store.url.render_as_string(hide_password=False)
    source: dict[str, Any] = {"replay": {"wanted": {}, "edits": {}, "terms": {}}}
    with closing(BatchStore(url)) as batches:
        batches.begin(Batch(name=f"r-{seq}", actor="ann", source=source), [seq])
        (letter,) = batches.letters(f"r-{seq}")
        batches.record_results([replace(letter, generation=2, result=SENT)])


def record_sent(ledger: Ledger, notification: Notification) -> None:
    """Does in the ledger what a worker does when the provider takes the notification."""
    envelope = Envelope(notification=notification)
    claim = ledger.claim(envelope, "worker", ClaimTerms(lease=30, retention=600))
    assert isinstance(claim, Claimed)
    acceptance = Accepted(provider="texts", provider_id="SM1")
    ledger.record_sent(
        notification.id,
        claim,
        content_hash=notification.content_hash,
        acceptance=acceptance,
        retention=600,
        envelope=envelope,
    )
