"""A recipient's reply to an SMS or a chat message, and the AMQP message in which it travels.

The API receives a reply from the provider's webhook, and publishes it. The archiver (the process
that writes to the SQL archive) acts on it. A ``Reply`` is a STOP or a START, which changes an
opt-out. A ``ReplyText`` has the text, which may go to an application as a callback (a webhook), or
may end a sequence of reminders.

Texts for callbacks have a queue of their own, which exists only if such a callback is configured.
STOP, START and all other texts share the queue of delivery receipts.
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
"""The format version of a reply that stops or resumes only marketing."""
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
    # The following fields have defaults, because messages that release 0.7 has queued lack them.
    marketing: bool = False
    """Whether it stops or resumes only marketing."""
    also_for: tuple[str, ...] = ()
    """The other channels on which the opt-out is stored too."""
    tenant: str | None = None
    """The tenant (a customer organization) whose own account at the provider has received the
    reply. It is None if the provider is shared by all tenants. It is empty if the provider has
    tenants' accounts, but none is known to have the receiving number.
    """
    receivers: tuple[str, ...] = ()
    """If the tenant is still to be looked up, the keys under which to look: Redis has an index from
    the numbers that receive replies to the tenants' accounts that own them.
    """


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
    """When Notify received the reply, by the clock that all hosts share. It decides whether an
    erasure of the sender's data covers the reply.
    """
    identity: str
    """A hash that the vendor's repeats of this event share."""
    # The following fields have defaults, because messages that release 0.6 has queued lack them.
    to: str | None = None
    has_media: bool = False
    part_reference: str | None = None
    part_number: int | None = None
    part_count: int | None = None
    routed_to: tuple[str, ...] = ()
    """Names of other callbacks. If the message that the reply answers has named one of them, that
    one gets the reply instead of ``callback``.
    """
    button_payload: str | None = None
    """None for a typed reply. The messages of 0.7 lack this field."""
    tenant: str | None = None
    """As in ``Reply``."""
    receivers: tuple[str, ...] = ()
    """As in ``Reply``."""


_Value = TypeVar("_Value", Reply, ReplyText)
_FIELD_TYPES: Final = {each: get_type_hints(each) for each in (Reply, ReplyText)}


def is_in_conversation(record: NotificationRecord, reply: Reply | ReplyText) -> bool:
    """Whether a message was sent by the channel and provider at which the reply has arrived.

    If the reply came to a tenant's own account, the message must also be that tenant's.
    """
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
