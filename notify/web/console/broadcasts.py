"""Broadcasts: their list, how many people each has reached, and whom it missed and why."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from fastapi import APIRouter, Query, Request, Response

from notify.core.directory.person import person_key
from notify.core.family import message_ids
from notify.core.kinds import Kind
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.placeholders import AUDIENCE_RECIPIENT
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.history import Cause
from notify.lookup.advice import undelivered_remedy
from notify.lookup.broadcast_counts import count_not_started, current_results
from notify.lookup.cancelled_rows import with_cancellations
from notify.lookup.descendants import recorded_progress
from notify.lookup.run_outcome import was_stopped
from notify.lookup.status import look_up
from notify.lookup.story import Story
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, RecordFilter
from notify.stores.archive.records.broadcast_results import count_causes, runs_with_result
from notify.stores.cancellations import not_cancelled
from notify.web.console.access import Viewer
from notify.web.console.names import KnownNames, read_names
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.services import ServicesDep

router = APIRouter()

_BROADCASTS_ON_A_PAGE: Final = 20
_PEOPLE_IN_A_GROUP: Final = 10
_EXPLAINED_RUNS: Final = 100
_LISTED_RECEIPTS: Final = 3
_UNFINISHED: Final = frozenset({State.SENDING, *PENDING_STATES})


@dataclass(frozen=True, kw_only=True, slots=True)
class CauseGroup:
    """The number of people with one result and cause, and the first of their runs."""

    cause: str
    count: int
    runs: list[NotificationRecord]
    receipts: Sequence[tuple[tuple[str, str], int]] = ()
    """For undelivered messages: the commonest reasons and codes among the first, with counts."""


@router.get("/broadcasts")
def list_broadcasts(
    request: Request, services: ServicesDep, user: Viewer, after: str | None = None
) -> Response:
    stores, key = services.stores, person_key(AUDIENCE_RECIPIENT)
    page = stores.records.find(
        RecordFilter(recipient_key=key, limit=_BROADCASTS_ON_A_PAGE, cursor=after)
    )
    rows, uncovered = [], {each.id for each in not_cancelled(page.records, stores)}
    for each in with_cancellations(page.records, services.schedules):
        if each.kind is Kind.BROADCAST:
            story = None if each.id in uncovered else look_up(each.id, stores, services.schedules)
            state = State.CANCELLED if story and was_stopped(story) else each.state
            cancelled_at = story.cancelled_at if story else None
            results = current_results(each.id, cancelled_at, stores, services.schedules)
            progress = stores.fan_outs.get(each.id) or recorded_progress(each.attempts)
            not_started = count_not_started(each.state, progress) or 0
            people = _people(results, progress, not_started)
            rows.append((replace(each, state=state), results, people, not_started))
    names = read_names(stores, (), (each.labels for each in page.records))
    return render(request, "broadcasts.html", rows=rows, next=page.next, names=names)


@router.get("/notifications/{id}/missed")
def list_people(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    id: str,
    result: Result = Result.MISSED,
    cause: str | None = None,
    after: Annotated[int, Query(ge=0, lt=2**63)] = 0,
) -> Response:
    stores = services.stores
    runs, next = runs_with_result(
        stores.database, id, result, cause=cause, after=after, limit=PAGE_SIZE
    )
    names = _names(stores, runs, [])
    return render(request, "missed.html", id=id, result=result, runs=runs, next=next, names=names)


def reach_values(broadcast: Story, stores: Stores) -> dict[str, Any]:
    """The values that a broadcast's page needs beside those of any notification."""
    found = broadcast.descendants
    groups = {
        result: _groups(stores, broadcast.id, result)
        for result in (Result.MISSED, Result.UNKNOWN, Result.NOT_WANTED)
        if found.results.get(result)
    }
    runs = [run for own in groups.values() for group in own for run in group.runs]
    return {
        "groups": groups,
        "explained_runs": _EXPLAINED_RUNS,
        "undelivered_remedy": undelivered_remedy,
        "people": _people(found.results, found.progress, found.not_started or 0),
        "is_unfinished": not _UNFINISHED.isdisjoint((broadcast.state, *found.by_state))
        or bool(found.results.get(Result.PENDING)),
        "names": _names(stores, runs, [broadcast.details.labels]),
    }


def _names(
    stores: Stores, runs: Sequence[NotificationRecord], labels: Sequence[Mapping[str, str] | None]
) -> KnownNames:
    """The id of somebody who is not stored is only in their run's dead letter."""
    names = read_names(stores, [each.recipient_key for each in runs], labels)
    people = dict(names.people)
    for run in runs:
        if (person := people.get(run.recipient_key)) and not person.id:
            for row in stores.dead_letters.find(DeadLetterFilter(id=run.id, limit=1)):
                people[run.recipient_key] = replace(person, id=row.letter.recipient)
    return replace(names, people=people)


def _groups(stores: Stores, id: str, result: Result) -> list[CauseGroup]:
    archive, groups = stores.database, []
    for cause, count in count_causes(archive, id, result).most_common():
        limit = _EXPLAINED_RUNS if cause == Cause.UNDELIVERED else _PEOPLE_IN_A_GROUP
        runs, _ = runs_with_result(archive, id, result, cause=cause, limit=limit)
        receipts = _receipts(runs, stores) if cause == Cause.UNDELIVERED else ()
        first = runs[:_PEOPLE_IN_A_GROUP]
        groups.append(CauseGroup(cause=cause, count=count, runs=first, receipts=receipts))
    return groups


def _receipts(
    runs: Sequence[NotificationRecord], stores: Stores
) -> list[tuple[tuple[str, str], int]]:
    found = stores.records.get_many({id for run in runs for id in message_ids(run.attempts)})
    latest = (each[-1] for each in found.values() if each)
    counts = Counter((e.reason or "", e.code or "") for e in latest if e.state is State.UNDELIVERED)
    return counts.most_common(_LISTED_RECEIPTS)


def _people(results: Mapping[Any, int], progress: FanOutProgress | None, not_started: int) -> int:
    """The size of the audience, including the people whose runs are not published or recorded."""
    return max(sum(results.values()), progress.published if progress else 0) + not_started
