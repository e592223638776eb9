"""Tenants: customer organizations or brands."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, Self, TypedDict, Unpack
from uuid import UUID

from notify_client.people import Properties, path_segment
from notify_client.previews import Preview
from notify_client.results import JsonValue
from notify_client.transport import Transport


class TenantFields(TypedDict, total=False):
    name: str | None
    logo_url: str | None
    color: str | None
    properties: Properties | None
    sender: str | None
    reply_to: str | None
    preferences: Mapping[str, Mapping[str, bool | None]] | None


@dataclass(frozen=True, kw_only=True)
class Tenant(JsonValue):
    """A stored tenant. ``preferences`` are its defaults, by category and channel."""

    id: str
    name: str | None = None
    logo_url: str | None = None
    color: str | None = None
    properties: Mapping[str, Any] = field(default_factory=dict)
    sender: str | None = None
    reply_to: str | None = None
    preferences: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Account(JsonValue):
    """A tenant's own account at a provider, without its secrets.

    Enter ``receipts_url`` at the vendor, for receipts and replies. ``problem`` says why an account
    cannot be used at all.
    """

    tenant: str
    provider: str
    channel: str
    state: Literal["ok", "failing"]
    changed_at: datetime
    values: Mapping[str, str] = field(default_factory=dict)
    secret_names: Sequence[str] = ()
    receipts_url: str | None = field(default=None, repr=False)
    problem: str | None = None


@dataclass(frozen=True, kw_only=True)
class TenantTexts(JsonValue):
    """A tenant's own wording of a template in one language.

    After storing them, ``previews`` has each channel's content, with the template's samples.
    """

    template: str
    language: str
    texts: Mapping[str, str]
    previews: Mapping[str, Preview] = field(default_factory=dict)

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        previews = {name: Preview.from_json(e) for name, e in values.get("previews", {}).items()}
        return super().from_json({**values, "previews": previews})


class Tenants:
    """``Client.tenants``. The key needs the scope ``tenants``, and for accounts ``accounts``."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def put(self, id: str | int | UUID, **fields: Unpack[TenantFields]) -> Tenant:
        """Stores a tenant. Fields that are left out are removed."""
        return Tenant.from_json(self._transport.call("PUT", _path(id), fields))

    def update(self, id: str | int | UUID, **fields: Unpack[TenantFields]) -> Tenant:
        """Changes only the given fields, properties and preferences; None removes one.

        Raises ``NotFound``.
        """
        return Tenant.from_json(self._transport.call("PATCH", _path(id), fields))

    def get(self, id: str | int | UUID) -> Tenant:
        """Returns a stored tenant. Raises ``NotFound``."""
        return Tenant.from_json(self._transport.call("GET", _path(id)))

    def delete(self, id: str | int | UUID) -> None:
        """Deletes a tenant, if it exists. Its runs and messages that still wait are skipped."""
        self._transport.call("DELETE", _path(id))

    def set_account(
        self,
        id: str | int | UUID,
        provider: str,
        *,
        values: Mapping[str, str] | None = None,
        secrets: Mapping[str, str] | None = None,
    ) -> Account:
        """Stores the account through which a tenant sends. Without ``secrets``, it keeps them.

        Raises ``NotFound`` for an unknown tenant or provider.
        """
        new = {"values": dict(values or {})} | (
            {} if secrets is None else {"secrets": dict(secrets)}
        )
        return Account.from_json(self._transport.call("PUT", _account_path(id, provider), new))

    def account(self, id: str | int | UUID, provider: str) -> Account:
        """Returns a tenant's account at a provider. Raises ``NotFound``."""
        return Account.from_json(self._transport.call("GET", _account_path(id, provider)))

    def accounts(self, id: str | int | UUID) -> Sequence[Account]:
        """Returns all accounts of a tenant. Raises ``NotFound``."""
        found = self._transport.call("GET", f"{_path(id)}/accounts")
        return [*map(Account.from_json, found["accounts"])]

    def delete_account(self, id: str | int | UUID, provider: str) -> None:
        """Deletes an account, if it exists. The messages that are queued for it fail."""
        self._transport.call("DELETE", _account_path(id, provider))

    def set_texts(
        self, id: str | int | UUID, template: str, language: str, texts: Mapping[str, str]
    ) -> TenantTexts:
        """Replaces a tenant's texts for a template and a language. Raises ``NotFound``."""
        path = _texts_path(id, template, language)
        return TenantTexts.from_json(self._transport.call("PUT", path, {"texts": dict(texts)}))

    def texts(self, id: str | int | UUID, template: str, language: str) -> TenantTexts:
        """Returns a tenant's own texts. Raises ``NotFound`` if it has none."""
        path = _texts_path(id, template, language)
        return TenantTexts.from_json(self._transport.call("GET", path))

    def delete_texts(self, id: str | int | UUID, template: str, language: str) -> None:
        """Deletes a tenant's texts, if it has any, so that it gets the defaults."""
        self._transport.call("DELETE", _texts_path(id, template, language))

    def list(self, *, page_size: int = 250) -> Iterator[Tenant]:
        """Iterates over the tenants in the order of their ids, and fetches pages as needed."""
        return map(Tenant.from_json, self._transport.items("/tenants", "tenants", limit=page_size))


def _path(id: str | int | UUID) -> str:
    return f"/tenants/{path_segment(id)}"


def _account_path(id: str | int | UUID, provider: str) -> str:
    return f"{_path(id)}/accounts/{path_segment(provider)}"


def _texts_path(id: str | int | UUID, template: str, language: str) -> str:
    return f"{_path(id)}/texts/{path_segment(template)}/{path_segment(language)}"
