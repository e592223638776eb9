"""Second tries: an SMS or WhatsApp message that was undelivered goes to another provider. Pure.

A second try is generation 2 of the same id. It gets a record only once a provider has accepted it,
or may have. Until then, and if it is never sent, the first try's record is the latest.

A replay can be generation 2 too. So a second try's message, ledger entry, dead letter and record
each say that they are one.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, Protocol

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.receipts import AppliedReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.message import Envelope
from notify.core.workflows.conditions import ends_with_step, without_fallback

FIRST: Final = 1
SECOND: Final = 2


class Generation(Protocol):
    """A record, or an entry of the ledger."""

    @property
    def generation(self) -> int: ...

    @property
    def is_second_try(self) -> bool: ...


def is_eligible(envelope: Envelope) -> bool:
    """Whether a message is of a kind that can get a second try.

    A step that waits for a receipt falls back instead, if its run has a later step.
    """
    if envelope.generation != FIRST or envelope.kind not in (Kind.PLAIN, Kind.MESSAGE):
        return False
    labels = envelope.notification.labels
    return not labels or InternalLabels(labels).until == "sent" or not ends_with_step(labels)


def second_envelope(first: Envelope, provider: str) -> Envelope:
    """Returns the second try of a message that ``provider`` has accepted.

    The acceptance has ended the step of a run's message, whose deadline therefore no longer holds.
    """
    message = first.notification
    if changes := message.labels and without_fallback(message.labels):
        message = message.evolve(**changes)
    return Envelope(
        notification=message,
        generation=SECOND,
        first_queued=first.first_queued,
        trace=first.trace,
        moved=first.moved,
        undelivered_by=provider,
    )


def deadline(second: Envelope, within: float, now: datetime) -> datetime:
    """Returns until when the second try of a message that was accepted ``now`` may begin."""
    until = now + timedelta(seconds=within)
    return min(until, second.notification.expires_at or until)


def awaits_second_try(latest: NotificationRecord) -> bool:
    """Whether a notification's latest record is undelivered, and a second try may still follow."""
    return latest.state is State.UNDELIVERED and latest.second_try_until is not None


def is_stopped_by(receipts: Iterable[AppliedReceipt]) -> bool:
    """Whether one of the first try's receipts says that the message arrived, or is not wanted."""
    return any(
        each.receipt.unwanted
        or (each.receipt.state is ReceiptState.DELIVERED and not each.receipt.part)
        for each in receipts
        if each.generation == FIRST
    )


def is_second_try(later: Generation, first: NotificationRecord | None) -> bool:
    """Whether a second try has opened a generation, and not a replay.

    The records of 0.9 do not say that. The record of the ``first`` generation then tells: only a
    sent message has a deadline, and that is never replayed.
    """
    if later.is_second_try:
        return True
    return later.generation == SECOND and first is not None and first.second_try_until is not None


def has_unsent_try(first: NotificationRecord) -> bool:
    """Whether a record has taken over the attempts of a second try that no provider took."""
    return any(each.get("generation") == SECOND for each in first.attempts)


def with_first_delivery(generations: Mapping[int, NotificationRecord]) -> NotificationRecord | None:
    """Returns the latest record as ``delivered``, if only its first try says so yet.

    Without a route, it is no evidence for the provider of the second try.
    """
    first, latest = generations.get(FIRST), generations[max(generations)]
    if first is None or first.state is not State.DELIVERED or latest.state is State.DELIVERED:
        return None
    if not any(is_second_try(each, first) for each in generations.values()):
        return None
    changed_at = max(first.changed_at, latest.changed_at)
    return replace(
        latest, state=State.DELIVERED, changed_at=changed_at, reason=None, code=None, route=None
    )
