"""A recipient's reply, as it travels from the API to the archiver.

A text for a callback has a queue of its own, which only a site with such a callback has. STOP,
START and the other texts use the queue of receipts.
"""

import json
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any, Final, TypeVar, get_type_hints

from notify.core.channels import CHANNELS
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.message import CONTENT_TYPE, Message
from notify.core.text.untrusted_json import read_json
from notify.errors import MessageError

VERSION: Final = 1
_MARKETING_VERSION: Final = 2
"""The version of a reply that stops or resumes only marketing."""
REPLY_TYPE: Final = "notify.reply"
"""The AMQP type that tells a reply from a receipt."""
TEXT_TYPE: Final = "notify.reply-text"


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Reply:
    """A reply that begins or ends an opt-out. ``stop`` is false for a START.

    ``identity`` is a hash that the vendor's repeats of this event share.
    """

    channel: str
    provider: str
    sender: str
    keyword: str
    stop: bool
    at: datetime
    identity: str
    # The messages of 0.7 lack the following fields.
    marketing: bool = False
    """Whether it stops or resumes only marketing."""
    also_for: tuple[str, ...] = ()
    """The further channels for which it is stored."""
    tenant: str | None = None
    """The tenant whose account has got it. It is None at a shared provider, and empty at a provider
    with accounts if no tenant is known to have the number."""
    receivers: tuple[str, ...] = ()
    """The index's keys for the number that has got it, while its tenant is still to be found."""


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class ReplyText:
    """The text of a reply. Without a ``callback``, it can only end a sequence."""

    channel: str
    provider: str
    callback: str
    sender: str
    sender_key: str
    """The hash of the sender's phone number."""
    text: str
    partial: bool
    """Whether the text is only a part of the reply."""
    keyword: str | None
    """"stop" or "start", if the reply was recognised as such a keyword."""
    at: datetime
    received_at: datetime
    """When Notify received the reply, by the site's clock, for comparison with an erasure."""
    identity: str
    """A hash that the vendor's repeats of this event share."""
    # The messages of 0.6 lack the following fields.
    to: str | None = None
    has_media: bool = False
    part_reference: str | None = None
    part_number: int | None = None
    part_count: int | None = None
    routed_to: tuple[str, ...] = ()
    """The callbacks that get the reply instead of ``callback``, if it answers their own SMS."""
    button_payload: str | None = None
    """None for a typed reply. The messages of 0.7 lack this field."""
    tenant: str | None = None
    """As in ``Reply``."""
    receivers: tuple[str, ...] = ()
    """As in ``Reply``."""


_Value = TypeVar("_Value", Reply, ReplyText)
_FIELD_TYPES: Final = {each: get_type_hints(each) for each in (Reply, ReplyText)}


def is_in_conversation(record: NotificationRecord, reply: Reply | ReplyText) -> bool:
    """Whether a message went through the reply's provider and, for an account, its tenant's."""
    is_same = (record.channel, record.provider) == (reply.channel, reply.provider)
    return is_same and reply.tenant in (None, InternalLabels(record.labels).tenant)


def encode_reply(reply: Reply | ReplyText) -> Message:
    """Builds the message for the exchange ``notify.receipts``, or ``notify.replies``."""
    kind = REPLY_TYPE if isinstance(reply, Reply) else TEXT_TYPE
    version = _MARKETING_VERSION if isinstance(reply, Reply) and reply.marketing else VERSION
    values = asdict(reply)
    if reply.tenant is None and not reply.receivers:
        del values["tenant"], values["receivers"]
    return Message(
        body=json.dumps({"v": version, **values}, default=datetime.isoformat).encode(),
        headers={},
        properties={"content_type": CONTENT_TYPE, "delivery_mode": 2, "type": kind},
        routing_key=f"{reply.channel}.{reply.provider}",
    )


def decode_reply(body: bytes) -> Reply:
    """Decodes a STOP or START from ``encode_reply``.

    Raises ``MessageError``, which quotes nothing of the message.
    """
    return _decode(body, Reply)


def decode_reply_text(body: bytes) -> ReplyText:
    """Decodes a message from the exchange ``notify.replies``. Raises ``MessageError``."""
    return _decode(body, ReplyText)


def _decode(body: bytes, cls: type[_Value]) -> _Value:
    try:
        values: Any = read_json(body)
        types = {name: kind for name, kind in _FIELD_TYPES[cls].items() if name in values}
        for name, kind in types.items():
            if kind is datetime:
                values[name] = datetime.fromisoformat(values[name]).astimezone(UTC)
            elif kind == tuple[str, ...] and isinstance(values[name], list):
                values[name] = tuple(map(str, values[name]))
            elif not isinstance(values[name], kind):
                raise TypeError
            if kind is str and name != "text" and not values[name].isprintable():
                raise ValueError
        version = _MARKETING_VERSION if values.get("marketing") else VERSION
        channels = {values["channel"], *values.get("also_for", ())}
        if values["v"] != version or not channels.issubset(CHANNELS):
            raise ValueError
        return cls(**{name: values[name] for name in types})
    except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
        raise MessageError(f"it is not a reply of version {VERSION}") from None
