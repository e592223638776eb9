"""Looks up a notification's children, its digest and a digest's items; see ``core.family``.

Functions raise ``LedgerUnavailable`` and ``StoreUnavailable``.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final, assert_never

from notify.config import Settings
from notify.core.family import (
    joined_digest,
    left_out_at,
    message_channel,
    message_ids,
    moved_to,
    parent_id,
    split_from,
    splits,
)
from notify.core.kinds import Kind
from notify.core.labels import BROADCAST_LABEL, DIGEST_LABEL
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.core.workflows.broadcasts import BroadcastOrigin
from notify.core.workflows.history import Cause, read_event
from notify.core.workflows.runs import EVENT, HistoryKind
from notify.lookup.provider_waits import provider_wait
from notify.lookup.run_outcome import routed_headline, run_wait
from notify.lookup.run_result import judge_story
from notify.lookup.run_timeline import run_timeline
from notify.lookup.story import Details, Reader, RunEvent, Story
from notify.stores import Stores
from notify.stores.archive.records.descendants import descendant_ids
from notify.stores.archive.records.digest_items import items_of
from notify.stores.ledger.cancellations import LABEL, tag

ITEM: Final = "item"
"""The kind of the event that lists one item of a digest."""
_MAX_ITEMS: Final = 50


def kind_of_routed(id: str, stores: Stores) -> Kind:
    """The kind of a parent that has no record. The ledger still has the hashes of its labels."""
    if stores.fan_outs.get(id):
        return Kind.BROADCAST
    tags = stores.ledger.tags(id)
    if tag(f"{LABEL} {BROADCAST_LABEL}={id}") in tags:
        return Kind.EVENT
    return Kind.DIGEST if tag(f"{LABEL} {DIGEST_LABEL}=true") in tags else Kind.RUN


def with_children(story: Story, read: Reader, stores: Stores) -> Story:
    """Adds a parent's children and its timeline. A broadcast's runs are too many to be read."""
    match kind := story.kind:
        case Kind.RUN:
            story = _with_digests(_with_messages(story, read, stores), read, stores)
        case Kind.DIGEST | Kind.EVENT:
            story = _with_messages(story, read, stores)
        case Kind.BROADCAST:
            pass
        case Kind.PLAIN | Kind.MESSAGE | Kind.DELIVERY | Kind.CALLBACK | Kind.HEARTBEAT:
            return story
        case _:
            assert_never(kind)
    if kind in (Kind.RUN, Kind.DIGEST):
        kept_since = datetime.now(UTC) - timedelta(seconds=seconds_known(stores.settings))
        story = replace(story, judgment=judge_story(story, kept_since))
    return _with_timeline(story, stores)


def seconds_known(settings: Settings) -> float:
    """How long the ledger or the archive certainly knows a notification that has ended."""
    retentions = (each.send.retention for each in settings.channels.values())
    return max(settings.archive.keep_sent, min(retentions, default=0))


def _with_timeline(story: Story, stores: Stores) -> Story:
    story = replace(story, run=tuple(run_timeline(story, stores)))
    if story.state is State.ROUTED:
        return replace(story, headline=routed_headline(story), wait=run_wait(story))
    return story


# Messages and deliveries


def _with_messages(parent: Story, read: Reader, stores: Stores) -> Story:
    history = parent.history
    if not message_ids(history):
        history = (*history, *_unrecorded_messages(parent, stores))
    children = (_as_child(read(id), parent, stores) for id in message_ids(history))
    return replace(parent, history=history, messages=tuple(children))


def _unrecorded_messages(parent: Story, stores: Stores) -> list[dict[str, Any]]:
    """Builds history entries for a parent's messages or deliveries.

    An event's history does not name its deliveries, and the archive may not keep a run's.
    """
    names_them = parent.state is State.ROUTED or parent.kind is Kind.EVENT
    ids = stores.ledger.run_messages(parent.id) if names_them else []
    if parent.kind is Kind.EVENT and not ids and (parent.ledger or parent.record):
        ids = descendant_ids(stores.database, parent.id)
    kind = {"outcome": EVENT, "reason": HistoryKind.MESSAGE}
    return [kind | {"detail": _channel(id, parent), "code": id} for id in ids]


def _channel(id: str, parent: Story) -> str:
    return "webhook" if parent.kind is Kind.EVENT else message_channel(id)


def _as_child(found: Story, parent: Story, stores: Stores) -> Story:
    """Returns what was found under a child's id, unless that is an unrelated notification."""
    kind = Kind.DELIVERY if parent.kind is Kind.EVENT else Kind.MESSAGE
    channel = _channel(found.id, parent)
    if _names_parent(found, parent, stores):
        return replace(found, implied_kind=kind, details=replace(found.details, channel=channel))
    child = Story(id=found.id, implied_kind=kind, details=Details(channel=channel))
    own = (each for each in found.letters if parent_id(found.id, each["labels"]) == parent.id)
    letter = next((each for each in own if each["reason"] == Reason.CONFLICT), None)
    if letter or _came_first(found, parent):
        child = replace(child, letter=letter, advice_by_letter=found.advice_by_letter)
        return replace(child, state=State.FAILED, id_is_taken=True)
    if parent.ledger and not parent.cancelled_at:  # otherwise it is too old to wait, or unwanted
        return replace(child, provider_wait=provider_wait(child, stores, parent.details.priority))
    return child


def _names_parent(found: Story, parent: Story, stores: Stores) -> bool:
    if found.parent == parent.id:
        return True
    if found.ledger is None:
        return found.reason == Reason.ERASED  # which has dropped its labels
    content_hash = parent.ledger.content_hash if parent.ledger else ""
    return bool(stores.ledger.children(parent.id, content_hash, [found.id]).own)


def _came_first(other: Story, parent: Story) -> bool:
    """Whether another notification is known to have had a child's id when that was published.

    An id is free again once the ledger has forgotten it.
    """
    published = parent.ledger or parent.record
    if published is None or (parent.ledger and not other.ledger):
        return False
    if other.record:
        return other.record.created_at <= published.changed_at
    if other.ledger and parent.ledger:
        return (other.ledger.created_at or other.ledger.changed_at) <= published.changed_at
    return False


# From an item to its digest


def _with_digests(item: Story, read: Reader, stores: Stores) -> Story:
    digests = (_as_digest_of(item, read(id), read, stores) for id in _digest_ids(item, read))
    item = replace(item, digests=tuple(digests))
    return replace(item, unwanted=_why_unwanted(item, stores)) if item.digests else item


def _digest_ids(item: Story, read: Reader) -> list[str]:
    """The id of the digest that has this run, if any.

    Once Redis has forgotten a digest that 0.4 or earlier has split, these are all its parts.
    """
    if item.state is State.CANCELLED:
        return []
    if item.membership:
        return [] if item.membership.withdrawn else [item.membership.digest.id]
    joined = joined_digest(item.id, item.history)
    return [*_parts_with(item.id, joined, read)] if joined else []


def _parts_with(item_id: str, digest_id: str, read: Reader) -> Iterator[str]:
    history = read(digest_id).history
    parts = [moved_to(item_id, digest_id, history)]
    if not any(parts):
        yield digest_id
        parts = [each.part for each in splits(digest_id, history) if not each.ids]
    for part in dict.fromkeys(filter(None, parts)):
        yield from _parts_with(item_id, part, read)


def _as_digest_of(item: Story, digest: Story, read: Reader, stores: Stores) -> Story:
    """Returns the digest without what it did after it had left this item out."""
    digest = _with_messages(replace(digest, implied_kind=Kind.DIGEST), read, stores)
    if (position := left_out_at(item.id, digest.history)) is not None:
        history = digest.history[: position + 1]
        messages = tuple(each for each in digest.messages if each.id in message_ids(history))
        digest = replace(digest, history=history, messages=messages, wait=None, lacks_item=True)
    return _with_timeline(digest, stores)


def _why_unwanted(item: Story, stores: Stores) -> str:
    if item.late_cancellation:
        return "it was cancelled"
    if any(
        each.lacks_item and read_event(each.history[-1]).cause == Cause.ITEMS_READ
        for each in item.digests
    ):
        return "the person has read it in the inbox"
    if _has_left_its_topics(item, stores):
        return "the person has left its topic"
    causes = (read_event(entry).cause for each in item.digests for entry in each.history)
    if any(each.lacks_item for each in item.digests) or Cause.ALL_UNWANTED in causes:
        return "it was cancelled, or the person has left its topic"
    return ""


def _has_left_its_topics(item: Story, stores: Stores) -> bool:
    digest = item.membership.digest if item.membership else None
    member = stores.digests.member(digest.id, item.id) if digest else None
    if not (digest and member and member.via.get("topics")):
        return False
    origin = BroadcastOrigin.from_dict(member.via)
    times = stores.topics.times_command(digest.person, origin.topics)
    stores.redis.execute(times)
    return not origin.still_leads_to(stores.people.get_by_key(digest.person), times.reply)


# From a digest to its items


def digest_items(digest: Story, read: Reader, stores: Stores) -> list[RunEvent]:
    """Lists the newest runs that have joined this one, if it is a digest. Oldest first."""
    if digest.kind is not Kind.DIGEST:
        return []
    runs, sources = items_of(stores.database, digest.id, _MAX_ITEMS), split_from(digest.id)
    for source in sources:  # The archive learns of a split only when that digest ends.
        others = items_of(stores.database, source, _MAX_ITEMS)
        runs += (each for each in others if each.state is not State.CANCELLED)
    was_split = sources or splits(digest.id, digest.history)
    events = []
    for run in sorted(runs, key=lambda each: each.created_at):
        text = ITEM
        if run.state is State.CANCELLED:
            text = "cancelled item"
        elif (position := left_out_at(run.id, digest.history)) is not None:
            was_sent = message_ids(digest.history[:position])
            text = "item, left out of the later messages" if was_sent else "item, left out"
        elif was_split and (ids := _digest_ids(read(run.id), read)) != [digest.id]:
            text = "item of this digest or of another part" if digest.id in ids else ""
        if text:
            events.append(RunEvent(at=run.created_at, kind=ITEM, text=text, id=run.id))
    return events[-_MAX_ITEMS:]
