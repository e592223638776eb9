"""Tenants' webhook endpoints."""

import secrets
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Self, TypedDict
from uuid import UUID

from notify_client.people import path_segment
from notify_client.results import Accepted, JsonValue
from notify_client.topics import as_list
from notify_client.transport import Transport


class EventFields(TypedDict, total=False):
    id: str | int | UUID
    priority: str
    labels: Mapping[str, str | int | UUID]


@dataclass(frozen=True, kw_only=True)
class Endpoint(JsonValue):
    """A tenant's webhook endpoint.

    Empty ``events`` mean all event types. Only ``create`` and ``rotate`` set ``secret``.
    """

    id: str
    tenant: str
    url: str = field(repr=False)
    events: Sequence[str] = ()
    profile: str | None = None
    enabled: bool = True
    disabled_reason: str | None = None
    disabled_at: datetime | None = None
    created_at: datetime | None = None
    secret: str | None = field(default=None, repr=False)
    header_names: Sequence[str] = ()
    success_codes: Sequence[int] = ()


@dataclass(frozen=True, kw_only=True)
class DeliveryAttempt(JsonValue):
    """One attempt at a delivery, whose ``outcome`` is "sent", "failed" or "unknown".

    After a failure, ``response`` has the beginning of the response's body.
    """

    outcome: str
    at: datetime | None = None
    code: int | None = None
    reason: str | None = None
    response: str | None = None


@dataclass(frozen=True, kw_only=True)
class Delivery(JsonValue):
    """An event at one endpoint. ``id`` is its ``webhook-id``, and ``code`` an HTTP status."""

    id: str
    state: str
    event: str | None = None
    type: str | None = None
    code: int | None = None
    reason: str | None = None
    failed_attempts: int = 0
    created_at: datetime | None = None
    changed_at: datetime | None = None
    attempts: Sequence[DeliveryAttempt] = ()
    next_attempt_at: datetime | None = None

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        attempts = tuple(map(DeliveryAttempt.from_json, values.get("attempts", ())))
        return super().from_json({**values, "attempts": attempts})


class Endpoints:
    """``Client.endpoints``. The key needs the scope ``endpoints``. Methods raise ``NotFound``.

    Ids and secrets are generated here, so that a retry makes no second one.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def create(
        self,
        tenant: str | int | UUID,
        url: str,
        *,
        events: Sequence[str] = (),
        secret: str | None = None,
        profile: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        success_codes: Sequence[int] | None = None,
    ) -> Endpoint:
        """Stores an endpoint, and returns it with its secret. ``profile`` names a chat service.

        ``success_codes`` can have 302 and 303, if it responds so once it has handled an event.
        """
        new = {"url": url, "events": as_list(events), "profile": profile}
        new |= _optional_fields(headers, success_codes)
        new["id"] = f"ep_{secrets.token_hex(10)}" if id is None else id
        new["secret"] = _new_secret() if secret is None and profile is None else secret
        return Endpoint.from_json(self._transport.call("POST", _path(tenant), new))

    def get(self, tenant: str | int | UUID, id: str) -> Endpoint:
        """Returns an endpoint, without its secret."""
        return Endpoint.from_json(self._transport.call("GET", _path(tenant, id)))

    def list(self, tenant: str | int | UUID) -> Sequence[Endpoint]:
        """Returns a tenant's endpoints, oldest first."""
        return [*map(Endpoint.from_json, self._transport.call("GET", _path(tenant))["endpoints"])]

    def update(
        self,
        tenant: str | int | UUID,
        id: str,
        *,
        url: str | None = None,
        events: Sequence[str] | None = None,
        enabled: bool | None = None,
        headers: Mapping[str, str] | None = None,
        success_codes: Sequence[int] | None = None,
    ) -> Endpoint:
        """Changes the given fields of an endpoint. Retries that wait use the new URL.

        ``headers`` and ``success_codes`` replace all that it has. A URL with a new scheme, host or
        port drops both.
        """
        changes = {"url": url, "events": events and as_list(events), "enabled": enabled}
        changes |= _optional_fields(headers, success_codes)
        return Endpoint.from_json(self._transport.call("PATCH", _path(tenant, id), changes))

    def delete(self, tenant: str | int | UUID, id: str) -> None:
        """Deletes an endpoint, if it exists. Its deliveries that still wait are skipped."""
        self._transport.call("DELETE", _path(tenant, id))

    def rotate(
        self, tenant: str | int | UUID, id: str, *, secret: str | None = None, end_old: bool = False
    ) -> Endpoint:
        """Gives an endpoint a new secret, and returns the endpoint with that secret.

        For a day, deliveries are also signed with the old secret, unless ``end_old`` is set.
        """
        rotation = {"secret": _new_secret() if secret is None else secret, "end_old": end_old}
        return Endpoint.from_json(self._post(tenant, id, "rotate", rotation))

    def secret(self, tenant: str | int | UUID, id: str) -> str | None:
        """Returns an endpoint's secret. Needs the scope ``secrets``, and is audit-logged."""
        found: str | None = self._transport.call("GET", f"{_path(tenant, id)}/secret")["secret"]
        return found

    def test(self, tenant: str | int | UUID, id: str) -> Accepted:
        """Sends an event of the type ``endpoint.test`` to this endpoint alone, even if disabled."""
        return Accepted.from_json(self._post(tenant, id, "test"))

    def deliveries(
        self, tenant: str | int | UUID, id: str, *, page_size: int = 50
    ) -> Iterator[Delivery]:
        """Iterates over an endpoint's deliveries, the most recently sent or resent first."""
        path = f"{_path(tenant, id)}/deliveries"
        return map(Delivery.from_json, self._transport.items(path, "deliveries", limit=page_size))

    def resend(
        self,
        tenant: str | int | UUID,
        id: str,
        *,
        since: datetime | None = None,
        delivery: str | None = None,
    ) -> int:
        """Resends the failed and missed deliveries ``since`` a time, or one ``delivery``.

        Returns their number. Deliveries that wait for a retry are sent at once too. One call
        takes up to 1,000 deliveries that have ended.
        """
        wanted = {"since": since, **({} if delivery is None else {"delivery": delivery})}
        return int(self._post(tenant, id, "resend", wanted)["resent"])

    def _post(self, tenant: str | int | UUID, id: str, action: str, content: Any = None) -> Any:
        return self._transport.call("POST", f"{_path(tenant, id)}/{action}", content)


def _optional_fields(
    headers: Mapping[str, str] | None, codes: Sequence[int] | None
) -> dict[str, Any]:
    """Returns those that are given."""
    fields: dict[str, Any] = {} if headers is None else {"headers": dict(headers)}
    return fields if codes is None else fields | {"success_codes": codes}


def _new_secret() -> str:
    return f"whsec_{b64encode(secrets.token_bytes(32)).decode()}"


def _path(tenant: str | int | UUID, id: str | None = None) -> str:
    path = f"/tenants/{path_segment(tenant)}/endpoints"
    return path if id is None else f"{path}/{path_segment(id)}"
