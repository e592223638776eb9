"""Callbacks: webhooks that tell an application what became of its notifications."""

import hashlib
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from notify.core.notification import CALLBACK_NAME, Notification
from notify.core.record import NotificationRecord, State

CALLBACK_PREFIX: Final = "status:"
"""How the id of a callback begins. No publisher may use such an id."""
CALLBACK_PROVIDER_PREFIX: Final = "callback-"
"""Each callback has a provider of its own, with this before its name."""
# The order in which the states of one generation can follow each other.
_RANKS: Final = {
    State.FAILED: 1,
    State.CANCELLED: 2,
    State.UNKNOWN: 3,
    State.SENT: 4,
    State.DELIVERED: 5,
    State.UNDELIVERED: 6,
    State.SKIPPED: 7,
    State.ROUTED: 8,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class CallbackEvent:
    """A change that is reported to the application ``name``.

    ``id`` is that of the webhook, by which its own fate can be looked up. ``published_at`` is None
    until RabbitMQ has confirmed it.
    """

    id: str
    name: str
    generation: int
    state: State
    at: datetime
    published_at: datetime | None


def callback_host(name: str) -> str:
    """The host that stands for an application in the recipient of its callbacks.

    The worker puts the configured URL in its place, so a retry or a replay follows an application
    that has moved. No host in ``.invalid`` exists (RFC 6761), so a worker that does not know the
    name cannot post the event unsigned.
    """
    return f"{name}.callback.invalid"


def is_reported(record: NotificationRecord) -> bool:
    """Whether the record names a callback and has a result. A callback never causes another."""
    named = record.callback is not None and CALLBACK_NAME.fullmatch(record.callback) is not None
    return named and record.state in _RANKS and not record.id.startswith(CALLBACK_PREFIX)


def callback_for(record: NotificationRecord) -> Notification:
    """The webhook that reports a record's state. The same record gives the same id and body."""
    # The time tells this use of an id from a later one.
    event = f"{record.id} {record.created_at.timestamp()} {record.generation} {record.state}"
    name, at = record.callback or "", record.changed_at.isoformat()
    data = {
        "id": record.id,
        "state": record.state.value,
        "sequence": record.generation * 10 + _RANKS[record.state],
        "at": at,
        "channel": record.channel,
        "provider": record.provider,
        "reason": record.reason,
        "code": record.code,
        "generation": record.generation,
        "labels": dict(record.labels),
    }
    return Notification(
        id=CALLBACK_PREFIX + hashlib.sha256(event.encode()).hexdigest()[:32],
        channel="webhook",
        recipient=f"https://{callback_host(name)}/",
        data={"type": f"notification.{record.state}", "timestamp": at, "data": data},
        labels={"callback": name},
        created_at=record.changed_at,
    )
