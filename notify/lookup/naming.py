"""What a notification and its recipient are called in prose. Pure.

JSON keeps the stored values, placeholders included.
"""

from collections.abc import Mapping
from typing import Any, assert_never

from notify.core.kinds import Kind, kind_from_labels
from notify.core.labels import BROADCAST_LABEL, InternalLabels, without_labels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.placeholders import address_of, url_in_words
from notify.formats.recipients import mask


def addressee(kind: Kind, recipient: str | None, labels: Mapping[str, str] | None) -> str | None:
    """Returns the recipient as it was given, or what it stands for if it is a placeholder."""
    internal = InternalLabels(labels)
    match kind:
        case Kind.BROADCAST:
            return "its audience"
        case Kind.EVENT:
            return url_in_words(address_of(internal.tenant or ""))
        case Kind.DELIVERY:
            return url_in_words(address_of(internal.tenant or "", internal.endpoint or ""))
        case Kind.RUN | Kind.DIGEST:
            return recipient
        case Kind.PLAIN | Kind.MESSAGE | Kind.CALLBACK | Kind.HEARTBEAT:
            return url_in_words(recipient or "") or recipient
        case _:
            assert_never(kind)


def person_of(record: NotificationRecord) -> str | None:
    """The hash of the person whom a run, a digest or a message is for."""
    if record.kind in (Kind.RUN, Kind.DIGEST):
        return record.recipient_key or None
    return InternalLabels(record.labels).person


def masked_in_prose(recipient: str) -> str:
    return url_in_words(recipient) or mask(recipient)


def kind_or_channel(kind: Kind, channel: str | None) -> str | None:
    """Returns the channel of a plain notification, a message or a delivery, and else the kind."""
    match kind:
        case Kind.PLAIN | Kind.MESSAGE | Kind.DELIVERY:
            return channel
        case Kind.RUN | Kind.DIGEST | Kind.BROADCAST | Kind.EVENT | Kind.CALLBACK | Kind.HEARTBEAT:
            return kind.value
        case _:
            assert_never(kind)


def shown_labels(kind: Kind, labels: Mapping[str, str] | None) -> dict[str, str]:
    """Returns the labels to show, without the broadcast label that events and deliveries borrow."""
    borrowed = [BROADCAST_LABEL] if kind in (Kind.EVENT, Kind.DELIVERY) else []
    return without_labels(labels or {}, *borrowed)


def in_prose(report: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the JSON of a record or a letter with its ``addressee``, and with ``what`` it is."""
    kind = kind_from_labels(report["id"] or "", report["channel"], report["labels"] or {})
    recipient = addressee(kind, report["recipient"], report["labels"])
    return {**report, "recipient": recipient, "what": kind_or_channel(kind, report["channel"])}
