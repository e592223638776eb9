"""``POST /v1/emails``: a finished email, for each of its recipients."""

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool

from notify.core.notification import new_id
from notify.errors import InvalidNotification, NotifyError
from notify.intake.finished import FinishedEmail
from notify.intake.permissions import full_id
from notify.web.api.access import DirectRoute
from notify.web.api.email_models import AcceptedEmail, NewEmail
from notify.web.api.prefix import path_prefix
from notify.web.api.problems import documented
from notify.web.api.rates import report_rate
from notify.web.api.sending import SEND_PARAMETERS, SEND_PROBLEMS, given_id
from notify.web.api.tracing import accepting
from notify.web.finished import accept_email

router = APIRouter(prefix="/v1/emails", tags=["notifications"], route_class=DirectRoute)


@router.post(
    "",
    status_code=202,
    response_model=AcceptedEmail,
    response_description="Accepted. `Location` is where to look up the first recipient's.",
    openapi_extra={"parameters": SEND_PARAMETERS, "security": [{"ApiKey": ["send"]}]},
    responses={
        200: {"model": AcceptedEmail, "description": "It was accepted before."},
        **documented([*SEND_PROBLEMS, "id-reused", "archive-unavailable"]),
    },
)
async def send_email(new: NewEmail, request: Request) -> Response:
    """Sends a MIME message that another program has built, as one notification for each recipient.

    Returns once RabbitMQ has confirmed all of them. Give an id, and retry the request after a
    timeout or a retryable problem: each recipient gets the email once, even if it was rebuilt.
    """
    key, services = request.auth, request.app.state.services
    if (id := given_id(new.id, request)) == "":
        raise InvalidNotification("id", "must not be empty")
    email = FinishedEmail(
        content=new.mime,
        recipients=new.recipients,
        id=full_id(key, new_id() if id is None else id),
        priority=new.priority,
        labels=new.labels,
        expires_at=new.expires_at,
        callback=new.callback,
    )
    with accepting(request) as acceptance:
        submissions, allowance = await accept_email(services, key, email, acceptance.trace)
        first, headers = submissions[0], report_rate(request, allowance)
        acceptance.id = first.id
        if first.was_stored and not key.test:
            await run_in_threadpool(services.repeats.look_up, [first])
        try:
            states = [each.state() for each in submissions]
        except NotifyError as error:
            raise error.with_id(first.id) from None
    accepted = AcceptedEmail(
        id=first.id,
        ids=[each.id for each in submissions],
        state=states[0],
        duplicate=all(each.is_duplicate for each in submissions),
    )
    return Response(
        accepted.model_dump_json(),
        200 if accepted.duplicate else 202,
        headers | {"Location": f"{path_prefix(request)}/v1/notifications/{first.id}"},
        "application/json",
    )
