"""The items of the in-app inbox, and the AMQP message in which a new item travels.

The inbox is the channel whose notifications an application shows in its own interface. To deliver
one, a worker publishes it with ``encode_item``. The archiver (the process that writes to the SQL
archive) decodes and stores it, and the API reads it from there.
"""

import json
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, get_type_hints

from notify.core.message import CONTENT_TYPE, Message
from notify.core.notification import ID_PATTERN
from notify.core.text.untrusted_json import read_json
from notify.errors import MessageError

INBOX_CHANNEL: Final = "inbox"
VERSION: Final = 1
DEFAULT_PAGE_SIZE: Final = 20
MAX_PAGE_SIZE: Final = 100
_PERSON_KEY: Final = re.compile(r"[0-9a-f]{32}")


@dataclass(frozen=True, kw_only=True, slots=True)
class InboxItem:
    """One notification in a person's inbox. ``title`` and ``body`` are plain text, never HTML.

    ``id`` is the notification's id, and ``at`` is when it was sent. If a workflow sent it,
    ``category`` is set, and ``run`` is the id of the run (that workflow sent to this person).
    """

    id: str
    at: datetime
    body: str
    title: str | None = None
    link: str | None = None
    data: Any = None
    category: str | None = None
    run: str | None = None
    tenant: str | None = None
    read_at: datetime | None = None
    archived_at: datetime | None = None

    def to_json(self) -> dict[str, Any]:
        values = {name: getattr(self, name) for name in self.__slots__}
        return {k: v.isoformat() if isinstance(v, datetime) else v for k, v in values.items()}


@dataclass(frozen=True, kw_only=True, slots=True)
class InboxPage:
    """A page of inbox items, newest first.

    ``unread`` counts the whole inbox, and ``next`` is a cursor.
    """

    items: tuple[InboxItem, ...] = ()
    unread: int = 0
    next: str | None = None


class NewItem(NamedTuple):
    """An item on its way into an inbox.

    ``person_key`` is the hash of the person's id. ``created_at`` is the notification's, and
    decides whether an erasure of the person applies to the item.
    """

    person_key: str
    created_at: datetime
    item: InboxItem


_TYPES: Final = get_type_hints(InboxItem)


def encode_item(new: NewItem) -> Message:
    """Builds the message for the exchange ``notify.inbox``."""
    item = {name: value for name, value in new.item.to_json().items() if value is not None}
    values = {"person_key": new.person_key, "created_at": new.created_at.isoformat(), **item}
    return Message(
        body=json.dumps({"v": VERSION, **values}).encode(),
        headers={},
        properties={"content_type": CONTENT_TYPE, "delivery_mode": 2, "type": "notify.inbox"},
        routing_key="item",
    )


def decode_item(body: bytes) -> NewItem:
    """Decodes a message from ``encode_item``, ignoring fields that a later release may add.

    Raises ``MessageError``, which quotes nothing of the message.
    """
    try:
        values = read_json(body)
        if values["v"] != VERSION:
            raise ValueError
        for name in ("at", "created_at"):
            values[name] = datetime.fromisoformat(values[name]).astimezone(UTC)
        known = {name: value for name, value in values.items() if name in _TYPES}
        if not all(name == "data" or isinstance(known[name], _TYPES[name]) for name in known):
            raise ValueError
        item, key = InboxItem(**known), values["person_key"]
        if not (ID_PATTERN.fullmatch(item.id) and _PERSON_KEY.fullmatch(key)):
            raise ValueError
    except (KeyError, OverflowError, TypeError, ValueError):
        raise MessageError(f"it is not an inbox item of version {VERSION}") from None
    return NewItem(key, values["created_at"], item)


@dataclass(frozen=True, slots=True)
class InboxPart:
    """Selects the items of an inbox that belong to one tenant (a customer organization).

    ``with_general`` also selects the items that have no tenant.
    """

    tenant: str
    with_general: bool = False
