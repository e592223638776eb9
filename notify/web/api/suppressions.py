"""``POST /v1/suppressions``: an application passes on that somebody has opted out."""

from fastapi import APIRouter, Response

from notify.intake.permissions import checked_recipient, require_listed
from notify.recipients import mask
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SuppressKey
from notify.web.api.models import NewSuppression, SuppressedRecipient
from notify.web.api.problems import documented
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1/suppressions", tags=["suppressions"], route_class=KeyedRoute)


@router.post(
    "",
    status_code=201,
    response_description="The recipient is suppressed from now on.",
    responses={
        200: {"model": SuppressedRecipient, "description": "The recipient was suppressed before."},
        **documented([*BODY_PROBLEMS, "ledger-unavailable"]),
    },
)
def add_suppression(
    request: NewSuppression, key: SuppressKey, services: ServicesDep, response: Response
) -> SuppressedRecipient:
    """Stops all applications from sending to a recipient on a channel. Only operators undo it."""
    require_listed("channel", request.channel, key.channels)
    recipient = checked_recipient(request.channel, request.recipient, services.settings)
    if not key.test:
        added = services.stores.suppressions.add(
            request.channel, recipient, reason=request.reason, source="api", by=key.name
        )
        response.status_code = 201 if added else 200
    return SuppressedRecipient(channel=request.channel, recipient=mask(recipient))
