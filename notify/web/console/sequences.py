"""The screen Sequence: its timeline, and acknowledging or cancelling it."""

from typing import Literal

from fastapi import APIRouter, Request, Response

from notify.core.workflows.sequences import AcknowledgedBy
from notify.lookup.sequence_status import find_plan
from notify.lookup.sequence_timeline import timeline_of
from notify.operations.sequences import ending
from notify.web.console.access import Support, Viewer
from notify.web.console.names import read_names
from notify.web.console.pages import record_action, redirect, render, url
from notify.web.services import ServicesDep

router = APIRouter(prefix="/sequences/{id}")


@router.get("")
def sequence(request: Request, services: ServicesDep, user: Viewer, id: str) -> Response:
    stores = services.stores
    plan = find_plan(id, stores)
    names = read_names(stores, [plan.person, *(each.person for each in plan.steps)], [])
    timeline = timeline_of(plan, stores, services.schedules)
    return render(request, "sequence.html", timeline=timeline, names=names)


@router.get("/end")
def ask_to_end(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    action: Literal["acknowledge", "cancel"],
) -> Response:
    timeline = timeline_of(find_plan(id, services.stores), services.stores, services.schedules)
    return render(request, "sequence_end.html", status_of=timeline.status, action=action)


@router.post("/acknowledge")
def acknowledge(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    plan, how = find_plan(id, services.stores), AcknowledgedBy.CONSOLE
    record_action(request, "sequence acknowledge", id)
    ending.acknowledge(plan, services.stores, services.schedules, how=how, by=user.name)
    return redirect(url("/sequences", id), "The sequence is acknowledged.")


@router.post("/cancel")
def cancel(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    plan = find_plan(id, services.stores)
    record_action(request, "sequence cancel", id)
    ending.cancel_sequence(plan, services.stores, services.schedules, by=user.name)
    return redirect(url("/sequences", id), "Cancelled. No further step will be sent.")
