"""Which digest has an item, and which items a digest has.

An item's history names the digest that it joined. If that digest was split since, only Redis knows
which part has the item.
"""

from collections.abc import Mapping
from typing import Any, Final

from notify.archive import RecordFilter
from notify.core.family import named_part
from notify.core.kinds import Kind
from notify.core.record import NotificationRecord, State
from notify.core.runs import PERSON, HistoryKind
from notify.operations.lookup.story import Reader, RunEvent, Story
from notify.stores import Stores

ITEM: Final = "item"
"""The kind of the event that lists one item of a digest."""
_MAX_ITEMS: Final = 50
# How many of a person's runs of one workflow are searched for a digest's items.
_ITEMS_SEARCHED: Final = 500


def digest_ids(item: Story, read: Reader) -> list[str]:
    """The id of the digest that has this run, if any.

    Once Redis has forgotten a digest that was split, these are the ids of all its parts.
    """
    if item.state is State.CANCELLED:
        return []
    if item.membership:
        return [] if item.membership.withdrawn else [item.membership.digest.id]
    joined = [str(each.get("code")) for each in item.history if _is_join(each, item.id)]
    ids = joined[-1:]
    for id in ids:  # It grows, because a part may have been split again.
        ids += dict.fromkeys(filter(None, (named_part(each, id) for each in read(id).history)))
    return ids


def digest_items(digest: Story, stores: Stores) -> list[RunEvent]:
    """Lists the newest runs that have joined this one, if it is a digest. Oldest first."""
    record = digest.record
    if record is None or record.kind is not Kind.DIGEST:
        return []
    wanted = RecordFilter(
        recipient_key=record.recipient_key,
        channel=PERSON,
        template=record.template,
        until=None if record.state is State.WAITING else record.changed_at,
        limit=_ITEMS_SEARCHED,
    )
    was_split = any(named_part(each, digest.id) for each in digest.history)
    items: list[RunEvent] = []
    for each in stores.records.find(wanted).records:
        if len(items) < _MAX_ITEMS and (text := _as_item(each, digest.id, was_split, stores)):
            items.append(RunEvent(at=each.created_at, kind=ITEM, text=text, id=each.id))
    return items[::-1]


def _as_item(run: NotificationRecord, digest_id: str, was_split: bool, stores: Stores) -> str:
    """What the run is to the digest, or "" if it is none of its items."""
    named = [str(entry.get("code")) for entry in run.attempts if run.id != digest_id]
    if not any(f"{digest_id}-".startswith(f"{each}-") for each in named):
        return ""
    if run.state is State.CANCELLED:
        return "cancelled item" if digest_id in named else ""
    if digest_id in named and not was_split:
        return ITEM
    if membership := stores.digests.membership(run.id):
        return ITEM if membership.digest.id == digest_id else ""
    return "item of this digest or of another part"


def _is_join(entry: Mapping[str, Any], id: str) -> bool:
    return entry.get("reason") == HistoryKind.DIGEST and entry.get("code") not in (None, "", id)
