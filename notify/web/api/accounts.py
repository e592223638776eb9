"""``/v1/tenants/ID/accounts``: tenants' own accounts at providers. No response has a secret.

The docstrings here are those of the OpenAPI document.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from datetime import datetime
from typing import Annotated, Final, Literal

from fastapi import APIRouter, Path
from pydantic import Field

from notify.config.accounts import account_provider
from notify.config.api_keys import ApiKey
from notify.errors import NotFound
from notify.intake.permissions import require_listed
from notify.operations.tenants.accounts import Accounts
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, key_with
from notify.web.api.inputs import TenantId
from notify.web.api.models import _Answer, _Request
from notify.web.api.problems import ProblemError, documented
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/v1/tenants/{id}/accounts", tags=["tenants"], route_class=KeyedRoute)

_Key = Annotated[ApiKey, key_with("accounts")]
_Tenant = Annotated[TenantId, Path(description="The tenant's id.")]
_Provider = Annotated[
    str, Path(max_length=64, description="A provider with `tenant_values` or `tenant_secrets`.")
]
_PROBLEMS: Final = ("not-found", "misconfigured", "ledger-unavailable")


class AccountFields(_Request):
    values: dict[str, str] = Field(default_factory=dict, examples=[{"sender": "+15005550006"}])
    """By the names in the provider's `tenant_values`. They replace the stored ones."""
    secrets: dict[str, str] | None = Field(None, repr=False)
    """By the names in its `tenant_secrets`. Without this field, the stored ones stay."""


class TenantAccount(_Answer):
    """A tenant's own account at a provider, without its secrets."""

    tenant: str
    provider: str
    channel: str
    values: dict[str, str]
    secret_names: list[str]
    state: Literal["ok", "failing"]
    """`failing` after a denial or three failures in a row, until a success or the next `PUT`."""
    problem: str | None
    """Why it cannot be used at all: it cannot be decrypted, or no longer fits its provider."""
    receipts_url: str | None
    """Enter it at the vendor, for receipts and replies. An account with secrets has its own;
    otherwise it is the provider's, which is not for a tenant's eyes."""
    changed_at: datetime


class AccountList(_Answer):
    accounts: list[TenantAccount]


@contextmanager
def _accounts(key: ApiKey, services: Services) -> Iterator[Accounts]:
    dry_run, by = key.test or key.isolated, f"api:{key.name}"
    try:
        yield Accounts(services.settings, by=by, stores=services.stores, dry_run=dry_run)
    except NotFound as error:
        text = str(error)
        raise ProblemError("not-found", text[0].upper() + text[1:]) from None


@router.get("", response_description="Its accounts.", responses=documented(_PROBLEMS))
def list_accounts(id: _Tenant, key: _Key, services: ServicesDep) -> AccountList:
    """Lists a tenant's accounts on the key's channels."""
    with _accounts(key, services) as accounts:
        found = [e for e in accounts.list(id) if key.channels is None or e.channel in key.channels]
    return AccountList(accounts=[TenantAccount(**asdict(each)) for each in found])


@router.put(
    "/{provider}",
    response_description="The account is stored.",
    responses=documented([*BODY_PROBLEMS, *_PROBLEMS]),
)
def put_account(
    id: _Tenant, provider: _Provider, fields: AccountFields, key: _Key, services: ServicesDep
) -> TenantAccount:
    """Stores the account through which a stored tenant sends, also the messages that wait.

    A number that another tenant or provider has is refused.
    """
    if found := account_provider(services.settings, provider):
        require_listed("channel", found[0], key.channels)
    with _accounts(key, services) as accounts:
        stored = accounts.set(id, provider, values=fields.values, secrets=fields.secrets)
    return TenantAccount(**asdict(stored))


@router.get("/{provider}", response_description="The account.", responses=documented(_PROBLEMS))
def get_account(
    id: _Tenant, provider: _Provider, key: _Key, services: ServicesDep
) -> TenantAccount:
    """Returns a tenant's account at a provider."""
    with _accounts(key, services) as accounts:
        found = accounts.get(id, provider)
    require_listed("channel", found.channel, key.channels)
    return TenantAccount(**asdict(found))


@router.delete(
    "/{provider}",
    status_code=204,
    response_description="The account is deleted, or was not stored.",
    responses=documented(["ledger-unavailable"]),
)
def delete_account(id: _Tenant, provider: _Provider, key: _Key, services: ServicesDep) -> None:
    """Deletes an account. Its queued messages fail, and later ones use the other providers.

    Whoever has replied STOP to it still gets none of the tenant's messages.
    """
    if key.channels is not None and (stored := services.stores.tenants.get(id).account(provider)):
        require_listed("channel", stored.channel, key.channels)
    with _accounts(key, services) as accounts:
        accounts.delete(id, provider)
