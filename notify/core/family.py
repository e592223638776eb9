"""Parents and children. One request becomes a family of notifications:

    broadcast ─► run ─► message          event ─► delivery
                  └─► digest ─► message

A child's id derives from its parent's, and its labels name its parent. An unrelated notification
may have taken that id, so only what names the parent counts as its child. A digest has no single
parent: it is shared by the runs that are its items, whose histories name it.
"""

import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, Final

from notify.core.labels import InternalLabels
from notify.core.runs import EVENT, HistoryKind

EMPTIED_TEXT: Final = "each item of the digest was cancelled, or the person has left its topic"
_LEFT_OUT: Final = "continues without the items that were cancelled, or whose topic was left"


def ancestor_ids(id: str, labels: Mapping[str, str] | None) -> list[str]:
    """The ids of the parent and the grandparent, as far as it has any."""
    if not labels:
        return []
    internal = InternalLabels(labels)
    return [each for each in (internal.run, internal.origin) if each is not None and each != id]


def parent_id(id: str, labels: Mapping[str, str] | None) -> str | None:
    return next(iter(ancestor_ids(id, labels)), None)


def child_request_hash(parent_hash: str, id: str) -> str:
    """The request hash of a message or a delivery, from its parent's content hash.

    With it, a copy that is made later, or from an edited template, is a duplicate and no conflict.
    """
    return hashlib.sha256(f"{parent_hash} {id}".encode()).hexdigest()[:16]


def run_id(broadcast_id: str, key: str) -> str:
    """The id of a broadcast's run to the person with this hash."""
    return f"{broadcast_id}:p{key[:24]}"


def delivery_id(event: str, endpoint: str) -> str:
    return f"{event}:{endpoint}"


def message_id(run_id: str, channel: str, recipient_key: str = "") -> str:
    """The id of a run's message. A person has several devices, so a push needs the device's key."""
    return f"{run_id}:push-{recipient_key[:8]}" if channel == "push" else f"{run_id}:{channel}"


def message_channel(id: str) -> str:
    """The channel in the id of a run's message."""
    return id.rpartition(":")[2].partition("-")[0]


def left_out_note(item_ids: Iterable[str]) -> tuple[str, str, str]:
    """The kind, detail and code of the event with which a digest that has begun drops items."""
    return HistoryKind.NOTE, _LEFT_OUT, ",".join(sorted(item_ids))


def left_out_items(kind: str, detail: str, code: str) -> list[str]:
    """The items that are in none of the messages after this event of a digest's history."""
    return code.split(",") if (kind, detail) == (HistoryKind.NOTE, _LEFT_OUT) else []


def message_ids(history: Iterable[Mapping[str, Any]]) -> list[str]:
    """The ids of the messages that a run's history names, oldest first."""
    events = (each for each in history if each.get("outcome") == EVENT)
    found = (str(each.get("code")) for each in events if each.get("reason") == HistoryKind.MESSAGE)
    return list(dict.fromkeys(found))
