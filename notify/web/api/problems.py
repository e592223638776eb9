"""Errors as problem details (RFC 9457). Each type has a page that says what to do.

A problem names fields, and never quotes a value: the caller's logs must not fill with recipients.
"""

import logging
import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from html import escape
from typing import Any, Final, NamedTuple

from fastapi import APIRouter, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import HTMLResponse
from fastapi.routing import APIRoute
from pydantic import ValidationError
from starlette.exceptions import HTTPException

from notify import errors
from notify.runtime.telemetry.logs import recurring
from notify.web.api.fastapi_internals import body_model, methods_at
from notify.web.api.field_errors import describe_invalid, field_error
from notify.web.api.models import FieldError, Problem

log = logging.getLogger(__name__)
router = APIRouter(include_in_schema=False)

PROBLEM_JSON: Final = "application/problem+json"
MAX_ERRORS: Final = 20
RETRY_AFTER: Final = 5
_SAFE: Final = "Retrying with the same id is safe: the notification is delivered once."
_FIX: Final = "Nothing was done. Correct the request and send it again."
_NOT_DURABLE: Final = (
    "Redis is running, but has not stored the change durably: it has no append-only file, or its"
    " disk or its replicas did not confirm in time"
)


class ProblemType(NamedTuple):
    """``advice`` is for the caller, and ``runbook`` for whoever operates Notify."""

    status: int
    title: str
    advice: str
    runbook: str = ""

    @property
    def retryable(self) -> bool:
        return self.status == 429 or self.status >= 500


PROBLEM_TYPES: Final = {
    "malformed": ProblemType(400, "The request cannot be parsed", _FIX),
    "no-key": ProblemType(
        401,
        "A valid API key is required",
        "Nothing was done. Send the key in the header 'Authorization: Bearer KEY'."
        " An operator creates keys with 'notify api-key create'.",
    ),
    "not-allowed": ProblemType(
        403,
        "The API key lacks permission",
        "Nothing was done. Ask an operator for a key with this permission.",
    ),
    "invalid-link": ProblemType(
        403,
        "The inbox URL has expired or is not valid",
        "Nothing was done. Get a new URL from your application's server.",
    ),
    "not-found": ProblemType(
        404,
        "The resource was not found",
        "Check the path against /v1/docs. A key finds only its own application's"
        " notifications, and only until their records are purged.",
    ),
    "wrong-method": ProblemType(
        405,
        "The method is not allowed for this path",
        "Nothing was done. The Allow header lists the supported methods.",
    ),
    "too-late": ProblemType(
        409,
        "It is too late to cancel",
        "Look up the notification to see its state. Retrying will not help.",
    ),
    "sequence-cancelled": ProblemType(
        409,
        "The sequence was cancelled",
        "Nothing was done: a cancelled sequence cannot be acknowledged. Retrying will not help.",
    ),
    "changed-since": ProblemType(
        409,
        "The person has changed since the given time",
        "Nothing was done. If the change is still right, send it again without the time.",
    ),
    "too-large": ProblemType(
        413,
        "The request is too large",
        "Nothing was done. Shorten the content or split the batch, and send it again.",
    ),
    "unsupported-encoding": ProblemType(
        415,
        "The body must be JSON in UTF-8",
        "Nothing was done. Send the body uncompressed, with 'Content-Type: application/json'.",
    ),
    "invalid": ProblemType(422, "The request is not valid", _FIX),
    "id-reused": ProblemType(
        422,
        "The id belongs to another notification",
        "The first notification is unchanged, and this one was not sent. To send both, use a new"
        " id for this one.",
    ),
    "too-fast": ProblemType(
        429,
        "The API key's rate limit is exceeded",
        "Nothing was done. Retry after the number of seconds in the Retry-After header.",
    ),
    "too-many-streams": ProblemType(
        429,
        "Too many event streams are open",
        "Poll the inbox instead, and retry after the number of seconds in the Retry-After header.",
    ),
    "internal": ProblemType(
        500, "Notify had an internal error", f"An operator can find the cause in the log. {_SAFE}"
    ),
    "queue-full": ProblemType(
        503,
        "The queue is full",
        f"The notification was not queued. Send more slowly. {_SAFE}",
        "sending-late",
    ),
    "broker-unavailable": ProblemType(
        503, "RabbitMQ is not accepting messages", f"Retry later. {_SAFE}", "broker-down"
    ),
    "not-declared": ProblemType(
        503,
        "The queue does not exist",
        f"The notification was not queued. An operator must run 'notify queues declare'. {_SAFE}",
        "queue-missing",
    ),
    "misconfigured": ProblemType(
        503,
        "The channel or template is misconfigured",
        "The notification was not queued. An operator can find the error with"
        f" 'notify config check'. {_SAFE}",
    ),
    "ledger-unavailable": ProblemType(
        503,
        "Redis cannot serve the request",
        "Retry later with the same id; that is safe. Sending still works, except with send_at, a"
        " tenant or a sequence.",
        "redis-down",
    ),
    "archive-unavailable": ProblemType(
        503,
        "The archive is not available",
        "Retry later; that is safe. Sending is not affected.",
        "archive-away",
    ),
    "unconfirmed": ProblemType(
        504,
        "RabbitMQ did not confirm the notification in time",
        f"It may or may not be queued. {_SAFE}",
        "broker-down",
    ),
}
_OUTAGES: Final = {
    errors.QueueDown: "broker-unavailable",
    errors.QueueFull: "queue-full",
    errors.Unroutable: "not-declared",
    errors.Unconfirmed: "unconfirmed",
    errors.BrokerUnavailable: "broker-unavailable",
    errors.ManagementUnavailable: "broker-unavailable",
    errors.LedgerUnavailable: "ledger-unavailable",
    errors.StoreUnavailable: "archive-unavailable",
    errors.ConfigError: "misconfigured",
}


class ProblemError(errors.NotifyError):
    """Ends a request with one of ``PROBLEM_TYPES``. ``retry_after`` is in seconds.

    ``parameter`` is the query parameter or header at fault, if there is one.
    """

    def __init__(
        self, kind: str, detail: str = "", *, retry_after: float = RETRY_AFTER, parameter: str = ""
    ) -> None:
        super().__init__(detail or PROBLEM_TYPES[kind].title)
        self.kind = kind
        self.retry_after = retry_after
        self.parameter = parameter


def problem_of(error: Exception, request: Request | None = None) -> Problem:
    """Translates any error. The text of an outage names servers and files, so it is only logged.

    Without a ``request``, the error is about an item of a batch, which has no parameters.
    """
    kind, detail, fields = _translate(error, request)
    if fields and not detail:
        first = fields[0]
        detail = f"{first.parameter or (first.pointer or '')[2:] or 'The body'}: {first.detail}"
    stop = "" if detail.endswith("?") else "."
    described = PROBLEM_TYPES[kind]
    return Problem(
        type=f"/problems/{kind}",
        title=described.title,
        status=described.status,
        detail=f"{detail or described.title}{stop} {described.advice}",
        retryable=described.retryable,
        id=getattr(error, "id", None),
        errors=fields or None,
    )


def _translate(error: Exception, request: Request | None) -> tuple[str, str, list[FieldError]]:
    """Returns an error's type of problem, its detail if it has one, and the fields at fault."""
    match error:
        case ProblemError():
            at_fault = (
                [field_error(["query", error.parameter], str(error))] if error.parameter else []
            )
            return error.kind, str(error), at_fault
        case errors.NotAllowed():
            return "not-allowed", str(error), []
        case errors.IdReused():
            return "id-reused", str(error), []
        case errors.RateExceeded():
            return "too-fast", str(error), []
        case RequestValidationError() | ValidationError():
            return "invalid", "", _invalid_fields(error)
        case errors.InvalidNotification(field="notification"):
            return "too-large", f"The notification {error.problem}", []
        case errors.InvalidNotification():
            # Templates count the items of a list from 1, and JSON Pointer from 0.
            path = [int(part) - 1 if part.isdecimal() else part for part in error.field.split(".")]
            return "invalid", "", [field_error(["body", *path], error.problem)]
        case errors.UsageError():
            return "invalid", str(error), _misused_fields(error, request)
        case HTTPException(status_code=status):
            kinds = (name for name, each in PROBLEM_TYPES.items() if each.status == status)
            return next(kinds, "internal"), "", []
        case errors.NotifyError():
            return *_report_outage(error), []
    return "internal", "", []


def _invalid_fields(error: RequestValidationError | ValidationError) -> list[FieldError]:
    source = ["body"] if isinstance(error, ValidationError) else []
    items = error.errors()[:MAX_ERRORS]
    return [field_error([*source, *item["loc"]], describe_invalid(item)) for item in items]


def _misused_fields(error: errors.UsageError, request: Request | None) -> list[FieldError]:
    if not error.field:
        return []
    place = "query" if request and _is_parameter(error.field, request) else "body"
    return [field_error([place, error.field], error.problem)]


def _report_outage(error: errors.NotifyError) -> tuple[str, str]:
    """Logs the error's own text, and returns the type and the detail that the caller gets."""
    kind = next((name for cls, name in _OUTAGES.items() if isinstance(error, cls)), "internal")
    log.warning("request not served", extra=recurring(type=kind, problem=str(error)))
    if isinstance(error, errors.LedgerUnavailable):
        return kind, _NOT_DURABLE if error.not_durable else "Redis is not available"
    if isinstance(error, errors.ManagementUnavailable):
        return kind, "RabbitMQ's management API is not available"
    return kind, ""


def _is_parameter(name: str, request: Request) -> bool:
    """Whether a name belongs to the request's URL, because its route's body has no such field."""
    route = request.scope.get("route")
    model = body_model(route) if isinstance(route, APIRoute) else None
    return name not in getattr(model, "model_fields", ())


def _allowed_methods(request: Request) -> list[str]:
    """Starlette names only the methods of the first route with the path; each has its own route."""
    path = getattr(request.scope.get("route"), "path_format", request.url.path)
    methods = methods_at(request.app, path)
    # FastAPI answers HEAD with the route for GET.
    return sorted(methods | {"HEAD"} if "GET" in methods else methods)


def answer_with_problems(
    app: FastAPI, page: Callable[[Request, int], Response | None] = lambda request, status: None
) -> None:
    """Makes every error of the application a problem, FastAPI's own and unexpected ones too.

    If ``page`` returns a response for the request and the status, that is sent instead.
    """

    async def respond(request: Request, error: Exception) -> Response:
        problem = problem_of(error, request)
        headers = dict(error.headers or {}) if isinstance(error, HTTPException) else {}
        headers |= getattr(request.state, "problem_headers", {})
        if problem.status == 401:
            headers["WWW-Authenticate"] = "Bearer"
        if problem.status == 405:
            headers["Allow"] = ", ".join(_allowed_methods(request))
        if problem.retryable:
            headers["Retry-After"] = str(math.ceil(getattr(error, "retry_after", RETRY_AFTER)))
        if shown := page(request, problem.status):
            shown.headers.update(headers | dict(shown.headers))
            return shown
        body = problem.model_dump_json(exclude_none=True)
        return Response(body, problem.status, headers, PROBLEM_JSON)

    for kind in (errors.NotifyError, RequestValidationError, HTTPException, Exception):
        app.add_exception_handler(kind, respond)
    app.include_router(router)


def documented(kinds: Iterable[str] = ()) -> dict[int | str, dict[str, Any]]:
    """Returns OpenAPI's responses for these problems, and for those that any request can have."""
    wanted, lines = {*kinds, "no-key", "not-allowed", "invalid", "internal"}, defaultdict(list)
    for kind, each in PROBLEM_TYPES.items():
        if kind in wanted:
            lines[each.status].append(f"`/problems/{kind}`: {each.title}.")
    content = {PROBLEM_JSON: {"schema": {"$ref": "#/components/schemas/Problem"}}}
    return {
        status: {"description": " ".join(lines[status]), "content": content} for status in lines
    }


@router.get("/problems/{kind}")
async def explain_problem(kind: str) -> HTMLResponse:
    if kind not in PROBLEM_TYPES:
        raise ProblemError("not-found", f"The problem types are {', '.join(PROBLEM_TYPES)}")
    each = PROBLEM_TYPES[kind]
    again = "yes, after Retry-After" if each.retryable else "no; it is harmless, but will not help"
    paragraphs = [
        f"HTTP status {each.status}. {each.advice}",
        f"Retry the same request: {again}.",
    ]
    if each.runbook:
        paragraphs.append(f"For operators: notify runbook {each.runbook}")
    title = escape(each.title)
    return HTMLResponse(
        f'<!doctype html>\n<html lang="en">\n<title>{title}</title>\n<h1>{title}</h1>\n'
        + "".join(f"<p>{escape(text, quote=False)}</p>\n" for text in paragraphs)
    )
