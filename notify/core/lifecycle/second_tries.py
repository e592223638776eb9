"""The rules for second tries: sending an undelivered SMS or WhatsApp message by another provider.

A second try is triggered by a provider's receipt that says "undelivered". Each send of one id is a
numbered generation, and a second try is generation 2. It gets a record in the archive only once a
provider has accepted it, or may have. Until then, and if it is never sent, the first try's record
is the latest.

A replay (sending a failed notification again) can be generation 2 too. So a second try is marked as
such in its queued message, its state in Redis, its dead letter (the entry of a notification that
was given up) and its record.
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
    """One send of an id: a record in the archive, or an entry of the ledger in Redis."""

    @property
    def generation(self) -> int: ...

    @property
    def is_second_try(self) -> bool: ...


def is_eligible(envelope: Envelope) -> bool:
    """Whether a message is of a kind that can get a second try.

    A workflow's message gets none if its step waits for a delivery receipt and a later step exists.
    The workflow then falls back to that later step instead.
    """
    # A ``PLAIN`` notification is content for one address, and a ``MESSAGE`` is one that a workflow
    # has made.
    if envelope.generation != FIRST or envelope.kind not in (Kind.PLAIN, Kind.MESSAGE):
        return False
    labels = envelope.notification.labels
    # ``until`` is the state that the workflow's step waits for, such as "sent" or "delivered".
    # ``ends_with_step`` says that the message expires with its step, when a later one takes over.
    return not labels or InternalLabels(labels).until == "sent" or not ends_with_step(labels)


def second_envelope(first: Envelope, provider: str) -> Envelope:
    """Returns the second try of a message that ``provider`` has accepted.

    For a workflow's message, that acceptance has completed its step. The second try therefore has
    the expiry of the whole workflow, and not the step's deadline.
    """
    message = first.notification
    # ``without_fallback`` returns the field changes that restore the workflow's expiry, if any.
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
    """Returns the latest time at which a second try may begin.

    That is ``within`` seconds after ``now``, when a provider has accepted the first try, or the
    message's expiry if that is sooner.
    """
    until = now + timedelta(seconds=within)
    return min(until, second.notification.expires_at or until)


def awaits_second_try(latest: NotificationRecord) -> bool:
    """Whether a notification's latest record is undelivered, and a second try may still follow."""
    return latest.state is State.UNDELIVERED and latest.second_try_until is not None


def is_stopped_by(receipts: Iterable[AppliedReceipt]) -> bool:
    """Whether one of the first try's receipts says that the message arrived, or is not wanted.

    A receipt is ``unwanted`` if the recipient has blocked the message or opted out. A receipt with
    ``part`` is about one part of a long SMS, and does not show that the whole message arrived.
    """
    return any(
        each.receipt.unwanted
        or (each.receipt.state is ReceiptState.DELIVERED and not each.receipt.part)
        for each in receipts
        if each.generation == FIRST
    )


def is_second_try(later: Generation, first: NotificationRecord | None) -> bool:
    """Whether the generation ``later`` is a second try, and not a replay.

    Release 0.9 did not mark second tries. For its data, generation 2 is a second try if the record
    of the ``first`` generation has a deadline for one (``second_try_until``). Only a sent message
    has that deadline, and a sent message is never replayed.
    """
    if later.is_second_try:
        return True
    return later.generation == SECOND and first is not None and first.second_try_until is not None


def has_unsent_try(first: NotificationRecord) -> bool:
    """Whether the first try's record has the attempts of a second try that no provider accepted."""
    return any(each.get("generation") == SECOND for each in first.attempts)


def with_first_delivery(generations: Mapping[int, NotificationRecord]) -> NotificationRecord | None:
    """Returns the latest record changed to ``delivered``, if the first try has arrived after all.

    Returns None if there was no second try, or if nothing needs to change. The result has no
    ``route`` (the sender and destination under which a provider's receipts are counted), so that
    the delivery is not credited to the provider of the second try.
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
