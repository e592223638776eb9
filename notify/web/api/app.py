"""Puts the HTTP API together."""

from typing import Final

from fastapi import FastAPI

from notify.runtime.telemetry.tracing import span_source
from notify.web.api import (
    accounts,
    alertmanager,
    broadcasts,
    browser_scripts,
    callback_schema,
    categories,
    content,
    docs,
    emails,
    endpoints,
    events,
    inbox,
    inbox_events,
    links,
    people,
    receipts,
    schedules,
    sending,
    sequence_starts,
    sequences,
    suppressions,
    templates,
    tenant_texts,
    tenants,
    topics,
    tracking,
    usage,
)
from notify.web.api.grouping import GroupCommit
from notify.web.api.health import health_router
from notify.web.api.openapi import complete_openapi
from notify.web.api.person_paths import RawPathRouting
from notify.web.api.problems import answer_with_problems
from notify.web.api.receipt_keys import ReceiptKeys
from notify.web.preferences import acknowledging
from notify.web.preferences import routes as preferences
from notify.web.preferences.errors import error_page
from notify.web.services import Services

_DESCRIPTION: Final = """Sends SMS, WhatsApp, email, push, inbox items and webhooks, to
addresses or to people, and reports their delivery status.

Give each notification an id. Retrying a request is then always safe: it is delivered once.
Errors are problem details (RFC 9457), whose `type` is the path of a page that says what to do.

Besides the types given here, requests may use `null` or `[]` for an empty map, an integer for an
`id` or for a person's id in `recipient`, and numbers for label values and text variables."""


def build_api(services: Services) -> FastAPI:
    span_source()  # now, and not during the first request
    app = FastAPI(
        title="Notify",
        version="1",
        description=_DESCRIPTION,
        servers=[{"url": "/", "description": "The server that this document came from."}],
        # FastAPI's pages would load their scripts from the internet; `docs` replaces them.
        openapi_url=None,
        # A redirect would not know the scheme that the proxy speaks.
        redirect_slashes=False,
        generate_unique_id_function=lambda route: route.name,
        # OpenTelemetry would export paths, and those of receipts hold a secret.
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    app.state.services = services
    app.state.group_commit = GroupCommit()
    app.state.receipt_keys = ReceiptKeys()
    # Routes are tried in this order, so the busiest come first.
    # An included router would cost each of these requests a twentieth of its time.
    app.router.routes += (*sending.router.routes, *events.router.routes)
    app.include_router(receipts.router)
    app.include_router(emails.router)
    app.include_router(alertmanager.router)
    app.include_router(content.router)  # before the status, whose id may have slashes
    app.include_router(tracking.router)
    app.include_router(templates.router)
    app.include_router(suppressions.router)
    app.include_router(people.router)
    app.include_router(categories.router)
    app.include_router(tenants.router)
    app.include_router(accounts.router)
    app.include_router(endpoints.router)
    app.include_router(tenant_texts.router)
    app.include_router(topics.router)
    app.include_router(broadcasts.router)
    app.include_router(schedules.router)
    app.include_router(sequence_starts.router)
    app.include_router(sequences.router)
    app.include_router(usage.router)
    app.include_router(links.router)
    app.include_router(inbox.router)
    app.include_router(health_router())
    app.include_router(browser_scripts.router)  # before the page whose path is any token
    app.include_router(preferences.router)
    app.include_router(acknowledging.router)
    app.include_router(inbox.browser_router)
    app.include_router(inbox.preflight_router)
    app.include_router(inbox_events.router)
    app.include_router(docs.router)
    app.webhooks.include_router(callback_schema.router)
    app.add_middleware(RawPathRouting)
    answer_with_problems(app, error_page)
    complete_openapi(app)
    return app
