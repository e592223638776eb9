"""The record of a notification: the recipient and the outcome, without the content."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Any, Final

from notify.core.channels import delivery_prevails
from notify.core.copies import CopyRecord
from notify.core.kinds import Kind, kind_from_labels


class State(StrEnum):
    """The status of a notification. The command line, the API and the console use these words."""

    SCHEDULED = "scheduled"
    """The notification is stored, and will be queued at its planned time."""
    QUEUED = "queued"
    """The notification is waiting for a worker."""
    SENDING = "sending"
    """A worker has claimed the notification and is sending it."""
    WAITING = "waiting"
    """An attempt has failed, and the notification will be retried. A run also waits between its
    steps, and a run or its message for quiet hours to end. A digest waits while it collects
    items."""
    SENT = "sent"
    """A provider accepted the notification. It keeps this status until a receipt arrives, with no
    timeout."""
    DELIVERED = "delivered"
    """The provider's receipt says that the notification arrived."""
    UNDELIVERED = "undelivered"
    """The provider's receipt says that the notification did not arrive."""
    FAILED = "failed"
    """No provider accepted the notification. Its reason says why. It is a dead letter, unless it
    was lost."""
    UNKNOWN = "unknown"
    """The notification is a dead letter, but may have arrived: an attempt got no response."""
    CANCELLED = "cancelled"
    """The notification was cancelled before a provider accepted it."""
    ROUTED = "routed"
    """A run, digest or event has finished, or a run has joined a digest. Its messages, deliveries
    or digest each have a status of their own, and may have failed."""
    SKIPPED = "skipped"
    """The notification was not sent, on purpose: the person opted out or was erased, or its step
    had ended. A digest is skipped if all its items were cancelled. With the reason `unreachable`,
    the address was no longer the person's, which counts as a failure."""


_SWAPPED: Final = {State.DELIVERED: State.UNDELIVERED, State.UNDELIVERED: State.DELIVERED}


class Result(StrEnum):
    """Whether a run has reached its person. A late receipt or a replay can change it."""

    PENDING = "pending"
    """The run has not ended, or a message or its digest has no outcome yet."""
    REACHED = "reached"
    """A step's message was delivered, or was sent and needed no receipt, or the person read it."""
    UNKNOWN = "unknown"
    """A message may have arrived."""
    NOT_WANTED = "not_wanted"
    """The run was cancelled, or was stopped on purpose, for example by an opt-out."""
    MISSED = "missed"
    """The person should have got a message, and got none."""


@dataclass(frozen=True, kw_only=True, slots=True)
class NotificationRecord:
    """One generation of a notification; a replay or a second try begins the next.

    ``recipient`` is masked, and ``recipient_key`` is the hash by which it is found. ``reason``
    and ``code`` say why it did not arrive. ``attempts`` are the failed ones, as the ledger stores
    them. ``callback`` names the application that is told of each change. ``parts`` is the number
    of parts into which the provider split an SMS, if its response said so.
    """

    id: str
    generation: int
    state: State
    channel: str
    priority: str
    recipient: str
    recipient_key: str
    created_at: datetime
    changed_at: datetime
    sent_at: datetime | None = None
    clicked_at: datetime | None = None
    """The first click on a link in it that its provider has reported."""
    template: str | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    callback: str | None = None
    provider: str | None = None
    provider_id: str | None = None
    reason: str | None = None
    code: str | None = None
    attempts: tuple[dict[str, Any], ...] = ()
    parts: int | None = None
    copies: tuple[CopyRecord, ...] = ()
    """An email's ``cc`` and ``bcc``. The record's state is that of its recipient."""
    trace: str | None = None
    """The ``traceparent`` header for the notification's callbacks. A record without a callback has
    none."""
    moved: bool = False
    """Whether fairness moved the notification to the bulk queues, which its callbacks then use. It
    is set only in a record with a callback."""
    route: str | None = None
    """The sender and the destination, for the streak of receipts; see ``recipients.routes``. Only
    what a provider with receipts has accepted has one."""
    segments: int | None = field(default=None, compare=False)
    """The number of segments of its text, on a channel that has them. Only the usage needs it."""
    country: str | None = field(default=None, compare=False)
    """The destination of its phone number, such as "+49" or "+1 JM"; see ``recipients.routes``."""
    second_try_until: datetime | None = None
    """Until when a failed receipt causes a second try; see ``second_tries``. It is removed once
    it is certain that none follows such a receipt."""
    is_second_try: bool = False
    """Whether a second try has opened the generation. Read it with ``second_tries.is_second_try``,
    which also knows the records of 0.9."""
    is_unsent: bool = False
    """Marks the entry of the ledger's stream that ends a second try which no provider took. That is
    no record of its own: its attempts are added to those of the first try."""
    result: Result | None = field(default=None, compare=False)
    """A run's result, which the archiver adds a moment after each change; see ``results``."""
    result_cause: str | None = field(default=None, compare=False)

    @property
    def kind(self) -> Kind:
        return kind_from_labels(self.id, self.channel, self.labels)

    @property
    def ranked_as(self) -> State:
        """The state whose place the record has in any order of states.

        ``undelivered`` comes last, since an email can bounce after its delivery. On a channel where
        a delivery prevails, the two change places.
        """
        swapped = _SWAPPED.get(self.state)
        return swapped if swapped and delivery_prevails(self.channel) else self.state
