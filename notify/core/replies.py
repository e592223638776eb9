"""STOP and START: a recipient's reply, as it travels on the queue of receipts."""

import json
import unicodedata
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Final, get_type_hints

from notify.core.channels import CHANNELS
from notify.core.message import CONTENT_TYPE, Message
from notify.core.untrusted_json import read_json
from notify.errors import MessageError

VERSION: Final = 1
REPLY_TYPE: Final = "notify.reply"
"""The AMQP type that tells a reply from a receipt."""


@dataclass(frozen=True, kw_only=True, slots=True, repr=False)
class Reply:
    """A reply that is one of the keywords. ``stop`` is false for a START.

    ``identity`` is a hash that the vendor's repeats of this event share.
    """

    channel: str
    provider: str
    sender: str
    keyword: str
    stop: bool
    at: datetime
    identity: str


_TYPES: Final = get_type_hints(Reply)


def keyword_form(text: str) -> str:
    """Returns a text as keywords are compared: its words in capitals, without accents.

    Punctuation and symbols separate words, unless the text has nothing else.
    """
    letters = (
        each if unicodedata.category(each)[0] in "LMN" else " "
        for each in unicodedata.normalize("NFKD", text)
        if not "\u0300" <= each <= "\u036f" and not "\ufe00" <= each <= "\ufe0f"
    )
    words = unicodedata.normalize("NFC", "".join(letters)).split() or text.split()
    return " ".join(words).upper()


def encode_reply(reply: Reply) -> Message:
    """Builds the message for the exchange ``notify.receipts``."""
    return Message(
        body=json.dumps({"v": VERSION, **asdict(reply)}, default=datetime.isoformat).encode(),
        headers={},
        properties={"content_type": CONTENT_TYPE, "delivery_mode": 2, "type": REPLY_TYPE},
        routing_key=f"{reply.channel}.{reply.provider}",
    )


def decode_reply(body: bytes) -> Reply:
    """Reads what ``encode_reply`` made. Raises ``MessageError``, which quotes nothing of it."""
    try:
        values = read_json(body)
        values["at"] = datetime.fromisoformat(values["at"]).astimezone(UTC)
        typed = all(isinstance(values[name], kind) for name, kind in _TYPES.items())
        if values["v"] != VERSION or not typed or values["channel"] not in CHANNELS:
            raise ValueError
        if not all(values[name].isprintable() for name, kind in _TYPES.items() if kind is str):
            raise ValueError
        return Reply(**{name: values[name] for name in _TYPES})
    except (KeyError, OverflowError, TypeError, ValueError):
        raise MessageError(f"it is not a reply of version {VERSION}") from None
