"""``POST /v1/notifications``, and its batch."""

import math
from collections.abc import Callable, Hashable, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool
from pydantic import BaseModel, ValidationError

from notify.errors import NotifyError, RateExceeded
from notify.intake.accepting import Submission
from notify.intake.permissions import full_id, id_from_text
from notify.web.api.accepting import (
    accept_all,
    accept_in_groups,
    batch_answer,
    single_answer,
    submit_and_accept,
    submit_new,
)
from notify.web.api.access import BODY_PROBLEMS, DirectRoute, KeyedRoute, SendKey
from notify.web.api.bodies import had_large_body, memory_to_read
from notify.web.api.headers import header
from notify.web.api.inputs import read_row
from notify.web.api.models import (
    AcceptedNotification,
    BatchAnswer,
    NewBatch,
    NewNotification,
    Problem,
)
from notify.web.api.prefix import path_prefix
from notify.web.api.problems import RETRY_AFTER, ProblemError, documented, problem_of
from notify.web.api.rates import report_rate
from notify.web.api.tracing import accepting
from notify.web.services import ServicesDep

router = APIRouter(
    prefix="/v1/notifications",
    tags=["notifications"],
    route_class=KeyedRoute,
    generate_unique_id_function=lambda route: route.name,
)

SEND_PROBLEMS: Final = (
    *BODY_PROBLEMS,
    *("too-fast", "queue-full", "broker-unavailable", "not-declared", "misconfigured"),
    *("ledger-unavailable", "unconfirmed"),
)
_IDEMPOTENCY_KEY: Final = {
    "name": "Idempotency-Key",
    "in": "header",
    "description": "Another way to give the id. It may be any string.",
    "schema": {"type": "string", "minLength": 1},
}
_TRACEPARENT: Final = {
    "name": "traceparent",
    "in": "header",
    "description": "W3C Trace Context. The trace follows the notification into logs and callbacks.",
    "schema": {"type": "string"},
}
SEND_PARAMETERS: Final = [_IDEMPOTENCY_KEY, _TRACEPARENT]
_WRITTEN_AT: Final = "Notify-Written-At"
TIMED_SEND_PARAMETERS: Final = [
    *SEND_PARAMETERS,
    {
        "name": _WRITTEN_AT,
        "in": "header",
        "description": "When the caller stored this request, in seconds since 1970. A `send_at`"
        " that has passed since then means now. It does not count when repeats are compared.",
        "schema": {"type": "string"},
    },
]


def written_at(request: Request) -> datetime | None:
    """Returns the time since which the caller has kept the request, as an outbox does."""
    if (text := header(request, b"notify-written-at")) is None:
        return None
    try:
        if (seconds := float(text)) >= 0:
            return datetime.fromtimestamp(seconds, UTC)
    except (OSError, OverflowError, ValueError):
        pass
    problem = f"{_WRITTEN_AT} must be a number of seconds since 1970"
    raise ProblemError("malformed", problem, parameter=_WRITTEN_AT)


def id_from_header(request: Request) -> str | None:
    if (text := header(request, b"idempotency-key")) is None:
        return None
    # The IETF's draft puts the value in quotes; most clients do not.
    text = text[1:-1] if text.startswith('"') and text.endswith('"') else text
    if not text:
        raise ProblemError("malformed", "Idempotency-Key is empty", parameter="Idempotency-Key")
    return id_from_text(request.auth, text)


def given_id(id: str | None, request: Request) -> str | None:
    """Returns the id from the body or from ``Idempotency-Key``, which must agree."""
    from_header = id_from_header(request)
    if from_header and id is not None and full_id(request.auth, id) != from_header:
        raise ProblemError(
            "malformed",
            "Idempotency-Key and id differ; one of them is enough",
            parameter="Idempotency-Key",
        )
    return from_header or id


async def send_notification(new: NewNotification, request: Request) -> Response:
    """Sends one notification.

    It returns once RabbitMQ has confirmed it or, with `send_at`, Redis has stored it.
    Give an id, and retry the request after a timeout or a retryable problem: it is delivered once.
    """
    if (id := given_id(new.id, request)) and id != new.id:
        new.id = id
    services = request.app.state.services
    build = partial(submit_new, services, request.auth, new, written_at=written_at(request))
    if new.template is None:
        return await accept_with_others(request, build)
    rendered_as = new.template, new.channel, new.priority, new.send_at is None
    return await accept_with_others(request, build, rendered_as)


async def accept_with_others(
    request: Request, build: Callable[[str | None], Submission], rendered_as: Hashable = None
) -> Response:
    """Builds a submission from its trace, and accepts it together with concurrent requests.

    Only notifications of one key and one queue are grouped, so that urgent ones never wait for
    normal ones, and a queue in trouble holds up no other. Those that are ``rendered_as`` the same
    are built in their group's thread, so a slow template delays only its own requests.
    """
    key, services, groups = request.auth, request.app.state.services, request.app.state.group_commit
    with accepting(request) as acceptance:
        traced, is_large = partial(build, acceptance.trace), had_large_body(request)
        if rendered_as and not is_large:
            commit = partial(submit_and_accept, services, key)
            built, allowance = await groups.join((key, rendered_as), traced, commit)
            if isinstance(submission := built.pop(traced), Exception):
                raise submission
        else:
            submission = await run_in_threadpool(traced) if is_large else traced()
            note = submission.admission
            kind = key, note.channel, note.priority, submission.schedule is None
            allowance = await groups.join(kind, submission, partial(accept_all, services, key))
        acceptance.id = submission.id
        headers = report_rate(request, allowance)
        if submission.was_stored and not key.test:  # outside its group, which must not wait
            await run_in_threadpool(services.repeats.look_up, [submission])
        accepted = single_answer(submission)
    return Response(
        accepted.model_dump_json(),
        200 if accepted.duplicate else 202,
        headers | {"Location": f"{path_prefix(request)}{router.prefix}/{accepted.id}"},
        "application/json",
    )


router.add_api_route(
    "",
    send_notification,
    methods=["POST"],
    route_class_override=DirectRoute,
    status_code=202,
    response_model=AcceptedNotification,
    response_description="Accepted. `Location` is where to look it up.",
    openapi_extra={
        "parameters": TIMED_SEND_PARAMETERS,
        "security": [{"ApiKey": ["send"]}],
    },
    responses={
        200: {"model": AcceptedNotification, "description": "It was accepted before."},
        **documented([*SEND_PROBLEMS, "id-reused"]),
    },
)


def batch_responses(model: type[BaseModel]) -> dict[int | str, dict[str, Any]]:
    """Documents the statuses that ``set_batch_status`` chooses."""
    return {
        207: {"model": model, "description": "Some were refused."},
        422: {
            "model": model,
            "description": "All were refused; or, as a problem, the body is invalid.",
            "content": {"application/json": {}} | documented()[422]["content"],
        },
        503: {"model": model, "description": "None was accepted; send them again later."},
    }


def set_batch_status(
    response: Response,
    accepted: int,
    problems: Sequence[Problem | None],
    too_fast: RateExceeded | None,
) -> None:
    """Changes the response's status if any of a batch's items has a problem."""
    if any(problems):
        retryable = any(each and each.retryable for each in problems)
        response.status_code = 207 if accepted else 503 if retryable else 422
        if retryable:
            seconds = too_fast.retry_after if too_fast else RETRY_AFTER
            response.headers["Retry-After"] = str(math.ceil(seconds))


@router.post(
    "/batch",
    status_code=202,
    response_description="All were accepted.",
    openapi_extra={"parameters": TIMED_SEND_PARAMETERS},
    response_model_exclude_none=True,
    responses=documented([*BODY_PROBLEMS, "too-fast"]) | batch_responses(BatchAnswer),
)
def send_batch(
    batch: NewBatch, key: SendKey, services: ServicesDep, request: Request, response: Response
) -> BatchAnswer:
    """Sends up to 500 notifications, each as if it came alone.

    With `Idempotency-Key: KEY`, those without an id get `KEY:1`, `KEY:2`, … by their position, so
    that the whole request can be repeated.
    """
    prefix, written = id_from_header(request), written_at(request)

    def submit_row(number: int, row: Any) -> Submission | Problem:
        try:
            new = NewNotification.model_validate(read_row(row))
            if prefix and new.id is None:
                new.id = id_from_text(key, f"{prefix}:{number}")
            return submit_new(services, key, new, acceptance.trace, written)
        except (ValidationError, NotifyError) as error:
            return problem_of(error)

    rows = enumerate(batch.notifications, start=1)
    with accepting(request) as acceptance:
        items, allowance = accept_in_groups(
            services, key, ((submit_row(number, row), memory_to_read(row)) for number, row in rows)
        )
    submissions = [each for each in items if isinstance(each, Submission)]
    response.headers.update(report_rate(request, allowance))

    if not key.test:
        services.repeats.look_up(submissions)
    answer = batch_answer(items)
    too_fast = next((e.error for e in submissions if isinstance(e.error, RateExceeded)), None)
    if too_fast and allowance and not (allowance.granted or answer.accepted):
        raise too_fast
    set_batch_status(response, answer.accepted, [e.problem for e in answer.results], too_fast)
    return answer
