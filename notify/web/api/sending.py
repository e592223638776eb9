"""``POST /v1/notifications``, and its batch."""

from typing import Annotated, Final

from fastapi import APIRouter, Header, Response
from fastapi.concurrency import run_in_threadpool
from pydantic import ValidationError

from notify.config.api_keys import ApiKey
from notify.errors import NotifyError
from notify.web.api.accepting import Submission, accept, full_id, id_from_text, submit
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendKey
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    BatchItem,
    NewBatch,
    NewNotification,
)
from notify.web.api.problems import RETRY_AFTER, ProblemError, documented, problem_of
from notify.web.services import ServicesDep

router = APIRouter(prefix="/v1/notifications", tags=["notifications"], route_class=KeyedRoute)

_PROBLEMS: Final = (
    *BODY_PROBLEMS,
    *("too-fast", "queue-full", "broker-unavailable", "not-declared", "misconfigured"),
    *("ledger-unavailable", "unconfirmed"),
)
IdempotencyKey = Annotated[
    str | None,
    Header(alias="Idempotency-Key", description="Another way to give the id; any text will do."),
]


def _id_from_header(key: ApiKey, header: str) -> str:
    """The IETF's draft puts the header's value in quotes; most clients do not."""
    text = header[1:-1] if header.startswith('"') and header.endswith('"') else header
    if not text:
        raise ProblemError("malformed", "Idempotency-Key is empty")
    return id_from_text(key, text)


@router.post(
    "",
    status_code=202,
    response_description="Accepted. `Location` is where to look it up.",
    responses={
        200: {"model": AcceptedNotification, "description": "It was accepted before."},
        **documented([*_PROBLEMS, "id-reused"]),
    },
)
async def send_notification(
    request: NewNotification,
    key: SendKey,
    services: ServicesDep,
    response: Response,
    idempotency_key: IdempotencyKey = None,
) -> AcceptedNotification:
    """Answers once RabbitMQ has confirmed the notification or, with `send_at`, Redis has stored it.

    Give an id, and repeat the request after a timeout or a retryable problem: it is delivered once.
    """
    if idempotency_key is not None:
        id = _id_from_header(key, idempotency_key)
        if request.id is not None and full_id(key, request.id) != id:
            raise ProblemError("malformed", "Idempotency-Key and id differ; one of them is enough")
        request.id = id
    submission = submit(services, key, request)
    await run_in_threadpool(accept, services, key, [submission])
    accepted = submission.result()
    response.status_code = 200 if accepted.duplicate else 202
    response.headers["Location"] = f"{router.prefix}/{accepted.id}"
    return accepted


@router.post(
    "/batch",
    status_code=202,
    response_description="All were accepted.",
    response_model_exclude_none=True,
    responses=documented([*BODY_PROBLEMS, "too-fast"])
    | {
        207: {"model": BatchAnswer, "description": "Some were refused."},
        422: {"model": BatchAnswer, "description": "All were refused, and must be corrected."},
        503: {"model": BatchAnswer, "description": "None was accepted; send them again later."},
    },
)
def send_batch(
    batch: NewBatch,
    key: SendKey,
    services: ServicesDep,
    response: Response,
    idempotency_key: IdempotencyKey = None,
) -> BatchAnswer:
    """Sends up to 500 notifications, each as if it came alone.

    With `Idempotency-Key: KEY`, those without an id get `KEY:1`, `KEY:2`, … by their position, so
    that the whole request can be repeated.
    """
    prefix = None if idempotency_key is None else _id_from_header(key, idempotency_key)
    submissions: dict[int, Submission] = {}
    results: dict[int, BatchItem] = {}
    for number, item in enumerate(batch.notifications, start=1):
        try:
            request = NewNotification.model_validate(item)
            if prefix and request.id is None:
                request.id = id_from_text(key, f"{prefix}:{number}")
            submissions[number] = submit(services, key, request)
        except (ValidationError, NotifyError) as error:
            results[number] = BatchItem(problem=problem_of(error))
    accept(services, key, list(submissions.values()))
    for number, submission in submissions.items():
        try:
            results[number] = BatchItem(**dict(submission.result()))
        except NotifyError as error:
            results[number] = BatchItem(id=error.id, problem=problem_of(error))

    problems = [each.problem for each in results.values() if each.problem]
    accepted = len(results) - len(problems)
    if problems:
        retryable = any(each.retryable for each in problems)
        response.status_code = 207 if accepted else 503 if retryable else 422
        if retryable:
            response.headers["Retry-After"] = str(RETRY_AFTER)
    ordered = [results[number] for number in sorted(results)]
    return BatchAnswer(accepted=accepted, refused=len(problems), results=ordered)
