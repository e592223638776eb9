"""What an application sends, and its JSON form."""

import json
import sys
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Literal, Required, TypedDict
from uuid import UUID, uuid4

from notify_client.errors import InvalidRequest
from notify_client.people import recipient_text


@dataclass(frozen=True)
class Attachment:
    """A file for an email. The HTML shows an ``inline`` image as ``cid:FILENAME``."""

    filename: str
    content: bytes = field(repr=False)
    type: str | None = None
    inline: bool = False


class ContentFields(TypedDict, total=False):
    """The optional fields that a notification shares with a recurring schedule."""

    priority: Literal["urgent", "normal", "bulk"]
    subject: str
    body: str
    html: str
    link: str
    data: Any
    collapse_key: str
    template: str
    variables: Mapping[str, Any]
    language: str
    to: Mapping[str, str | Sequence[str]]
    tenant: str | int | UUID
    channels: Sequence[str]
    provider_template: str
    provider_variables: Mapping[str, str] | Sequence[str]
    provider_language: str
    unsubscribe: str
    recipient_name: str
    sender: str
    reply_to: str
    cc: Sequence[str]
    bcc: Sequence[str]
    headers: Mapping[str, str]
    attachments: Sequence[Attachment]
    labels: Mapping[str, str]
    zone: str
    callback: str


class Fields(ContentFields, total=False):
    """The optional fields of a notification. The API reference at ``/v1/docs`` explains each."""

    id: str | UUID | None
    expires_at: datetime
    send_at: datetime


class Notification(Fields, total=False):
    """A whole notification, as ``send_many`` takes it."""

    channel: Required[str]
    recipient: Required[str | int | UUID]


@dataclass(frozen=True)
class Encoded:
    """A notification that has an id. Every retry sends these same bytes."""

    id: str
    json: bytes = field(repr=False)


def encode(notification: Mapping[str, Any]) -> Encoded:
    """Gives a notification an id if it has none. Raises ``InvalidRequest``."""
    id = uuid4().hex if notification.get("id") is None else str(notification["id"])
    values = {**notification, "id": id}
    if "recipient" in values:
        values["recipient"] = recipient_text(values.get("channel"), values["recipient"])
    return Encoded(id, to_json(values, "notification", id).encode())


def to_json(values: Mapping[str, Any], what: str = "request", id: str | None = None) -> str:
    """Raises ``InvalidRequest``."""
    try:
        return json.dumps(values, default=_to_json, allow_nan=False)
    except (TypeError, ValueError) as error:
        raise InvalidRequest(f"The {what} is not JSON: {error}", id=id) from None
    except RecursionError:
        raise InvalidRequest(f"The {what} is nested too deeply", id=id) from None


def _to_json(value: Any) -> Any:
    match value:
        case Attachment():
            return vars(value) | {"content": b64encode(value.content).decode()}
        case date() | time():
            return value.isoformat()
        case Decimal() | UUID():
            return str(value)
        case Mapping():
            return dict(value)
    django = sys.modules.get("django.utils.functional")
    if django and isinstance(value, django.Promise):  # such as the result of gettext_lazy
        return str(value)
    raise TypeError(f"it has a value of the type {type(value).__name__}")
