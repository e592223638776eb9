"""The record of a notification: its recipient and its outcome, without the content.

The archive (the SQL database) stores one record for each generation of a notification, that is, for
each time that its id is sent. Status lookups, the console and the callbacks to applications are
built from records. This module also has the public words for a notification's ``State``, and for
the ``Result`` of a run, which is one workflow sent to one person.
"""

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
    """The outcome of one generation of a notification.

    The next generation begins with a replay (sending a failed notification again) or a second try
    (sending an undelivered one through another provider).

    ``recipient`` is masked, and ``recipient_key`` is the hash by which it is found. ``reason`` and
    ``code`` say why the notification did not arrive. ``attempts`` are the failed attempts, as Redis
    stores them. ``callback`` names the application that is told of each change. ``parts`` is the
    number of parts into which the provider split an SMS, if its response said so.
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
    """The time of the first click on a link in the email, as its provider has reported it."""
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
    """Whether the notification was part of a burst that was moved to the slower bulk queues, so
    that it would not delay other senders. Its callbacks then use those queues too. It is set only
    in a record with a callback.
    """
    route: str | None = None
    """The sender and the destination, by which consecutive failed receipts are counted; see
    ``recipients.routes``. It is set only if a provider that sends receipts has accepted the
    notification.
    """
    segments: int | None = field(default=None, compare=False)
    """The number of SMS segments of the text, on a channel that has them. Only usage reports need
    it.
    """
    country: str | None = field(default=None, compare=False)
    """The destination of its phone number, such as "+49" or "+1 JM"; see ``recipients.routes``."""
    second_try_until: datetime | None = None
    """The deadline until which an "undelivered" receipt causes a second try; see the module
    ``second_tries``. The deadline is removed once such a receipt has arrived and it is certain that
    no second try will follow.
    """
    is_second_try: bool = False
    """Whether this generation is a second try. Read it with ``second_tries.is_second_try``, which
    also handles the records of release 0.9, which lack this field.
    """
    is_unsent: bool = False
    """Marks an update, on its way from Redis to the archive, about a second try that no provider
    accepted. It is not stored as a record: its attempts are added to the record of the first try.
    """
    result: Result | None = field(default=None, compare=False)
    """A run's result, which is added in the archive shortly after each change to the run."""
    result_cause: str | None = field(default=None, compare=False)
    """Why the run has not reached its person, such as a failure's reason."""

    @property
    def kind(self) -> Kind:
        return kind_from_labels(self.id, self.channel, self.labels)

    @property
    def ranked_as(self) -> State:
        """The state to use for this record when states are put in order, to decide which is later.

        Usually that is ``state``, and ``undelivered`` ranks after ``delivered``, since an email can
        bounce after its delivery. On a channel where a delivery outranks a failure, such as
        WhatsApp, the two are swapped.
        """
        swapped = _SWAPPED.get(self.state)
        return swapped if swapped and delivery_prevails(self.channel) else self.state
