"""Schedules: when they fire and have fired; pausing, resuming and cancelling them."""

from typing import Annotated, Final, Literal

from fastapi import APIRouter, Query, Request, Response

from notify.core.kinds import Kind
from notify.core.lifecycle.kept_content import KeptContent
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.errors import NotFound
from notify.lookup.secrecy import is_secret
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.schedules.notices import begun_notices, with_suppressions
from notify.schedules.planning import preview_from
from notify.schedules.schedule import Schedule
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.waiting import waiting_occurrences
from notify.stores.ledger.cancellations import ID, SCHEDULE
from notify.web.console.access import Operator, Support, User, Viewer
from notify.web.console.content import revealed
from notify.web.console.names import read_names
from notify.web.console.pages import PAGE_SIZE, record_action, record_reveal, redirect, render, url
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/schedules")

_NEXT_INSTANTS: Final = 5
_STOPPED: Final = (
    "What was waiting is cancelled, unless a provider is sending it right now."
    " Missed runs will be skipped."
)
_HELD: Final = "Paused. If you resume it after its time, it is sent then, unless it has expired."


@router.get("")
def list_schedules(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    state: Literal["active", "paused", "quarantined", "ended", "cancelled"] = "active",
    start: Annotated[int, Query(ge=0, lt=2**32)] = 0,
    name: str = "",
) -> Response:
    if name.strip():
        return redirect(url("/schedules", services.schedules.get(name.strip()).name))
    entries, counts = services.schedules.page(state, start, PAGE_SIZE)
    following = start + PAGE_SIZE if start + PAGE_SIZE < counts[state] else None
    runs = (each.schedule for each in entries if each.schedule and each.schedule.channel == PERSON)
    people = {each.name: recipient_key(each) for each in runs}
    return render(
        request,
        "schedules.html",
        entries=with_suppressions(services.schedules, services.stores.suppressions, entries),
        people=people,
        names=read_names(services.stores, people.values(), ()),
        counts=counts,
        state=state,
        next=following,
    )


@router.get("/{name}")
def show_schedule(request: Request, services: ServicesDep, user: Viewer, name: str) -> Response:
    schedules, instants = services.schedules, []
    (entry,) = with_suppressions(schedules, services.stores.suppressions, [schedules.get(name)])
    if entry.schedule and entry.state == "active":
        instants = preview_from(entry.schedule, entry.position, _NEXT_INSTANTS)
    cancellation = services.stores.ledger.cancellation(f"{ID} {name}")
    is_run = entry.schedule and entry.schedule.channel == PERSON and not entry.schedule.topic
    person = recipient_key(entry.schedule) if entry.schedule and is_run else None
    return render(
        request,
        "schedule.html",
        person=person,
        names=read_names(services.stores, [person], ()),
        waiting=waiting_occurrences(entry, services.stores.ledger, services.settings),
        has_expired=_has_expired(entry.schedule),
        entry=entry,
        instants=instants,
        begun=begun_notices(schedules, [entry])[name],
        cancellation=cancellation,
    )


@router.post("/{name}/reveal")
def reveal(request: Request, services: ServicesDep, user: Support, name: str) -> Response:
    if (schedule := services.schedules.get(name).schedule) is None:
        raise NotFound("this schedule has no content that can be read")
    record_reveal(request, f"schedule show {name}")
    recipient = None if schedule.broadcast else schedule.recipient
    content = KeptContent(schedule.to_dict() | {"recipient": recipient or schedule.audience})
    command = f"notify schedule show {name} --reveal"
    secret = is_secret(schedule.to_dict(), services.settings)
    return revealed(
        request, name, Kind.PLAIN, content, command, schedule=schedule, is_secret=secret
    )


@router.post("/{name}/pause")
def pause(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    schedule = (entry := services.schedules.get(name)).schedule
    record_action(request, "schedule pause", name)
    if schedule and schedule.for_many and schedule.origin != "once":  # It may have a batch.
        _cancel(services, SCHEDULE, name, user)
    else:
        services.schedules.pause(name)
    is_held = schedule and schedule.at and not entry.is_spent
    return redirect(url("/schedules", name), _HELD if is_held else f"Paused. {_STOPPED}")


@router.post("/{name}/resume")
def resume(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    # Resuming an active one, from a page that is out of date, would drop what is due.
    if services.schedules.get(name).state != "active":
        record_action(request, "schedule resume", name)
        services.schedules.resume(name)
    return redirect(url("/schedules", name), "Resumed.")


@router.get("/{name}/cancel")
def ask_to_cancel(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    return render(request, "schedule_cancel.html", entry=services.schedules.get(name))


@router.post("/{name}/cancel")
def cancel_schedule(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    schedule = services.schedules.get(name).schedule
    kind = ID if schedule and schedule.origin == "once" else SCHEDULE
    record_action(request, "cancel", name, "a schedule")
    _cancel(services, kind, name, user)
    if kind == ID:
        return redirect(url("/notifications", name), "Cancelled. Its content was deleted.")
    return redirect(url("/schedules", name), f"Paused until somebody resumes it. {_STOPPED}")


def _cancel(services: Services, kind: str, name: str, user: User) -> None:
    wanted = CancelRequest(kind=kind, value=name, by=user.name)
    cancel(services.stores, services.schedules, wanted, dry_run=False, search=False)


def _has_expired(schedule: Schedule | None) -> bool:
    expires_at = schedule.expires_at(schedule.at) if schedule and schedule.at else None
    return expires_at is not None and expires_at <= site_now()
