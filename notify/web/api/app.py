"""Puts the HTTP API together."""

from typing import Final

from fastapi import FastAPI

from notify.web.api import alertmanager, receipts, sending, suppressions, templates, tracking
from notify.web.api.grouping import GroupCommit
from notify.web.api.health import health_router
from notify.web.api.problems import answer_with_problems
from notify.web.services import Services

_DESCRIPTION: Final = """Sends text messages, mails and webhooks, and says what became of them.

Give each notification an id. Repeating a request is then always safe: it is delivered once.
Errors are problem details (RFC 9457), whose `type` is the path of a page that says what to do."""


def build_api(services: Services) -> FastAPI:
    app = FastAPI(
        title="Notify",
        version="1",
        description=_DESCRIPTION,
        openapi_url="/v1/openapi.json",
        # These pages would load their scripts from the internet.
        docs_url=None,
        redoc_url=None,
        # A redirect would not know the scheme that the proxy speaks.
        redirect_slashes=False,
        generate_unique_id_function=lambda route: route.name,
        # OpenTelemetry would export paths, and those of receipts hold a secret.
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    app.state.services = services
    app.state.group_commit = GroupCommit(services)
    app.include_router(sending.router)
    app.include_router(alertmanager.router)
    app.include_router(tracking.router)
    app.include_router(templates.router)
    app.include_router(suppressions.router)
    app.include_router(health_router())
    app.include_router(receipts.router)
    answer_with_problems(app)
    return app
