"""``/p/TOKEN/acknowledge``: shows a button, which acknowledges a sequence.

``GET`` changes nothing, because mail scanners follow links. The page shows nothing of the sequence
or its people, because messages are forwarded.
"""

import logging
from contextlib import suppress
from functools import partial
from typing import Final

from fastapi import APIRouter, Depends, Request, Response

from notify.config.links import LINKS_PATH, StepLink
from notify.core.workflows.sequences import AcknowledgedBy, SequencePlan
from notify.errors import LedgerUnavailable, SequenceCancelled, Unavailable
from notify.operations.sequences.ending import acknowledge, is_cancelled
from notify.runtime.telemetry.logs import recurring
from notify.stores import Stores
from notify.stores.erasure_check import require_all_erasures
from notify.web.preferences.rendering import render_page
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)
router = APIRouter(prefix=LINKS_PATH, include_in_schema=False, max_body_size=4096)

_render: Final = partial(render_page, "acknowledge.html")


async def _read_body(request: Request) -> None:
    """Refuses a body that is too large before the page acts on the request."""
    await request.body()


@router.api_route(
    "/{token}/acknowledge", methods=["GET", "HEAD", "POST"], dependencies=[Depends(_read_body)]
)
def acknowledgement_page(token: str, request: Request, services: ServicesDep) -> Response:
    """Every link that is forged, expired or erased gets the same response."""
    link = services.settings.links.read_step(token)
    try:
        response = _respond(request, services, link) if link else None
    except Unavailable as error:
        log.warning("acknowledgement page not served", extra=recurring(problem=str(error)))
        response = _render(request, services, 503, problem="acknowledge_unavailable")
        response.headers["Retry-After"] = "60"
    return response or _render(request, services, 404, problem="invalid")


def _respond(request: Request, services: Services, link: StepLink) -> Response | None:
    """Returns None if the link is no longer valid. Raises ``Unavailable``."""
    stores, schedules = services.stores, services.schedules
    plan = _read_plan(link, stores)
    if plan is None or (step := link.step_in(plan)) is None:
        return None
    people = stores.people.get_many({plan.person, step.person or plan.person})
    if any(each.erased_since(plan.started_at) for each in people.values()):
        return None
    reader = people[step.person] if step.person else None
    tenant = stores.tenants.get(plan.tenant) if plan.tenant else None
    notice = "acknowledged_before" if plan.acknowledged else None
    is_pressed = request.method == "POST"
    if is_pressed:
        with suppress(SequenceCancelled):
            acknowledge(plan, stores, schedules, how=AcknowledgedBy.LINK, step=step.name)
            # The second tap of a double tap gets the thanks too.
            first = plan.acknowledged
            if not first or (first.how, first.step) == (AcknowledgedBy.LINK, step.name):
                notice = "acknowledged"
        plan = stores.sequences.get_by_key(link.sequence_key) or plan
    if is_cancelled(plan, stores, schedules):
        status = 409 if is_pressed else 200
        return _render(request, services, status, reader, tenant, problem="acknowledge_cancelled")
    return _render(request, services, 200, reader, tenant, notice=notice)


def _read_plan(link: StepLink, stores: Stores) -> SequencePlan | None:
    """Raises ``Unavailable`` while Redis may lack the plan, or its cancellation."""
    if stores.ledger.restore.state().waiting:
        raise LedgerUnavailable("Redis has lost data, and is not restored yet")
    if plan := stores.sequences.get_by_key(link.sequence_key):
        return plan
    require_all_erasures(stores)  # Only the archive shows a loss that nobody has noticed yet.
    return stores.sequences.get_by_key(link.sequence_key)
