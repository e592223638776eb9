"""``/v1/schedules``: an application's recurring schedules.

The docstrings of the routes are those of the OpenAPI document.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain, islice
from typing import Annotated, Any, Final

from fastapi import APIRouter, Path, Query

from notify.config.api_keys import ApiKey
from notify.config.cron import first_instant
from notify.core.time.clock import site_now
from notify.core.workflows.broadcasts import read_topic
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification, InvalidSchedule, NotFound
from notify.formats.recipients import mask
from notify.intake import SendRequest
from notify.intake.broadcasts import addressed_to
from notify.intake.keyed_requests import refusals
from notify.schedules import applications
from notify.schedules.failed.failures import without_directories
from notify.schedules.names import own_name, stored_name
from notify.schedules.notices import BegunNotice, begun_notices, with_suppressions
from notify.schedules.planning import next_due_times
from notify.schedules.schedule import Schedule, notification
from notify.schedules.storage.entry import Entry, Position, new_entry
from notify.schedules.timing_limits import check_timing
from notify.web.api.accepting import request_fields
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, key_with
from notify.web.api.problems import ProblemError, documented
from notify.web.api.rates import RateDep
from notify.web.api.schedule_models import (
    EarlyOccurrence,
    NewSchedule,
    PastOccurrence,
    ScheduleName,
    SchedulePage,
    ScheduleQuery,
    ScheduleTiming,
    StoredSchedule,
)
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/v1/schedules", tags=["schedules"], route_class=KeyedRoute)

_Key = Annotated[ApiKey, key_with("schedules")]
_Name = Annotated[ScheduleName, Path(description="Each application has its own names.")]
_PROBLEMS: Final = documented(["ledger-unavailable"])
_LOOKUP_PROBLEMS: Final = documented(["not-found", "ledger-unavailable"])
_TIMING: Final = {*ScheduleTiming.model_fields}
_SHOWN: Final = _TIMING | {"channel", "topic", "tenant", "template", "labels"}
_NEXT: Final = 5


@router.get("", response_description="One page.", responses=_PROBLEMS)
def list_schedules(
    query: Annotated[ScheduleQuery, Query()], key: _Key, services: ServicesDep
) -> SchedulePage:
    """Lists the application's recurring schedules."""
    if key.isolated:
        return SchedulePage(schedules=[], next=None)
    entries, following = applications.list_current(services.schedules, key.name, **dict(query))
    return SchedulePage(schedules=_responses(entries, services), next=following)


@router.put(
    "/{name}",
    response_description="The schedule is stored.",
    responses=documented([*BODY_PROBLEMS, "too-fast", "misconfigured", "ledger-unavailable"]),
)
def put_schedule(
    name: _Name,
    new: NewSchedule,
    key: _Key,
    services: ServicesDep,
    rate: RateDep,
) -> StoredSchedule:
    """Stores a schedule, or replaces it. A paused one stays paused.

    The key's limits on channels, priorities, templates and senders apply. Repeating the request
    changes nothing. A change counts as one notification towards the key's rate.
    """
    values = new.model_dump(include={*_TIMING, "topic"}, exclude_none=True)
    is_trial = key.test or key.isolated
    entry = None if is_trial else services.schedules.read([stored_name(key.name, name)])[0]
    old = entry.schedule if entry else None
    try:
        check_timing(values, old)
    except InvalidSchedule as error:
        raise error.for_request() from None
    # A repeat takes no token, so it must pass even if none is left.
    if key.rate and not is_trial and not (old and applications.has_times(old, values)):
        rate.check(key)
    may_end = bool(entry and entry.has_waiting(site_now()))
    schedule = applications.read_requested(
        services.schedules, key, name, _request(new), values, may_end=may_end
    )
    if is_trial:
        if schedule.follows_one_person:
            schedule = schedule.evolve(person_zone=schedule.to.get("zone") or "UTC")
        return _as_json(new_entry(schedule, Position(watermark=site_now())), [])
    _check_sendable(schedule, key, services)
    with _not_found_as_problem(key):
        stored = applications.store(services.schedules, schedule, lambda: rate.take(key))
        return _response(stored, services)


@router.get("/{name}", response_description="The schedule.", responses=_LOOKUP_PROBLEMS)
def get_schedule(name: _Name, key: _Key, services: ServicesDep) -> StoredSchedule:
    """Returns a schedule with its next and its last occurrences."""
    with _not_found_as_problem(key):
        stored = services.schedules.get(stored_name(key.name, name))
        if not (remaining := applications.as_stopped(services.schedules, [stored])):
            raise NotFound(name)
        return _response(remaining[0], services)


@router.delete(
    "/{name}",
    status_code=204,
    response_description="The schedule is deleted, or was not stored.",
    responses=_PROBLEMS,
)
def delete_schedule(name: _Name, key: _Key, services: ServicesDep) -> None:
    """Deletes a schedule. An occurrence whose time has come may still be sent."""
    if not (key.test or key.isolated):
        with suppress(NotFound):
            services.schedules.remove(stored_name(key.name, name))


@router.post("/{name}/pause", response_description="It is paused.", responses=_LOOKUP_PROBLEMS)
def pause_schedule(name: _Name, key: _Key, services: ServicesDep) -> StoredSchedule:
    """Stops a schedule until it is resumed, and cancels its occurrences that still wait."""
    stored = stored_name(key.name, name)
    with _not_found_as_problem(key):
        if not key.test:
            services.schedules.pause(stored)
        return _response(services.schedules.get(stored), services)


@router.post(
    "/{name}/resume",
    response_description="It is active.",
    responses=documented(["not-found", "misconfigured", "ledger-unavailable"]),
)
def resume_schedule(name: _Name, key: _Key, services: ServicesDep) -> StoredSchedule:
    """Reactivates a schedule that this key could have stored. Missed occurrences are not sent."""
    schedules, stored = services.schedules, stored_name(key.name, name)
    with _not_found_as_problem(key):
        if not key.test:
            schedules.enforce_stops([schedules.get(stored)])
        entry = schedules.get(stored)
        if entry.schedule:
            applications.authorize_stored(schedules, key, entry.schedule)
            _check_sendable(entry.schedule, key, services)
        # Resuming an active one would drop an occurrence that is due.
        if entry.state != "active" and not key.test:
            schedules.resume(stored)
        return _response(schedules.get(stored), services)


@contextmanager
def _not_found_as_problem(key: ApiKey) -> Iterator[None]:
    if key.isolated:
        raise ProblemError("not-found", "A test key stores nothing and sees no live schedules")
    try:
        yield
    except NotFound:
        raise ProblemError("not-found", "There is no schedule with this name") from None


def _request(new: NewSchedule) -> SendRequest:
    """The request that each occurrence makes."""
    if (new.cron, new.every, new.every_days).count(None) != 2:
        raise InvalidNotification("cron", "give exactly one of cron, every and every_days")
    if (new.recipient is None) == (new.topic is None):
        raise InvalidNotification("recipient", "give exactly one of recipient and topic")
    fields = {name: value for name, value in request_fields(new).items() if name not in _TIMING}
    if new.topic is not None:
        if new.channel not in (None, PERSON):
            raise InvalidNotification("topic", "needs the channel person")
        fields |= addressed_to([read_topic(fields.pop("topic"))])
    elif new.channel is None:
        raise InvalidNotification("channel", "is required")
    return SendRequest(**fields)


def _check_sendable(schedule: Schedule, key: ApiKey, services: Services) -> None:
    built = notification(schedule, site_now(), services.templates)
    for _, error in refusals(services, key, [built]):
        raise error


def _response(entry: Entry, services: Services) -> StoredSchedule:
    return _responses([entry], services)[0]


def _responses(entries: Sequence[Entry], services: Services) -> list[StoredSchedule]:
    begun = begun_notices(services.schedules, entries)
    entries = with_suppressions(services.schedules, services.stores.suppressions, entries)
    return [_as_json(each, begun[each.name]) for each in entries]


def _as_json(entry: Entry, begun: Sequence[BegunNotice]) -> StoredSchedule:
    fields: dict[str, Any] = {}
    following: list[str] = []
    if schedule := entry.schedule:
        fields = schedule.model_dump(mode="json", include=_SHOWN, exclude_defaults=True)
        fields |= schedule.days() | {"priority": schedule.priority}
        fields["recipient"] = schedule.recipient and mask(schedule.recipient)
        if entry.state == "active":
            early = (first_instant(e.local_time, schedule.tz) for e in begun if not e.is_cancelled)
            ahead = (each for each in early if schedule.spans_zones or each > site_now())
            times = islice(chain(ahead, next_due_times(schedule, entry.position)), _NEXT)
            following = [schedule.local(each).isoformat(timespec="seconds") for each in times]
    return StoredSchedule(
        name=own_name(entry.name),
        state=entry.state,
        error=without_directories(entry.error) or None,
        next_occurrences=following,
        begun_occurrences=[
            EarlyOccurrence(
                id=each.id,
                local_time=each.local_time.isoformat(),
                cancelled=each.is_cancelled,
                explanation=each.explain(f"call DELETE /v1/notifications/{each.id}"),
            )
            for each in begun
        ],
        last_occurrences=[
            PastOccurrence(
                planned_at=each.planned,
                id=each.id or None,
                error=without_directories(each.error) or None,
            )
            for each in entry.position.history
        ],
        **fields,
    )
