"""Puts the console together: its screens, what protects all of them, and its error pages."""

import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from fastapi import APIRouter, FastAPI, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from fastapi.staticfiles import StaticFiles
from starlette.exceptions import HTTPException

from notify.config.web import LOGIN_IS_MISSING
from notify.config.zone_rules import load_zone
from notify.errors import (
    LedgerUnavailable,
    NotFound,
    NotifyError,
    PublishError,
    QueryTimeout,
    StoreUnavailable,
    Unavailable,
    UsageError,
)
from notify.runtime.telemetry.logs import event, safe_traceback
from notify.stores.archive.database import time_limit
from notify.web.console import (
    actions,
    activity,
    applications,
    batches,
    broadcasts,
    content,
    dead,
    delivery,
    dismiss,
    endpoints,
    find,
    login,
    notification,
    overview,
    person,
    previews,
    providers,
    replay,
    runbooks,
    schedules,
    sequences,
    suppressions,
    tenants,
    usage,
)
from notify.web.console.drafts import routes as drafts
from notify.web.console.drafts.editor import Drafting
from notify.web.console.pages import message_of, own_path, render, repeated
from notify.web.console.sealed_queries import SEALED, SEALER, QuerySealer
from notify.web.console.submissions import FormExchange, Repeated, conclude
from notify.web.console.times import ZONE
from notify.web.services import Services

log = logging.getLogger(__name__)

SCREENS: Final[tuple[APIRouter, ...]] = (
    find.router,
    activity.router,
    notification.router,
    content.router,
    broadcasts.router,
    sequences.router,
    person.router,
    suppressions.router,
    actions.router,
    runbooks.router,
    login.router,
    overview.router,
    delivery.router,
    usage.router,
    dead.router,
    replay.router,
    dismiss.router,
    providers.router,
    batches.router,
    schedules.router,
    previews.router,
    drafts.router,
    applications.router,
    tenants.router,
    endpoints.router,
)

# A handler may set its own value for one of these.
_HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self';"
        " connect-src 'self'; frame-src 'self'; form-action 'self'; base-uri 'none';"
        " frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    # With "no-referrer" the Origin of our own forms would be null.
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}
_MAX_FORM_BYTES: Final = 100_000
_QUERY_SECONDS: Final = 5.0
# The first class that fits an error decides its status and its title.
_ERRORS: Final = (
    (NotFound, 404, "Not found"),
    (UsageError, 400, "Invalid request"),
    (LedgerUnavailable, 503, "Redis is unavailable"),
    (QueryTimeout, 504, "The query took too long"),
    (StoreUnavailable, 503, "The archive is unavailable"),
    (Unavailable, 503, "RabbitMQ is unavailable"),
    (PublishError, 503, "RabbitMQ did not confirm the message"),
    (NotifyError, 503, "Configuration error"),
)


def build_console(services: Services) -> FastAPI:
    """Raises ``ConfigError`` if the console would be open to strangers."""
    services.settings.console.check_login()
    app = FastAPI(
        openapi_url=None,
        redirect_slashes=False,
        max_body_size=_MAX_FORM_BYTES,
        # OpenTelemetry would export queries, which can hold words from a notification.
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    app.state.services = services
    app.state.drafting = Drafting()
    for router in SCREENS:
        app.include_router(router)
    app.mount("/static", StaticFiles(directory=Path(__file__).with_name("static")))
    app.middleware("http")(_protect)
    for kind in (HTTPException, RequestValidationError):
        app.add_exception_handler(kind, _error_page)
    return app


async def _protect(request: Request, handle: Callable[[Request], Awaitable[Response]]) -> Response:
    """Opens sealed queries, refuses forged forms, turns errors into pages, and adds the headers."""
    headers, console = request.headers, request.app.state.services.settings.console
    is_static = request.scope["path"].startswith("/static/")
    ZONE.set(load_zone(console.zone))
    SEALER.set(sealer := QuerySealer(request.app.state.services))
    request.state.submission = FormExchange.begin()
    try:
        if console.login is None and not is_static:
            raise HTTPException(403, f"In notify.toml, console.login {LOGIN_IS_MISSING}.")
        if SEALED.encode() in (query := request.scope["query_string"]):
            request.scope["query_string"] = await run_in_threadpool(sealer.open_query, query)
        if request.method not in ("GET", "HEAD"):
            # Browsers say where a form came from, so no token is needed (as in Go's net/http).
            if "sec-fetch-site" in headers:
                ours = headers["sec-fetch-site"] == "same-origin"
            else:
                ours = headers.get("origin", "").partition("://")[2] == (headers.get("host") or "?")
            if not ours:
                raise HTTPException(403, "This form did not come from a page of the console.")
        with time_limit(_QUERY_SECONDS):
            response = await handle(request)
    except Repeated as repeat:
        response = repeated(repeat.result)
    except Exception as error:
        response = _error_page(request, error)
    await conclude(request, response, message_of(response))
    for name, value in _HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers["Cache-Control"] = "no-cache" if is_static else "no-store"
    return response


def _error_page(request: Request, error: Exception) -> Response:
    headers = None
    if isinstance(error, HTTPException):
        status, text, headers = error.status_code, error.detail, error.headers
        title = {403: "Not allowed", 404: "Not found"}.get(status, "Invalid request")
        text = "There is no such page." if error.detail == "Not Found" else text
    elif isinstance(error, RequestValidationError):
        status, title = 400, "Invalid request"
        text = "; ".join(f"“{each['loc'][-1]}”: {each['msg']}" for each in error.errors())
    elif isinstance(error, NotifyError):
        _, status, title = next(each for each in _ERRORS if isinstance(error, each[0]))
        text = str(error)
    else:
        log.error("a page of the console is broken", extra=event(error=safe_traceback(error)))
        status, title = 500, "Internal error"
        text = "This is a bug in Notify. The log of notify api has the details."
    values: dict[str, Any] = {"title": title, "text": text, "back": _previous_page(request)}
    response = render(request, "error.html", status=status, code=status, **values)
    response.headers.update(headers or {})
    return response


def _previous_page(request: Request) -> str:
    """The page from which the request came, or "" unless a link can open that again."""
    origin = f"://{request.headers.get('host')}"
    page = own_path(request.headers.get("referer", "").partition(origin)[2], "")
    path = unquote(page.partition("?")[0])
    routes = (each for router in SCREENS for each in router.routes if isinstance(each, APIRoute))
    is_page = any("GET" in (e.methods or ()) and e.path_regex.fullmatch(path) for e in routes)
    return page if is_page else ""
