"""The status of a broadcast or an event, for the API, the command line and the console.

Functions raise ``NotFound`` for any other id, and ``Unavailable``.
"""

from dataclasses import dataclass
from datetime import UTC, datetime

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import Result, State
from notify.core.storage.pages import Page
from notify.errors import NotFound
from notify.lookup.advice import needs_attention
from notify.lookup.causes import cause_text
from notify.lookup.run_outcome import fan_out_remarks, was_stopped
from notify.lookup.status import look_up
from notify.lookup.story import Descendant, Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.records.broadcast_results import runs_with_result


@dataclass(frozen=True, kw_only=True, slots=True)
class BroadcastStatus:
    """The progress and results of a broadcast or an event.

    ``state`` is ``sending`` until all its runs are published, and ``routed`` from then on.

    ``audience`` is an upper bound, which is known once a worker has begun. ``Descendants``
    explains the counts.
    """

    id: str
    kind: Kind
    parent: str | None
    state: State
    explanation: str
    template: str | None
    tenant: str | None
    send_at: datetime | None
    audience: int | None
    published: int
    excluded: int
    not_started: int | None
    results: dict[str, int]
    runs: dict[str, int]
    digests: dict[str, int]
    messages: dict[str, dict[str, int]]
    descendants: dict[str, int]
    attention: tuple[Descendant, ...]
    needs_attention: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class MissedPerson:
    """A broadcast's run that did not reach its person.

    ``person`` is the person's id, or None if the directory lacks it.
    """

    id: str
    person: str | None
    result_cause: str | None
    explanation: str


def fans_out(story: Story) -> bool:
    return story.kind in (Kind.BROADCAST, Kind.EVENT)


def broadcast_status(id: str, stores: Stores, schedules: Schedules) -> BroadcastStatus:
    return describe_fan_out(look_up(id, stores, schedules))


def describe_fan_out(story: Story) -> BroadcastStatus:
    """Like ``broadcast_status``, for what was looked up already."""
    state, explanation, found = story.state, story.headline, story.descendants
    if state is None or not fans_out(story):
        raise NotFound(f"there is no broadcast {story.id}")
    if was_stopped(story):
        state, explanation = State.CANCELLED, "; ".join(fan_out_remarks(story))
    elif state is State.WAITING:
        children = "deliveries" if story.kind is Kind.EVENT else "runs"
        parts = f"sending: its {children} are being published", *fan_out_remarks(story)
        state, explanation = State.SENDING, "; ".join(parts)
    elif story.schedule_problem:
        explanation = f"{explanation}: {story.schedule_problem}"
    progress = found.progress
    return BroadcastStatus(
        id=story.id,
        kind=story.kind,
        parent=story.parent,
        state=state,
        explanation=explanation,
        template=story.details.template,
        tenant=InternalLabels(story.details.labels).tenant,
        send_at=story.scheduled["at"] if story.scheduled else None,
        audience=progress.audience if progress else None,
        published=progress.published if progress else len(story.messages),
        excluded=progress.excluded if progress else 0,
        not_started=found.not_started,
        results=found.results,
        runs=found.runs,
        digests=found.digests,
        messages=found.messages,
        descendants=found.by_state,
        attention=found.attention,
        needs_attention=needs_attention(story, datetime.now(UTC)),
    )


def missed_runs(
    id: str, stores: Stores, schedules: Schedules, *, after: int, limit: int
) -> Page[MissedPerson, int]:
    """Returns a page of a broadcast's runs with the result ``missed``, and the next ``after``."""
    records, following = runs_with_result(
        stores.database, id, Result.MISSED, after=after, limit=limit
    )
    if not records:
        broadcast_status(id, stores, schedules)  # raises for an unknown id
    people = stores.people.get_many(each.recipient_key for each in records)
    runs = [
        MissedPerson(
            id=each.id,
            person=people[each.recipient_key].id,
            result_cause=each.result_cause,
            explanation=cause_text(each.result_cause),
        )
        for each in records
    ]
    return Page(runs, following)
