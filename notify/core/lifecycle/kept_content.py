"""The formats in which the content of a sent message is kept, to be viewed or sent again later.

After a send, the worker compresses the notification with ``pack``, and publishes it as a
``KeptCopy`` with ``encode_kept``. The archiver (the process that writes to the SQL archive) decodes
that AMQP message, and stores the copy until it expires.
"""

import json
import re
import zlib
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from notify.core.message import CONTENT_TYPE, Message
from notify.core.notification import ID_PATTERN, Notification
from notify.core.text.exact_json import compact_json, parse_json
from notify.core.text.untrusted_json import read_json
from notify.errors import MessageError

VERSION: Final = 1
MAX_CONTENT_BYTES: Final = 1_000_000
"""A larger message is kept without its attachments, and if necessary without its bodies."""
KEY_PATTERN: Final = re.compile(r"[0-9a-f]{32}")
"""The form of the hashes of addresses and people in a copy. ``decode_kept`` refuses any other."""


class KeptCopy(NamedTuple):
    """The compressed content of one generation (one send) of a notification, as it is archived.

    Times are in microseconds. ``accepted_at`` is when the notification was first queued. It equals
    the creation time of the notification's record in the archive, and tells two uses of an id
    apart. ``created_at`` is when the notification was built. Erasing a person's data covers the
    copies whose ``created_at`` is before the erasure. ``recipient_key`` and ``person_key`` are
    hashes of the address and of the person's id, and ``others`` are the hashes of an email's
    further addressees.
    """

    id: str
    generation: int
    accepted_at: int
    created_at: int
    expires_at: int
    recipient_key: str
    person_key: str | None
    others: tuple[str, ...]
    content: bytes


class KeptContent(NamedTuple):
    """A notification's JSON form, which is incomplete if parts were ``dropped``.

    ``dropped`` can contain "attachments" and "bodies". If attachments were dropped, ``files`` has
    their names.
    """

    notification: Mapping[str, Any]
    dropped: Sequence[str] = ()
    files: Sequence[str] = ()


def content_bytes(notification: Notification) -> int:
    """Estimates the size of a notification's content, without encoding it."""
    texts = notification.mime, notification.body, notification.html, notification.subject
    size = sum(len(each) for each in texts if each) + notification.data_size
    return size + sum(each.encoded_size for each in notification.attachments)


def pack(content: KeptContent) -> bytes:
    """Returns the stored form: compressed JSON."""
    values = {name: value for name, value in content._asdict().items() if value}
    return zlib.compress(compact_json({"v": VERSION, **values}).encode(), 3)


def unpack(packed: bytes) -> KeptContent | None:
    """Reads the result of ``pack``. Returns None if it is damaged, or has another version."""
    try:
        values = parse_json(zlib.decompress(packed).decode())
        if values["v"] != VERSION or not isinstance(values["notification"], dict):
            return None
        return KeptContent(**{name: values[name] for name in KeptContent._fields if name in values})
    except (zlib.error, KeyError, TypeError, ValueError):
        return None


def encode_kept(copies: Sequence[KeptCopy]) -> Message:
    """Builds one message for the exchange ``notify.content``."""
    rows = [[*each[:-1], b64encode(each.content).decode()] for each in copies]
    return Message(
        body=json.dumps({"v": VERSION, "copies": rows}, separators=(",", ":")).encode(),
        headers={},
        properties={"content_type": CONTENT_TYPE, "delivery_mode": 2, "type": "notify.content"},
        routing_key="content",
    )


def decode_kept(body: bytes) -> list[KeptCopy]:
    """Decodes a message from ``encode_kept``. Its ``MessageError`` never quotes the message."""
    try:
        values = read_json(body)
        if values["v"] != VERSION:
            raise ValueError
        return [_read_copy(KeptCopy(*row)) for row in values["copies"]]
    except (KeyError, TypeError, ValueError):
        raise MessageError(f"it is not kept content of version {VERSION}") from None


def _read_copy(copy: KeptCopy) -> KeptCopy:
    times = copy.accepted_at, copy.created_at, copy.expires_at
    keys = copy.recipient_key, *copy.others, *filter(None, [copy.person_key])
    if not (
        ID_PATTERN.fullmatch(copy.id)
        and all(type(each) is int for each in (copy.generation, *times))
        and 0 < copy.generation < 2**31
        and max(map(abs, times)) < 2**58
        and all(map(KEY_PATTERN.fullmatch, keys))
    ):
        raise ValueError
    content = b64decode(copy.content, validate=True)
    return copy._replace(
        person_key=copy.person_key or None, others=(*copy.others,), content=content
    )
