"""``Story``: everything that is known of one notification. ``status.look_up`` collects it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from notify.core.callbacks import CallbackEvent
from notify.core.copies import CopyRecord
from notify.core.receipts import AppliedReceipt, DeliveryReceipt
from notify.core.record import NotificationRecord, State
from notify.core.runs import PERSON, PERSON_LABEL, RUN_LABEL
from notify.core.settlement import settle_copy
from notify.core.status import DEAD_STATES, PENDING_STATES
from notify.ledger import Cancellation, Record
from notify.ledger.admissions import Admission
from notify.ledger.holds import ThrottleHold


@dataclass(frozen=True, kw_only=True, slots=True)
class Details:
    """What a notification was accepted with, apart from its content. None is not known."""

    channel: str | None = None
    priority: str | None = None
    recipient: str | None = None
    """Masked."""
    template: str | None = None
    labels: Mapping[str, str] | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class CopyStatus:
    """What became of one copy of an email. ``state`` is a ``State``, or ``left_out``."""

    kind: str
    recipient: str
    """Masked."""
    state: str
    reason: str | None = None
    code: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class RunEvent:
    """One line of a run's timeline. ``kind`` is an ``EventKind``, or ``item`` in a digest."""

    at: datetime | None
    kind: str
    text: str
    id: str | None = None
    """The message, digest or item that it is about."""
    channel: str | None = None
    state: State | None = None
    """The message's state now."""
    until: datetime | None = None
    """The end of a hold."""
    generation: int = 1


@dataclass(frozen=True, kw_only=True, slots=True)
class Story:
    """All that is known of one notification, without content and with its recipient masked."""

    id: str
    state: State | None = None
    """None if nothing is known. Publishers write to RabbitMQ only, so it may be in a queue."""
    headline: str = ""
    """The state in words, such as "sent, no receipt for 3 days"."""
    may_have_arrived: bool = False
    generation: int = 1
    details: Details = Details()
    """Those of the current generation."""
    records: tuple[NotificationRecord, ...] = ()
    """Its generations in the archive, oldest first. They lag a moment behind the ledger."""
    record: NotificationRecord | None = None
    """That of the current generation, even if it still waits for the archiver."""
    ledger: Record | None = None
    admission: Admission | None = None
    """The note that it was accepted, until a worker has claimed it."""
    hold: ThrottleHold | None = None
    """The latest hold by its recipient's throttle, unless a worker has claimed it since."""
    attempts: tuple[dict[str, Any], ...] = ()
    """The failed attempts of all generations, oldest first, as ``explain_attempt`` gives them."""
    history: tuple[Mapping[str, Any], ...] = ()
    """The events that the router has recorded of a run, as they are stored."""
    run: tuple[RunEvent, ...] = ()
    """A run's timeline, with the states of its messages."""
    receipts: tuple[AppliedReceipt, ...] = ()
    """What providers have reported of all generations, oldest first."""
    callbacks: tuple[CallbackEvent, ...] = ()
    """What its application is told, oldest first."""
    letters: tuple[dict[str, Any], ...] = ()
    """The dead letters with this id, oldest first, as ``letter_history`` gives them."""
    letter: dict[str, Any] | None = None
    """The one of them that a replay would send, if the notification has ended as a dead letter."""
    scheduled: Mapping[str, Any] | None = None
    """What ``Schedules.scheduled`` says of it."""
    cancellation: Cancellation | None = None
    """One that will keep it from being sent."""

    def held_until(self, now: datetime) -> datetime | None:
        """Returns the end of the hold, if its recipient's throttle holds it now."""
        pending = self.state in PENDING_STATES
        return self.hold.until if self.hold and pending and self.hold.until > now else None

    @property
    def run_id(self) -> str | None:
        """The id of the run that has produced this message."""
        return (self.details.labels or {}).get(RUN_LABEL)

    @property
    def person_key(self) -> str | None:
        """The hash of the id of the person whom this run or message is for, if it is known."""
        if self.record and self.record.channel == PERSON:
            return self.record.recipient_key
        return (self.details.labels or {}).get(PERSON_LABEL)

    @property
    def copies(self) -> list[CopyStatus]:
        """The email's ``cc`` and ``bcc``, which are known once it has a record."""
        if (record := self.record) is None:
            return []
        receipts = [each.receipt for each in self.receipts if each.generation == record.generation]
        return [copy_status(record, each, receipts) for each in record.copies]

    @property
    def awaits_letter(self) -> bool:
        """Whether it has ended as a dead letter that the archive does not have (yet).

        A ``send_at`` that is cancelled before any attempt leaves none.
        """
        if self.state not in DEAD_STATES or self.letter or not self.ledger or self.cancellation:
            return False
        return self.state is not State.CANCELLED or bool(self.ledger.attempts)


def copy_status(
    record: NotificationRecord, copy: CopyRecord, receipts: Iterable[DeliveryReceipt]
) -> CopyStatus:
    """A copy shares the state of its email until it is left out, or a receipt names it."""
    if copy.is_left_out:
        state, reason, code = "left_out", copy.reason, copy.code
    else:
        own = settle_copy(record, copy, receipts)
        state, reason, code = own.state.value, own.reason, own.code
    return CopyStatus(
        kind=copy.kind, recipient=copy.recipient, state=state, reason=reason, code=code
    )
