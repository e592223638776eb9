"""The JSON of requests and answers. The docstrings here are those of the OpenAPI document."""

from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, SkipValidation

from notify.core.record import State

MAX_BATCH: Final = 500


def _from_iso(value: Any) -> datetime:
    """pydantic would also take a day for its midnight, and guess the unit of a number."""
    try:
        if len(value) > len("2027-03-01"):
            return datetime.fromisoformat(value)
    except (TypeError, ValueError):
        pass
    raise ValueError("must be a date and time such as 2027-03-01T09:00:00Z")


IsoTime = Annotated[datetime, BeforeValidator(_from_iso)]


class Channel(StrEnum):
    SMS = "sms"
    EMAIL = "email"
    WEBHOOK = "webhook"


class Priority(StrEnum):
    URGENT = "urgent"
    NORMAL = "normal"
    BULK = "bulk"


class _Answer(BaseModel):
    model_config = ConfigDict(use_attribute_docstrings=True, use_enum_values=True)


class _Request(_Answer):
    model_config = ConfigDict(extra="forbid")


# Errors


class FieldError(_Answer):
    """What is wrong with one field or parameter."""

    pointer: str | None = Field(default=None, examples=["#/recipient"])
    """A JSON Pointer into the body, or into the item of a batch."""
    parameter: str | None = None
    detail: str


class Problem(_Answer):
    """An error, as in RFC 9457."""

    type: str = Field(examples=["/problems/invalid"])
    """What programs compare; also the path of a page that explains it."""
    title: str
    status: int
    detail: str
    """What happened and what to do, for people."""
    retryable: bool
    """Whether the same request can succeed later. With the same id, repeating it is always safe."""
    id: str | None = None
    """The notification's id. If the request gave none, repeat it with this one."""
    errors: list[FieldError] | None = None


# Sending


class NewNotification(_Request):
    """One message for one recipient, with content of its own or from a template."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [
                {"id": "order-7", "channel": "sms", "recipient": "+491701234567", "body": "Hello"}
            ]
        }
    )

    channel: Channel
    recipient: str
    """A phone number, a mail address or a URL."""
    id: str | None = None
    """The idempotency key: letters, digits, `_`, `:` and `-`. The application's name is put before
    it unless it is there: `order-7` is `shop:order-7`, which may have 128 characters."""
    priority: Priority | None = None
    """By default `normal`; for a key that may not use that, the first of its priorities."""
    subject: str | None = None
    """Required for a mail."""
    body: str | None = None
    """Plain text."""
    html: str | None = None
    """For a mail, beside `body` or instead of it."""
    data: Any = None
    """The JSON that a webhook posts."""
    template: str | None = None
    """The name of a template, instead of `subject`, `body`, `html` and `data`."""
    variables: dict[str, Any] = Field(default_factory=dict)
    """The template's values."""
    unsubscribe: str | None = None
    """A mail's https link for unsubscribing."""
    labels: dict[str, str] = Field(default_factory=dict)
    """Up to 20 names with values, to find it by. They should hold no personal data."""
    expires_at: IsoTime | None = None
    """It is never sent after this time, which needs an offset."""
    send_at: IsoTime | None = None
    """When to send it: with an offset, or as a local time of `zone`."""
    zone: str | None = Field(default=None, examples=["Europe/Berlin"])
    callback: str | None = None
    """The key's callback, which is the default, or the one that is named like the application."""


class AcceptedNotification(_Answer):
    """The notification is safely stored."""

    id: str = Field(examples=["shop:order-7"])
    state: State
    """`queued` or `scheduled`. A repeat gets the same answer, or `cancelled`."""
    duplicate: bool
    """Whether it was accepted before. It is delivered once."""


class NewBatch(_Request):
    """Notifications that are accepted or refused one by one."""

    notifications: list[SkipValidation[NewNotification]] = Field(min_length=1, max_length=MAX_BATCH)


class BatchItem(_Answer):
    """The answer for one notification: a `state`, or a `problem`."""

    id: str | None = None
    state: State | None = None
    duplicate: bool = False
    problem: Problem | None = None


class BatchAnswer(_Answer):
    accepted: int
    refused: int
    results: list[BatchItem]
    """In the order of the request."""
