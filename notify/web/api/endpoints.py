"""``/v1/tenants/ID/endpoints`` and ``/events``: webhooks for an application's own customers.

The docstrings here are those of the OpenAPI document.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from typing import Annotated, Final

from fastapi import APIRouter, Path, Query, Response

from notify.config.api_keys import ApiKey
from notify.core.lifecycle.record import State
from notify.errors import NotFound
from notify.formats.recipients import mask
from notify.intake.permissions import require_listed
from notify.lookup.deliveries import list_deliveries
from notify.operations.tenants.endpoint_resending import resend, send_test
from notify.operations.tenants.endpoints import Endpoint, Endpoints
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, key_with
from notify.web.api.endpoint_models import (
    DeliveryPage,
    DeliverySummary,
    EndpointChanges,
    EndpointList,
    EndpointSecret,
    EndpointSummary,
    NewEndpoint,
    ResendRequest,
    ResendResult,
    Rotation,
)
from notify.web.api.inputs import TenantId
from notify.web.api.models import AcceptedNotification, _PageRequest
from notify.web.api.problems import ProblemError, documented
from notify.web.api.rates import RateDep
from notify.web.api.sending import SEND_PROBLEMS
from notify.web.services import ArchiveSlot, Services, ServicesDep

router = APIRouter(prefix="/v1/tenants/{id}", tags=["endpoints"], route_class=KeyedRoute)

_Key = Annotated[ApiKey, key_with("endpoints")]
_SecretsKey = Annotated[ApiKey, key_with("secrets")]
_Tenant = Annotated[TenantId, Path(description="The tenant's id.")]
_Endpoint = Annotated[str, Path(description="The endpoint's id.")]
_READ: Final = ("not-found", "misconfigured", "ledger-unavailable")
_WRITE: Final = (*BODY_PROBLEMS, *_READ)
_ONE: Final = "/endpoints/{endpoint}"


@contextmanager
def _endpoints(key: ApiKey, services: Services) -> Iterator[Endpoints]:
    require_listed("channel", "webhook", key.channels)
    dry_run, by = key.test or key.isolated, f"api:{key.name}"
    try:
        yield Endpoints(services.settings, by=by, stores=services.stores, dry_run=dry_run)
    except NotFound as error:
        text = str(error)
        raise ProblemError("not-found", text[0].upper() + text[1:]) from None


def _summary(endpoint: Endpoint, key: ApiKey) -> EndpointSummary:
    is_hidden = endpoint.profile and "secrets" not in key.scopes
    return EndpointSummary(**asdict(endpoint) | ({"url": mask(endpoint.url)} if is_hidden else {}))


@router.post(
    "/endpoints",
    status_code=201,
    response_description="The endpoint, with its secret.",
    responses=documented([*_WRITE, "id-reused", "broker-unavailable"]),
)
def create_endpoint(
    id: _Tenant, new: NewEndpoint, key: _Key, services: ServicesDep
) -> EndpointSummary:
    """Stores an endpoint, which gets the tenant's events from now on. Keep its secret: only a key
    with the scope `secrets` can read it later."""
    with _endpoints(key, services) as endpoints:
        return EndpointSummary(**asdict(endpoints.create(id, **dict(new))))


@router.get("/endpoints", response_description="The endpoints.", responses=documented(_READ))
def list_endpoints(id: _Tenant, key: _Key, services: ServicesDep) -> EndpointList:
    """Lists a tenant's endpoints."""
    with _endpoints(key, services) as endpoints:
        return EndpointList(endpoints=[_summary(e, key) for e in endpoints.list(id)])


@router.get(_ONE, response_description="The endpoint.", responses=documented(_READ))
def get_endpoint(
    id: _Tenant, endpoint: _Endpoint, key: _Key, services: ServicesDep
) -> EndpointSummary:
    """Returns an endpoint, without its secret."""
    with _endpoints(key, services) as endpoints:
        return _summary(endpoints.get(id, endpoint), key)


@router.patch(
    _ONE,
    response_description="The endpoint.",
    responses=documented([*_WRITE, "broker-unavailable"]),
)
def update_endpoint(
    id: _Tenant, endpoint: _Endpoint, changes: EndpointChanges, key: _Key, services: ServicesDep
) -> EndpointSummary:
    """Changes an endpoint. Retries use the new URL. While it is disabled, its deliveries
    fail; they can be resent after it is enabled."""
    with _endpoints(key, services) as endpoints:
        return _summary(endpoints.update(id, endpoint, **dict(changes)), key)


@router.delete(
    _ONE,
    status_code=204,
    response_description="The endpoint is deleted, or was not stored.",
    responses=documented(["ledger-unavailable"]),
)
def delete_endpoint(id: _Tenant, endpoint: _Endpoint, key: _Key, services: ServicesDep) -> None:
    """Deletes an endpoint. Its deliveries that still wait end as `skipped`."""
    with _endpoints(key, services) as endpoints:
        endpoints.delete(id, endpoint)


@router.post(
    f"{_ONE}/rotate",
    response_description="The endpoint, with its new secret.",
    responses=documented(_WRITE),
)
def rotate_secret(
    id: _Tenant, endpoint: _Endpoint, rotation: Rotation, key: _Key, services: ServicesDep
) -> EndpointSummary:
    """Gives an endpoint a new secret. For a day, each request has a signature from both."""
    with _endpoints(key, services) as endpoints:
        return EndpointSummary(**asdict(endpoints.rotate(id, endpoint, **dict(rotation))))


@router.get(
    f"{_ONE}/secret",
    response_description="The secret.",
    dependencies=[ArchiveSlot],
    responses=documented([*_READ, "archive-unavailable"]),
)
def get_secret(
    id: _Tenant, endpoint: _Endpoint, key: _SecretsKey, services: ServicesDep, response: Response
) -> EndpointSecret:
    """Returns an endpoint's secret, and records that in the audit log."""
    response.headers["Cache-Control"] = "no-store"
    with _endpoints(key, services) as endpoints:
        return EndpointSecret(secret=endpoints.secret(id, endpoint))


@router.post(
    f"{_ONE}/test",
    status_code=202,
    response_description="Accepted. The id is that of the delivery.",
    responses=documented([*SEND_PROBLEMS, "not-found"]),
)
def send_test_event(
    id: _Tenant, endpoint: _Endpoint, key: _Key, services: ServicesDep, rate: RateDep
) -> AcceptedNotification:
    """Sends an event of the type `endpoint.test` to this endpoint alone. A disabled endpoint gets
    one attempt, and stays disabled."""
    with _endpoints(key, services) as endpoints:
        stored = endpoints.stored(id, endpoint)
    rate.take(key)
    sent = send_test(
        stored, services.stores, services.client, prefix=f"{key.name}:", callback=key.callback
    )
    return AcceptedNotification(id=sent, state=State.QUEUED, duplicate=False)


@router.post(
    f"{_ONE}/resend",
    response_description="They are queued again.",
    dependencies=[ArchiveSlot],
    responses=documented([*SEND_PROBLEMS, "not-found", "archive-unavailable"]),
)
def resend_failures(
    id: _Tenant,
    endpoint: _Endpoint,
    wanted: ResendRequest,
    key: _Key,
    services: ServicesDep,
    rate: RateDep,
) -> ResendResult:
    """Sends an enabled endpoint the deliveries that have failed, that it has missed, or that wait
    for a retry. Each keeps its `webhook-id`."""
    with _endpoints(key, services) as endpoints:
        stored = endpoints.stored(id, endpoint)
        rate.take(key)
        by = f"api:{key.name}"
        done = resend(stored, wanted.since, services.stores, by=by, delivery=wanted.delivery)
    return ResendResult(**done._asdict())


@router.get(
    f"{_ONE}/deliveries",
    response_description="One page.",
    dependencies=[ArchiveSlot],
    responses=documented([*_READ, "archive-unavailable"]),
)
def get_deliveries(
    id: _Tenant,
    endpoint: _Endpoint,
    query: Annotated[_PageRequest, Query()],
    key: _Key,
    services: ServicesDep,
) -> DeliveryPage:
    """Lists the deliveries that have had an attempt or were missed, while they have records."""
    with _endpoints(key, services) as endpoints:
        stored = endpoints.stored(id, endpoint)
    found, following = list_deliveries(stored, services.stores, **dict(query))
    return DeliveryPage(deliveries=[DeliverySummary(**asdict(e)) for e in found], next=following)
