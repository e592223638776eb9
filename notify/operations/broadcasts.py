"""The status of a broadcast, for the API, the command line and the console.

Functions raise ``NotFound`` for an id that is no broadcast's, and ``Unavailable``.
"""

from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from notify.archive.records.counting import count_labelled
from notify.core.broadcasts import FanOutProgress
from notify.core.kinds import Kind
from notify.core.labels import (
    BROADCAST_LABEL,
    InternalLabels,
)
from notify.core.record import State
from notify.core.runs import PERSON, HistoryKind
from notify.errors import NotFound
from notify.ledger.cancellations import ID
from notify.operations.lookup.status import look_up
from notify.operations.lookup.story import Story
from notify.schedules.store import Schedules
from notify.stores import Stores


@dataclass(frozen=True, kw_only=True, slots=True)
class BroadcastStatus:
    """``state`` is ``sending`` until all its runs are published, and ``routed`` from then on.

    ``audience`` is an upper bound, which is known once a worker has begun. ``runs`` are counted by
    state, and ``messages`` by channel and state; both only once they have a record.
    """

    id: str
    state: State
    explanation: str
    template: str | None
    tenant: str | None
    send_at: datetime | None
    audience: int | None
    published: int
    excluded: int
    runs: dict[str, int]
    messages: dict[str, dict[str, int]]


def is_broadcast(story: Story) -> bool:
    return story.kind in (Kind.BROADCAST, Kind.EVENT)


def broadcast_status(id: str, stores: Stores, schedules: Schedules) -> BroadcastStatus:
    return describe_broadcast(look_up(id, stores, schedules), stores)


def describe_broadcast(story: Story, stores: Stores) -> BroadcastStatus:
    """Like ``broadcast_status``, for what was looked up already."""
    id, state, explanation = story.id, story.state, story.headline
    progress = stores.fan_outs.get(id)
    if state is None or not (progress or is_broadcast(story)):
        raise NotFound(f"there is no broadcast {id}")
    progress = progress or _recorded_progress(story)
    if state is State.ROUTED and stores.ledger.cancellation(f"{ID} {id}"):
        state, explanation = State.CANCELLED, "cancelled after all its runs were published"
    elif state is State.WAITING:
        state, explanation = State.SENDING, "sending: its runs are being published"
    messages = count_labelled(stores.database, BROADCAST_LABEL, id)
    runs = messages.pop(PERSON, {})
    # It has the label too. An event is counted among its webhooks.
    own = messages.get(story.details.channel or "", runs)
    if story.records and (recorded := story.records[-1].state) in own:
        own[recorded] -= 1
    messages = {k: kept for k, v in messages.items() if (kept := {s: n for s, n in v.items() if n})}
    return BroadcastStatus(
        id=id,
        state=state,
        explanation=explanation,
        template=story.details.template,
        tenant=InternalLabels(story.details.labels).tenant,
        send_at=story.scheduled["at"] if story.scheduled else None,
        audience=progress.audience if progress else None,
        published=progress.published if progress else 0,
        excluded=progress.excluded if progress else 0,
        runs={name: count for name, count in runs.items() if count},
        messages=messages,
    )


def _recorded_progress(story: Story) -> FanOutProgress | None:
    """What the broadcast's last event says, which outlasts Redis's copy."""
    for entry in reversed(story.history):
        if entry.get("reason") == HistoryKind.BROADCAST:
            with suppress(ValueError):
                published, excluded, audience = map(int, str(entry.get("code")).split(","))
                return FanOutProgress(published=published, excluded=excluded, audience=audience)
    return None
