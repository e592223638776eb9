"""Tenants: their settings, their accounts, their endpoints, and the latest deliveries to each."""

from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import Final

from fastapi import APIRouter, Request, Response

from notify.core.directory.endpoints import StoredEndpoint, is_probe
from notify.core.kinds import Kind
from notify.core.labels import ENDPOINT_LABEL
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.errors import ConfigError, LedgerUnavailable, StoreUnavailable
from notify.lookup.deliveries import Delivery, DeliveryAttempt, list_deliveries
from notify.lookup.disabled_endpoints import disabled_endpoints
from notify.operations.tenants.accounts import Accounts
from notify.operations.tenants.endpoints import Endpoints
from notify.operations.tenants.tenants import Tenants
from notify.stores import Stores
from notify.stores.archive.records.search import cursor_before
from notify.stores.cancellations import not_cancelled
from notify.web.console.access import Viewer
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.services import ServicesDep

router = APIRouter(prefix="/tenants")

_LISTED_DELIVERIES: Final = 5
_UNSENT: Final = (State.FAILED, State.UNKNOWN, State.WAITING)


@router.get("")
def list_tenants(
    request: Request, services: ServicesDep, user: Viewer, after: str | None = None
) -> Response:
    found, following = Tenants.on(services.stores, by="console").page(cursor=after, limit=PAGE_SIZE)
    disabled = [] if after else disabled_endpoints(services.stores)
    return render(request, "tenants.html", tenants=found, next=following, disabled=disabled)


@router.get("/{id}")
def show_tenant(request: Request, services: ServicesDep, user: Viewer, id: str) -> Response:
    """A missing key, or an archive that is down, costs the page only its own part."""
    stores, endpoints, deliveries = services.stores, None, None
    tenant = Tenants.on(stores, by="console").get(id)
    with suppress(ConfigError):
        endpoints = Endpoints.on(stores, by="console").list(id)
    accounts = None
    with suppress(LedgerUnavailable):  # during a restore
        accounts = Accounts.on(stores, by="console").list(id)
    causes, sendable = {}, set[str]()
    with suppress(StoreUnavailable):
        stored = {each.id: each for each in stores.endpoints.of_tenant(tenant.id)}
        deliveries = {
            id: list_deliveries(each, stores, limit=_LISTED_DELIVERIES)[0]
            for id, each in stored.items()
        }
        sendable = _sendable([each for listed in deliveries.values() for each in listed], stores)
        causes = {
            each.id: _last_failure(stored[each.id], each.disabled_at, stores)
            for each in endpoints or ()
            if each.disabled_at and each.id in stored
        }
    return render(
        request,
        "tenant.html",
        tenant=tenant,
        accounts=accounts,
        endpoints=endpoints,
        deliveries=deliveries,
        causes=causes,
        sendable=sendable,
        kind=Kind.DELIVERY,
        label=ENDPOINT_LABEL,
    )


def _sendable(deliveries: Iterable[Delivery], stores: Stores) -> set[str]:
    """The ids of those for which "Send now" has an effect."""
    ids = [e.id for e in deliveries if e.state in _UNSENT and e.reason != Reason.CONFLICT]
    if not ids:
        return set()
    latest = [records[-1] for records in stores.records.get_many(ids).values() if records]
    return {each.id for each in not_cancelled(latest, stores) if not is_probe(each)}


def _last_failure(
    endpoint: StoredEndpoint, disabled_at: datetime, stores: Stores
) -> DeliveryAttempt | None:
    """Looks behind the events that it has missed since, which have had no attempt."""
    cursor = cursor_before(disabled_at)
    earlier, _ = list_deliveries(endpoint, stores, limit=_LISTED_DELIVERIES, cursor=cursor)
    last = next((each.attempts[-1] for each in earlier if each.attempts), None)
    return last if last and last.reason else None
