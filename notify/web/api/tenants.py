"""``/v1/tenants``: an application stores its customer organizations or brands.

The docstrings here are those of the OpenAPI document.
"""

from typing import Annotated, Any, Final

from fastapi import APIRouter, Path, Query
from pydantic import Field

from notify.config.api_keys import ApiKey
from notify.errors import InvalidNotification, NotFound
from notify.intake.permissions import authorize_sender
from notify.operations.tenants.tenants import Tenants
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, TenantsKey
from notify.web.api.inputs import TenantId
from notify.web.api.models import _Answer, _PageRequest
from notify.web.api.people_models import TenantChanges, TenantFields
from notify.web.api.problems import ProblemError, documented
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/v1/tenants", tags=["tenants"], route_class=KeyedRoute)

_PathId = Annotated[TenantId, Path(description="The id, which all applications share.")]
_PROBLEMS: Final = ("ledger-unavailable",)


class StoredTenant(_Answer):
    id: str
    name: str | None
    logo_url: str | None
    color: str | None
    properties: dict[str, str | bool | int | float]
    sender: str | None
    reply_to: str | None
    preferences: dict[str, dict[str, bool]]


class TenantQuery(_PageRequest):
    cursor: TenantId | None = None
    """The previous page's `next`."""


class TenantPage(_Answer):
    tenants: list[StoredTenant] = Field(description="In the order of their ids.")
    next: str | None
    """The `cursor` of the next page, or null on the last one."""


def _tenants(key: ApiKey, services: Services) -> Tenants:
    dry_run = key.test or key.isolated
    return Tenants(services.settings, by=f"api:{key.name}", stores=services.stores, dry_run=dry_run)


@router.get("", response_description="One page.", responses=documented(_PROBLEMS))
def list_tenants(
    query: Annotated[TenantQuery, Query()], key: TenantsKey, services: ServicesDep
) -> TenantPage:
    """Lists the tenants."""
    found, following = _tenants(key, services).page(**dict(query))
    return TenantPage(tenants=[StoredTenant(**each.to_json()) for each in found], next=following)


@router.put(
    "/{id}",
    response_description="The tenant is stored.",
    responses=documented([*BODY_PROBLEMS, *_PROBLEMS]),
)
def put_tenant(
    id: _PathId, request: TenantFields, key: TenantsKey, services: ServicesDep
) -> StoredTenant:
    """Stores a tenant, or replaces its fields. Runs that wait use the new ones."""
    return StoredTenant(**_tenants(key, services).put(id, **_fields(id, request, key)).to_json())


@router.patch(
    "/{id}",
    response_description="The tenant is changed.",
    responses=documented([*BODY_PROBLEMS, "not-found", *_PROBLEMS]),
)
def change_tenant(
    id: _PathId, request: TenantChanges, key: TenantsKey, services: ServicesDep
) -> StoredTenant:
    """Changes only the given fields, properties and preferences of a stored tenant."""
    try:
        changed = _tenants(key, services).update(id, **_fields(id, request, key))
    except NotFound:
        raise ProblemError("not-found", "No tenant is stored under this id") from None
    return StoredTenant(**changed.to_json())


def _fields(id: str, request: TenantFields, key: ApiKey) -> dict[str, Any]:
    if request.id not in (None, id):
        raise InvalidNotification("id", "must be the id in the path; an id cannot be changed")
    authorize_sender(request.sender, key)
    return request.model_dump(exclude={"id"}, exclude_unset=True)


@router.get(
    "/{id}", response_description="The tenant.", responses=documented(["not-found", *_PROBLEMS])
)
def get_tenant(id: _PathId, key: TenantsKey, services: ServicesDep) -> StoredTenant:
    """Returns a tenant."""
    try:
        return StoredTenant(**_tenants(key, services).get(id).to_json())
    except NotFound:
        raise ProblemError("not-found", "No tenant is stored under this id") from None


@router.delete(
    "/{id}",
    status_code=204,
    response_description="The tenant is deleted, or was not stored.",
    responses=documented(_PROBLEMS),
)
def delete_tenant(id: _PathId, key: TenantsKey, services: ServicesDep) -> None:
    """Deletes a tenant. Its runs and messages that still wait end as `skipped`.

    People's choices for it, and its inbox items, stay.
    """
    _tenants(key, services).delete(id)
