"""``POST /v1/notifications``, and its batch."""

from typing import Final

from fastapi import APIRouter, Request, Response
from pydantic import ValidationError

from notify.errors import NotifyError
from notify.web.api.accepting import Submission, accept, batch_answer, full_id, id_from_text, submit
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendKey
from notify.web.api.inputs import read_row
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    NewBatch,
    NewNotification,
    Problem,
)
from notify.web.api.problems import RETRY_AFTER, ProblemError, documented, problem_of
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1/notifications", tags=["notifications"], route_class=KeyedRoute)

_PROBLEMS: Final = (
    *BODY_PROBLEMS,
    *("too-fast", "queue-full", "broker-unavailable", "not-declared", "misconfigured"),
    *("ledger-unavailable", "unconfirmed"),
)
_IDEMPOTENCY_KEY: Final = {
    "name": "Idempotency-Key",
    "in": "header",
    "description": "Another way to give the id. Any text will do.",
    "schema": {"type": "string"},
}


def _id_from_header(request: Request) -> str | None:
    header = request.headers.get("idempotency-key")
    if header is None:
        return None
    # The IETF's draft puts the value in quotes; most clients do not.
    text = header[1:-1] if header.startswith('"') and header.endswith('"') else header
    if not text:
        raise ProblemError("malformed", "Idempotency-Key is empty")
    return id_from_text(request.auth, text)


@router.post(
    "",
    status_code=202,
    response_description="Accepted. `Location` is where to look it up.",
    openapi_extra={"parameters": [_IDEMPOTENCY_KEY], "security": [{"ApiKey": ["send"]}]},
    responses={
        200: {"model": AcceptedNotification, "description": "It was accepted before."},
        **documented([*_PROBLEMS, "id-reused"]),
    },
)
async def send_notification(
    new: NewNotification, request: Request, response: Response
) -> AcceptedNotification:
    """Answers once RabbitMQ has confirmed the notification or, with `send_at`, Redis has stored it.

    Give an id, and repeat the request after a timeout or a retryable problem: it is delivered once.
    """
    # Without dependencies: resolving them is a large part of what FastAPI spends on a request.
    key, state = request.auth, request.app.state
    if id := _id_from_header(request):
        if new.id is not None and full_id(key, new.id) != id:
            raise ProblemError("malformed", "Idempotency-Key and id differ; one of them is enough")
        new.id = id
    submission = submit(state.services, key, new)
    await state.group_commit.accept(key, submission)
    accepted = submission.result()
    response.status_code = 200 if accepted.duplicate else 202
    response.headers["Location"] = f"{router.prefix}/{accepted.id}"
    return accepted


@router.post(
    "/batch",
    status_code=202,
    response_description="All were accepted.",
    openapi_extra={"parameters": [_IDEMPOTENCY_KEY]},
    response_model_exclude_none=True,
    responses=documented([*BODY_PROBLEMS, "too-fast"])
    | {
        207: {"model": BatchAnswer, "description": "Some were refused."},
        422: {
            "model": BatchAnswer,
            "description": "All were refused; or, as a problem, the body is no batch.",
            "content": {"application/json": {}} | documented()[422]["content"],
        },
        503: {"model": BatchAnswer, "description": "None was accepted; send them again later."},
    },
)
def send_batch(
    batch: NewBatch, key: SendKey, services: ServicesDep, request: Request, response: Response
) -> BatchAnswer:
    """Sends up to 500 notifications, each as if it came alone.

    With `Idempotency-Key: KEY`, those without an id get `KEY:1`, `KEY:2`, … by their position, so
    that the whole request can be repeated.
    """
    prefix = _id_from_header(request)
    items: list[Submission | Problem] = []
    for number, item in enumerate(batch.notifications, start=1):
        try:
            new = NewNotification.model_validate(read_row(item))
            if prefix and new.id is None:
                new.id = id_from_text(key, f"{prefix}:{number}")
            items.append(submit(services, key, new))
        except (ValidationError, NotifyError) as error:
            items.append(problem_of(error))
    accept(services, key, [each for each in items if isinstance(each, Submission)])

    answer = batch_answer(items)
    if answer.refused:
        retryable = any(each.problem and each.problem.retryable for each in answer.results)
        response.status_code = 207 if answer.accepted else 503 if retryable else 422
        if retryable:
            response.headers["Retry-After"] = str(RETRY_AFTER)
    return answer
