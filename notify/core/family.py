"""The relations between a notification and those that it produces: their ids, labels and history.

One request can become a family of notifications:

    broadcast ─► run ─► message          event ─► delivery
                  └─► digest ─► message

A broadcast sends a workflow to many people, and a run sends it to one person, as messages on
channels such as SMS. A digest combines several runs for one person, which are its items; some of
them can later be split off into a new digest. An event goes to a customer's webhook endpoints, with
one delivery for each.

A child's id derives from its parent's, and its labels name its parent. An unrelated notification
may have taken that id, so only a notification whose labels name the parent counts as its child. A
digest has no single parent. Instead, each item's history (its stored list of events) names the
digest.

A history entry is stored as a mapping, and ``read_event`` turns it into a ``HistoryEvent``:

    entry["outcome"]   ``EVENT``, unless the entry is a failed attempt
    entry["reason"]    the event's ``HistoryKind``: ``MESSAGE`` (a message was published),
                       ``DIGEST`` (the run joined a digest), ``WITHDRAWN`` (it was taken out again)
    entry["code"]      for those kinds, the id of the message or the digest
    event.ids          the ids that the event is about, such as the items that a digest drops
    event.part         if a digest was split, the new digest's id: the old id, "-" and a number
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, assert_never

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause, HistoryEvent, read_event
from notify.core.workflows.runs import EVENT, HistoryKind

EMPTIED_TEXT: Final = "each item of the digest was cancelled, or the person has left its topic"
ALL_READ_TEXT: Final = "the person has read each remaining item of the digest in the inbox"
_LEFT_OUT: Final[Mapping[str, str]] = {
    Cause.ITEMS_READ: "leaves out the items that the person has read in the inbox",
    Cause.ITEMS_UNWANTED: (
        "continues without the items that were cancelled, or whose topic was left"
    ),
}


def ancestor_ids(id: str, labels: Mapping[str, str] | None) -> list[str]:
    """Returns the ids of a notification's parent and grandparent, where these exist."""
    if not labels:
        return []
    internal = InternalLabels(labels)
    # ``run`` is the id of a message's run or digest, and ``origin`` that of the broadcast or event.
    # A broadcast or event has its own id as ``origin``.
    return [each for each in (internal.run, internal.origin) if each is not None and each != id]


def parent_id(id: str, labels: Mapping[str, str] | None) -> str | None:
    return next(iter(ancestor_ids(id, labels)), None)


def is_numbered_after(id: str, first_id: str | None) -> bool:
    """Whether ``id`` is ``first_id`` followed by a colon and a number.

    A ready-made MIME email becomes one notification for each recipient, and the recipients after
    the first get such ids.
    """
    start, _, number = id.rpartition(":")
    return start == first_id and number.isdecimal()


def is_further_recipient(id: str, first_id: str | None) -> bool:
    """Whether ``id`` can belong to another recipient of the same email as ``first_id``.

    That is so if it ``is_numbered_after`` that id, or if one application submitted both by SMTP.
    """
    application, is_smtp, _ = id.partition(":smtp-")
    is_sibling = is_smtp and first_id and first_id.startswith(f"{application}:smtp-")
    return bool(is_sibling and id != first_id) or is_numbered_after(id, first_id)


def digest_in_family(id: str, labels: Mapping[str, str]) -> str | None:
    """Returns a digest's own id, the id of a message's digest, or None for other notifications."""
    internal = InternalLabels(labels)
    return internal.run or id if internal.of_digest else None


def parent_kind(kind: Kind, labels: Mapping[str, str] | None) -> Kind | None:
    """Returns the kind of a notification's parent, or None if this kind never has a parent."""
    match kind:
        case Kind.MESSAGE:
            return Kind.DIGEST if InternalLabels(labels).of_digest else Kind.RUN
        case Kind.RUN:
            return Kind.BROADCAST
        case Kind.DELIVERY:
            return Kind.EVENT
        case (
            Kind.PLAIN | Kind.DIGEST | Kind.BROADCAST | Kind.EVENT | Kind.CALLBACK | Kind.HEARTBEAT
        ):
            return None
        case _:
            assert_never(kind)


def child_request_hash(parent_hash: str, id: str) -> str:
    """The request hash of a message or a delivery, from its parent's content hash.

    A request hash decides whether a second use of an id is a duplicate or a conflict. This hash
    ignores the child's content, so a child that is built again later, even from an edited template,
    is a duplicate.
    """
    return hashlib.sha256(f"{parent_hash} {id}".encode()).hexdigest()[:16]


def run_id(broadcast_id: str, key: str) -> str:
    """Returns the id of a broadcast's run to the person whose id has the hash ``key``."""
    return f"{broadcast_id}:p{key[:24]}"


def possible_broadcast(run: str | None, key: str) -> str | None:
    """Returns the broadcast's id from a run's id, or None if ``run_id`` cannot have made that id.

    ``key`` is the hash of the run's person.
    """
    suffix = run_id("", key)
    return run.removesuffix(suffix) if run and run.endswith(suffix) else None


def delivery_id(event: str, endpoint: str) -> str:
    return f"{event}:{endpoint}"


def message_id(run_id: str, channel: str, recipient_key: str = "") -> str:
    """The id of a run's message. A person has several devices, so a push needs the device's key."""
    return f"{run_id}:push-{recipient_key[:8]}" if channel == "push" else f"{run_id}:{channel}"


def message_channel(id: str) -> str:
    """The channel in the id of a run's message."""
    return id.rpartition(":")[2].partition("-")[0]


def emptied_text(reason: Reason) -> str:
    """Says why a digest has no item left."""
    return ALL_READ_TEXT if reason is Reason.ALREADY_READ else EMPTIED_TEXT


def left_out_notes(items: Mapping[str, Reason]) -> list[HistoryEvent]:
    """Builds the history events which record that a digest continues without these items.

    ``items`` maps each item's id to the reason why it is left out.
    """
    read = {id for id, reason in items.items() if reason is Reason.ALREADY_READ}
    groups = (Cause.ITEMS_UNWANTED, items.keys() - read), (Cause.ITEMS_READ, read)
    return [
        HistoryEvent(HistoryKind.NOTE, _LEFT_OUT[cause], ",".join(sorted(ids)), cause)
        for cause, ids in groups
        if ids
    ]


def left_out_items(event: HistoryEvent) -> list[str]:
    """Returns the ids of the items that this history event drops from a digest's later messages."""
    return event.ids if event.cause in _LEFT_OUT else []


def message_ids(history: Iterable[Mapping[str, Any]]) -> list[str]:
    """The ids of the messages that a run's history names, oldest first."""
    events = (each for each in history if each.get("outcome") == EVENT)
    found = (str(each.get("code")) for each in events if each.get("reason") == HistoryKind.MESSAGE)
    return list(dict.fromkeys(found))


def joined_digest(item_id: str, history: Iterable[Mapping[str, Any]]) -> str | None:
    """Returns the id of the digest that a run has joined or was taken out of, or None.

    That digest may since have been split, which can move the item; see ``moved_to``.
    """
    kinds = HistoryKind.DIGEST, HistoryKind.WITHDRAWN
    named = [str(each.get("code") or "") for each in history if each.get("reason") in kinds]
    return next((each for each in reversed(named) if each not in ("", item_id)), None)


def splits(digest_id: str, history: Iterable[Mapping[str, Any]]) -> list[HistoryEvent]:
    """Returns the history events in which a digest has moved some of its items to a new digest."""
    return [each for each in map(read_event, history) if each.part.startswith(f"{digest_id}-")]


def split_from(digest_id: str) -> list[str]:
    """Returns the ids of the digests from which this digest was split off, the nearest first."""
    source, _, number = digest_id.rpartition("-")
    return [source, *split_from(source)] if number.isdecimal() else []


def moved_to(item_id: str, digest_id: str, history: Iterable[Mapping[str, Any]]) -> str | None:
    """Returns the id of the split-off digest to which an item was moved, or None.

    Releases up to 0.4 did not store which items were moved, so their histories give None.
    """
    return next((each.part for each in splits(digest_id, history) if item_id in each.ids), None)


def departed_items(history: Iterable[Mapping[str, Any]]) -> set[str]:
    """Returns the ids of the items that a digest has dropped, or moved to a split-off digest."""
    events = map(read_event, history)
    return {id for each in events for id in (each.ids if each.part else left_out_items(each))}


def left_out_at(item_id: str, history: Sequence[Mapping[str, Any]]) -> int | None:
    """The position of the event in a digest's history that has left this item out."""
    found = (n for n, each in enumerate(history) if item_id in left_out_items(read_event(each)))
    return next(found, None)


def messages_without(item_id: str, history: Sequence[Mapping[str, Any]]) -> list[str]:
    """The ids of the messages that a digest has rendered after it left this item out."""
    carrying = message_ids(history[: left_out_at(item_id, history)])
    return [id for id in message_ids(history) if id not in carrying]
