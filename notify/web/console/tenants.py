"""Tenants: their settings, their endpoints, and the latest deliveries to each."""

from contextlib import suppress
from typing import Final

from fastapi import APIRouter, Request, Response

from notify.core.labels import ENDPOINT_LABEL
from notify.errors import ConfigError, StoreUnavailable
from notify.operations.deliveries import list_deliveries
from notify.operations.directory.endpoints import Endpoints
from notify.operations.directory.tenants import Tenants
from notify.web.console.access import Viewer
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.services import ServicesDep

router = APIRouter(prefix="/tenants")

_LISTED_DELIVERIES: Final = 5


@router.get("")
def list_tenants(
    request: Request, services: ServicesDep, user: Viewer, after: str | None = None
) -> Response:
    found, following = Tenants.on(services.stores, by="console").page(cursor=after, limit=PAGE_SIZE)
    return render(request, "tenants.html", tenants=found, next=following)


@router.get("/{id}")
def show_tenant(request: Request, services: ServicesDep, user: Viewer, id: str) -> Response:
    """A missing key, or an archive that is down, costs the page only its own part."""
    stores, endpoints, deliveries = services.stores, None, None
    tenant = Tenants.on(stores, by="console").get(id)
    with suppress(ConfigError):
        endpoints = Endpoints.on(stores, by="console").list(id)
    with suppress(StoreUnavailable):
        deliveries = {
            each.id: list_deliveries(each, stores, limit=_LISTED_DELIVERIES)[0]
            for each in stores.endpoints.of_tenant(tenant.id)
        }
    return render(
        request,
        "tenant.html",
        tenant=tenant,
        endpoints=endpoints,
        deliveries=deliveries,
        label=ENDPOINT_LABEL,
    )
