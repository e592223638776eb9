"""``MessageFields``: the fields that a request to send and its notification share.

A ``SendRequest`` is what a caller submits, and a ``Notification`` is the validated result. Both
inherit these fields, so that each is declared once. A field's ``Trait`` says how it is validated,
and whether it may be shown, and other modules derive their lists of fields from the traits. A field
is private unless it is marked as ``SHOWN``, so a forgotten trait hides a value instead of revealing
it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from enum import Flag, auto
from typing import Any, Final

from notify.core.fields.attachments import Attachment


class Trait(Flag):
    """How Notify treats a field of ``MessageFields``."""

    NONE = 0
    TEXT = auto()
    """The value is validated as plain text. If a scheduled send reads its recipients from a file,
    the schedule's value for this field is the default for each row.
    """
    ONE_LINE = auto()
    """The text must have no control character or line break."""
    SHOWN = auto()
    """The value is not personal, or has its own masking, as addresses do. Every other field is
    redacted in providers' responses, and is hidden when a schedule is shown without ``--reveal``.
    """


_TEXT: Final = {"traits": Trait.TEXT}
_LINE: Final = {"traits": Trait.TEXT | Trait.ONE_LINE}
_SHOWN: Final = {"traits": Trait.SHOWN}


@dataclass(frozen=True, kw_only=True, slots=True)
class MessageFields:
    """The base class of ``SendRequest`` and ``Notification``. The latter explains each field."""

    channel: str = field(metadata=_SHOWN)
    recipient: str = field(metadata=_SHOWN)
    subject: str | None = field(default=None, metadata=_LINE)
    body: str | None = field(default=None, metadata=_TEXT)
    html: str | None = field(default=None, metadata=_TEXT)
    link: str | None = field(default=None, metadata=_TEXT)
    data: Any = None
    collapse_key: str | None = field(default=None, metadata=_TEXT)
    attachments: tuple[Attachment, ...] = field(default=(), metadata=_SHOWN)
    unsubscribe: str | None = field(default=None, metadata=_LINE)
    recipient_name: str | None = None
    sender: str | None = field(default=None, metadata=_SHOWN)
    reply_to: str | None = None
    cc: Sequence[str] = field(default=(), metadata=_SHOWN)
    """The addresses that get a copy: a list, or a text with commas or semicolons between them."""
    bcc: Sequence[str] = field(default=(), metadata=_SHOWN)
    headers: Mapping[str, str] = field(default_factory=dict)
    provider_template: str | None = field(default=None, metadata=_SHOWN)
    provider_language: str | None = field(default=None, metadata=_SHOWN)
    to: Mapping[str, Any] = field(default_factory=dict)
    """For the channel ``person``, which sends a workflow to a stored person: values that replace
    the person's stored fields, such as ``email``.
    """
    tenant: str | None = field(default=None, metadata=_SHOWN)
    """The id of a stored tenant (a customer on whose behalf the message is sent). Push
    notifications and plain webhooks have none.
    """
    channels: Sequence[str] | None = field(default=None, metadata=_SHOWN)
    """For the channel ``person``: the only channels of the workflow that may be used."""
    local_time: str | None = field(default=None, metadata=_SHOWN)
    """The planned time in the person's time zone. A request's ``send_at`` is then the instant at
    which that time arrives in the world's earliest zone.
    """
    broadcast: Mapping[str, Any] = field(default_factory=dict)
    """The audience of a workflow for many people; see ``intake.broadcasts.addressed_to``.
    """


def fields_with(trait: Trait) -> tuple[str, ...]:
    """Returns the names of the ``MessageFields`` that have a trait."""
    return tuple(
        each.name
        for each in fields(MessageFields)
        if trait in each.metadata.get("traits", Trait.NONE)
    )


def private_fields() -> tuple[str, ...]:
    """Returns the names of the ``MessageFields`` whose values must be hidden."""
    shown = fields_with(Trait.SHOWN)
    return tuple(each.name for each in fields(MessageFields) if each.name not in shown)
