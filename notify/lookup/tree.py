"""A notification's family as a small tree, with failures first.

Functions raise ``LedgerUnavailable`` and ``StoreUnavailable``.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Final

from notify.core.kinds import Kind
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import FAILED_STATES, PENDING_STATES
from notify.lookup.family import ITEM
from notify.lookup.status import look_up
from notify.lookup.story import Details, Story
from notify.schedules.store import Schedules
from notify.stores import Stores

_UNSENT: Final = (*sorted(FAILED_STATES), State.SKIPPED, State.CANCELLED)
_MAX_ITEMS: Final = 5


@dataclass(frozen=True, kw_only=True, slots=True)
class Relative:
    """A node of a notification's family tree.

    A channel that was skipped has no ``id``, and ``person`` is a hash.
    """

    id: str | None
    kind: Kind
    details: Details
    state: State | None
    result: Result | None = None
    remark: str = ""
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

    Below a broadcast is only the run that leads to ``story``, so a broadcast itself has no tree.
    """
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


def _of_story(story: Story) -> Relative:
    of_digests = {each.channel for digest in story.digests for each in digest.passed}
    skipped = (
        Relative(
            id=None,
            kind=Kind.MESSAGE,
            details=Details(channel=each.channel),
            state=State.SKIPPED,
            remark=each.why,
        )
        for each in story.passed
        if each.channel not in of_digests
    )
    return Relative(
        id=story.id,
        kind=story.kind,
        details=story.details,
        state=story.state,
        result=story.result,
        remark=_remark(story),
        person=story.person_key,
        id_is_taken=story.id_is_taken,
        children=_worst_first([*map(_of_story, (*story.messages, *story.digests)), *skipped]),
    )


def _remark(story: Story) -> str:
    if story.lacks_item:
        return "it went on without this item"
    if not story.state:
        return "it has no record"
    return story.remark


def _with_items(node: Relative, digest: Story) -> Relative:
    items = [
        Relative(id=each.id, kind=Kind.RUN, details=Details(), state=None, remark=each.text)
        for each in digest.run
        if each.kind == ITEM
    ]
    children = *node.children, *items[-_MAX_ITEMS:]
    return replace(node, children=children, has_more=len(items) > _MAX_ITEMS)


def _worst_first(nodes: Iterable[Relative]) -> tuple[Relative, ...]:
    def rank(node: Relative) -> list[bool]:
        states = {each.state for each in node.walk()}
        return [states.isdisjoint(each) for each in (FAILED_STATES, _UNSENT, PENDING_STATES)]

    return tuple(sorted(nodes, key=rank))
