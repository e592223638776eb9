"""``POST /v1/tenants/ID/events``. The docstring of the handler is that of the OpenAPI document."""

from functools import partial
from typing import Annotated

from fastapi import APIRouter, Path, Request, Response

from notify.core.directory.tenant import read_tenant_id
from notify.intake import SendRequest
from notify.intake.events import as_event
from notify.intake.keyed_requests import submit_request
from notify.web.api.access import DirectRoute
from notify.web.api.endpoint_models import NewEvent
from notify.web.api.models import AcceptedNotification
from notify.web.api.problems import documented
from notify.web.api.sending import SEND_PARAMETERS, SEND_PROBLEMS, accept_with_others, given_id

router = APIRouter(
    prefix="/v1/tenants/{id}",
    tags=["endpoints"],
    route_class=DirectRoute,
    generate_unique_id_function=lambda route: route.name,
)


@router.post(
    "/events",
    status_code=202,
    response_model=AcceptedNotification,
    response_description="Accepted. `Location` is where to look it up.",
    openapi_extra={"parameters": SEND_PARAMETERS, "security": [{"ApiKey": ["endpoints"]}]},
    responses={
        200: {"model": AcceptedNotification, "description": "It was accepted before."},
        **documented([*SEND_PROBLEMS, "id-reused"]),
    },
)
async def send_event(
    new: NewEvent, request: Request, id: Annotated[str, Path(description="The tenant's id.")]
) -> Response:
    """Sends an event once to each of the tenant's enabled endpoints that wants its type.

    Give an id, and retry the request after a timeout or a retryable problem.
    """
    own = {"id": given_id(new.id, request), "priority": new.priority, "labels": new.labels}
    given = {name: value for name, value in own.items() if value is not None}
    wanted = SendRequest(**as_event(read_tenant_id(id, "id"), new.type, new.data) | given)
    build = partial(submit_request, request.app.state.services, request.auth, wanted)
    return await accept_with_others(request, build)
