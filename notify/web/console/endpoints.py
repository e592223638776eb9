"""What a tenant's page can do with an endpoint: test it, enable it, and resend to it.

As elsewhere, support may act on one thing, and only an operator may send many again.
"""

from datetime import timedelta
from typing import Annotated, Final

from fastapi import APIRouter, Form, Request, Response

from notify.core.time.clock import site_now
from notify.core.time.times import utc
from notify.errors import InvalidInput
from notify.operations.tenants.endpoint_resending import MAX_RESENT, Resent, resend, send_test
from notify.operations.tenants.endpoints import Endpoint, Endpoints
from notify.web.console.access import Operator, Support
from notify.web.console.pages import record_action, redirect, render, url
from notify.web.console.times import local, read_bound
from notify.web.services import ServicesDep

router = APIRouter(prefix="/tenants/{tenant}/endpoints/{id}")

# An endpoint may have failed for days before it was disabled.
_LOOK_BACK: Final = timedelta(days=7)


@router.post("/test")
def test(request: Request, services: ServicesDep, user: Support, tenant: str, id: str) -> Response:
    stored = Endpoints.on(services.stores, by=user.name).stored(tenant, id)
    record_action(request, "endpoints test", f"{tenant} {id}")
    send_test(stored, services.stores, services.client)
    return _back(tenant, f"A test is on its way to {id}. Its result will be among the deliveries.")


@router.post("/enable")
def enable(
    request: Request, services: ServicesDep, user: Support, tenant: str, id: str
) -> Response:
    if not _enable(request, Endpoints.on(services.stores, by=user.name), tenant, id).enabled:
        return _back(tenant, f"{id} stays disabled, because its URL is suppressed.")
    return _back(tenant, f"{id} is enabled, and gets new events. Nothing was resent.")


@router.get("/resend")
def ask_to_resend(
    request: Request, services: ServicesDep, user: Operator, tenant: str, id: str
) -> Response:
    endpoint = Endpoints.on(services.stores, by=user.name).get(tenant, id)
    since = (endpoint.disabled_at or site_now()) - _LOOK_BACK
    return _question(request, endpoint, local(since, "%Y-%m-%d"), {})


@router.post("/resend")
def resend_since(
    request: Request,
    services: ServicesDep,
    user: Operator,
    tenant: str,
    id: str,
    since: Annotated[str, Form()],
    enabling: Annotated[bool, Form()] = False,
) -> Response:
    endpoints = Endpoints.on(services.stores, by=user.name)
    stored = endpoints.stored(tenant, id)
    try:
        start = max(read_bound("since", since.strip()), stored.created_at)
        if start > site_now():
            raise InvalidInput("is in the future, so nothing would be resent", field="since")
    except InvalidInput as error:
        return _question(request, endpoints.get(tenant, id), since, {"since": str(error)})
    if enabling:
        _enable(request, endpoints, tenant, id)
    record_action(request, "endpoints resend", f"{tenant} {id}", f"since {utc(start)} UTC")
    return _back(tenant, _describe(resend(stored, start, services.stores, by=user.name)))


@router.post("/deliveries/{delivery}")
def resend_one(
    request: Request, services: ServicesDep, user: Support, tenant: str, id: str, delivery: str
) -> Response:
    stored = Endpoints.on(services.stores, by=user.name).stored(tenant, id)
    record_action(request, "endpoints resend", f"{tenant} {id}", delivery)
    done = resend(stored, None, services.stores, by=user.name, delivery=delivery)
    return _back(tenant, _describe(done))


def _enable(request: Request, endpoints: Endpoints, tenant: str, id: str) -> Endpoint:
    if (endpoint := endpoints.get(tenant, id)).enabled:
        return endpoint
    record_action(request, "endpoints set", f"{tenant} {id}", "enabled")
    return endpoints.update(tenant, id, enabled=True)


def _question(request: Request, endpoint: Endpoint, since: str, errors: dict[str, str]) -> Response:
    values = {"endpoint": endpoint, "since": since, "errors": errors, "most": MAX_RESENT}
    return render(request, "endpoint_resend.html", status=400 if errors else 200, **values)


def _describe(done: Resent) -> str:
    if not done.resent:
        return "There was nothing to resend. What has expired or was cancelled is left out."
    what = "1 delivery is" if done.resent == 1 else f"{done.resent:,} deliveries are"
    return f"{what} queued again.{' There may be more: resend again.' if done.more else ''}"


def _back(tenant: str, message: str) -> Response:
    return redirect(url("/tenants", tenant), message)
