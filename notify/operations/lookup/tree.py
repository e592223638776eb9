"""A notification's family as a small tree, with failures first.

Functions raise ``LedgerUnavailable`` and ``StoreUnavailable``.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Final

from notify.archive.records.descendants import missed, missed_in_digests
from notify.core.kinds import Kind
from notify.core.outcomes import Reason
from notify.core.pages import Page
from notify.core.record import NotificationRecord, State
from notify.core.status import FAILED_STATES, PENDING_STATES
from notify.operations.lookup.causes import explain_for
from notify.operations.lookup.family import ITEM
from notify.operations.lookup.folding import omissions
from notify.operations.lookup.naming import person_of
from notify.operations.lookup.status import look_up
from notify.operations.lookup.story import Details, Story
from notify.schedules.store import Schedules
from notify.stores import Stores

MISSED_STATES: Final = (*sorted(FAILED_STATES), State.SKIPPED, State.CANCELLED)
_MAX_MISSED: Final = 20
_MAX_ITEMS: Final = 5


@dataclass(frozen=True, kw_only=True, slots=True)
class Relative:
    """A node. A channel that was skipped has no ``id``, and ``person`` is a hash."""

    id: str | None
    kind: Kind
    details: Details
    state: State | None
    note: str = ""
    person: str | None = None
    id_is_taken: bool = False
    children: tuple["Relative", ...] = ()
    has_more: bool = False
    """Whether children were left out to keep the tree small."""

    def walk(self) -> Iterator["Relative"]:
        yield self
        for child in self.children:
            yield from child.walk()


def family_tree(story: Story, stores: Stores, schedules: Schedules) -> Relative | None:
    """Returns the root, or None for a notification without relatives.

    Below a broadcast are only the run that leads to ``story`` or, in its own tree, what it missed.
    """
    if story.kind is Kind.BROADCAST:
        root = _with_missed(story, stores)
        return root if root.children else None
    if story.kind in (Kind.MESSAGE, Kind.DELIVERY) and story.parent:
        parent = look_up(story.parent, stores, schedules)
        story = parent if any(each.id == story.id for each in parent.messages) else story
    root = _of_story(story)
    if story.kind is Kind.DIGEST:
        root = _with_items(root, story)
    elif story.kind is Kind.RUN and story.parent:
        # Looking the broadcast up would count all its descendants.
        details = Details(template=story.details.template)
        root = Relative(
            id=story.parent, kind=Kind.BROADCAST, details=details, state=None, children=(root,)
        )
    return root if root.children else None


def digest_misses(
    broadcast_id: str, stores: Stores, *, after: int, limit: int
) -> Page[Relative, int]:
    """A page of what a broadcast missed in digests, and the next ``after``."""
    records, next = missed_in_digests(
        stores.database, broadcast_id, MISSED_STATES, after=after, limit=limit
    )
    return Page([*map(_of_record, records)], next)


def _of_story(story: Story) -> Relative:
    of_digests = {each.channel for digest in story.digests for each in digest.passed}
    skipped = (
        Relative(
            id=None,
            kind=Kind.MESSAGE,
            details=Details(channel=each.channel),
            state=State.SKIPPED,
            note=each.text.partition(" skipped: ")[2],
        )
        for each in story.passed
        if each.channel not in of_digests
    )
    return Relative(
        id=story.id,
        kind=story.kind,
        details=story.details,
        state=story.state,
        note=_note(story),
        person=story.person_key,
        id_is_taken=story.id_is_taken,
        children=_worst_first([*map(_of_story, (*story.messages, *story.digests)), *skipped]),
    )


def _note(story: Story) -> str:
    if story.lacks_item:
        return "it went on without this item"
    if not story.state:
        return "it has no record"
    reason = story.outcome.removeprefix(f"{story.state}: ")
    return "" if reason == story.state else reason


def _with_items(node: Relative, digest: Story) -> Relative:
    items = [
        Relative(id=each.id, kind=Kind.RUN, details=Details(), state=None, note=each.text)
        for each in digest.run
        if each.kind == ITEM
    ]
    children = *node.children, *items[-_MAX_ITEMS:]
    return replace(node, children=children, has_more=len(items) > _MAX_ITEMS)


def _with_missed(broadcast: Story, stores: Stores) -> Relative:
    """What needs attention, and then what else did not arrive, also in digests."""
    attention, nodes = broadcast.descendants.attention, {}
    records = stores.records.get_many([each.id for each in attention]) if attention else {}
    for each in attention:
        is_taken = each.reason == Reason.CONFLICT
        if records[each.id] and not is_taken:
            nodes[each.id] = _of_record(records[each.id][-1])
        else:
            nodes[each.id] = Relative(
                id=each.id,
                kind=each.kind,
                details=Details(),
                state=each.state,
                note=explain_for(each.kind, each.reason).means if each.reason else "",
                id_is_taken=is_taken,
            )
    for states in FAILED_STATES, {State.SKIPPED}, {State.CANCELLED}:
        if len(nodes) <= _MAX_MISSED and broadcast.descendants.by_state.keys() & states:
            for record in missed(stores.database, broadcast.id, states, limit=_MAX_MISSED + 1):
                nodes.setdefault(record.id, _of_record(record))
    children = _worst_first([*nodes.values()][:_MAX_MISSED])
    failed = sum(broadcast.descendants.by_state.get(each, 0) for each in FAILED_STATES)
    has_more = max(len(nodes), failed) > len(children)
    return replace(_of_story(broadcast), state=None, note="", children=children, has_more=has_more)


def _of_record(record: NotificationRecord) -> Relative:
    notes = omissions(record)
    if record.reason and not notes:
        detail = str(record.attempts[-1].get("detail")) if record.attempts else ""
        notes = [explain_for(record.kind, record.reason, detail, record.channel).means]
    return Relative(
        id=record.id,
        kind=record.kind,
        details=Details(channel=record.channel, recipient=record.recipient, labels=record.labels),
        state=record.state,
        note="; ".join(notes),
        person=person_of(record),
    )


def _worst_first(nodes: Iterable[Relative]) -> tuple[Relative, ...]:
    def rank(node: Relative) -> list[bool]:
        states = {each.state for each in node.walk()}
        return [states.isdisjoint(each) for each in (FAILED_STATES, MISSED_STATES, PENDING_STATES)]

    return tuple(sorted(nodes, key=rank))
