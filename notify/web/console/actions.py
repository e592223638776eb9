"""The audit log: who changed or revealed what."""

from datetime import date, datetime, time
from typing import Annotated

from fastapi import APIRouter, Request, Response
from pydantic import BeforeValidator

from notify.core.time.times import micros
from notify.stores.archive.actions import list_actions
from notify.web.console.access import Viewer
from notify.web.console.pages import PAGE_SIZE, Microseconds, redirect_to_filters, render
from notify.web.console.times import ZONE
from notify.web.services import ServicesDep

router = APIRouter()


@router.post("/actions")
async def apply_filters(request: Request, user: Viewer) -> Response:
    return await redirect_to_filters(request)


@router.get("/actions")
def actions(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    actor: str = "",
    action: str = "",
    subject: str = "",
    until: Annotated[date | None, BeforeValidator(lambda text: text or None)] = None,
    before: Microseconds | None = None,
) -> Response:
    if until and before is None:
        before = micros(datetime.combine(until, time.max, ZONE.get()))
    wanted = {"actor": actor.strip(), "action": action.strip(), "subject": subject.strip()}
    entries, next = list_actions(services.stores.database, limit=PAGE_SIZE, before=before, **wanted)
    return render(request, "actions.html", entries=entries, next=next, wanted=wanted, until=until)
