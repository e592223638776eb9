"""The endpoints and events of ``FakeClient``."""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

from notify_client.endpoints import EventFields
from notify_client.errors import IdReused, InvalidRequest, NotFound
from notify_client.fake_checks import check_endpoint, check_event, check_fields, require

_MAX_ENDPOINTS = 50


class FakeEndpoints:
    """Responds to requests below ``/tenants/ID``.

    It accepts any host, and every attempt succeeds.
    """

    def __init__(self, prefix: str, set_status: Callable[..., None]) -> None:
        self._prefix = prefix
        self._set_status = set_status
        self._stored: dict[str, dict[str, dict[str, Any]]] = {}
        self._deliveries: dict[tuple[str, str], dict[str, dict[str, Any]]] = {}
        self.cancelled: set[str] = set()
        self.events: dict[str, dict[str, Any]] = {}

    def respond(
        self, method: str, tenant: str, below: Sequence[str], content: Mapping[str, Any]
    ) -> Any:
        own = self._stored.setdefault(tenant, {})
        if below[0] == "endpoints":
            check_endpoint(content)
        match method, below:
            case "POST", ["events"]:
                return self._send(tenant, content)
            case "GET", ["endpoints"]:
                return {"endpoints": [each | {"secret": None} for each in own.values()]}
            case "POST", ["endpoints"]:
                has_room = content["id"] in own or len(own) < _MAX_ENDPOINTS
                require(has_room, "tenant", f"has {_MAX_ENDPOINTS} endpoints, which is the most")
                new = {**content, "tenant": tenant, "enabled": True, "created_at": _now()}
                new["header_names"] = [*new.get("headers", ())]
                stored = own.setdefault(content["id"], new)
                if any(stored.get(name) != value for name, value in content.items()):
                    raise IdReused("The id belongs to another endpoint", type="id-reused")
                return dict(stored)
            case "DELETE", ["endpoints", id]:
                self._deliveries.pop((tenant, id), None)
                return own.pop(id, None) and None
        if (endpoint := own.get(below[1])) is None:
            raise NotFound("The tenant has no such endpoint", type="not-found")
        return self._act(endpoint, below[2] if below[2:] else method, content)

    def forget(self, tenant: str) -> None:
        for id in self._stored.pop(tenant, {}):
            self._deliveries.pop((tenant, id), None)

    def _act(self, endpoint: dict[str, Any], action: str, content: Mapping[str, Any]) -> Any:
        match action:
            case "PATCH":
                check_endpoint({**content, "profile": endpoint["profile"]})
                if _origin(content.get("url") or endpoint["url"]) != _origin(endpoint["url"]):
                    endpoint |= {"headers": {}, "success_codes": []}
                endpoint |= {name: value for name, value in content.items() if value is not None}
                endpoint["header_names"] = [*endpoint.get("headers", ())]
                off = not endpoint["enabled"]
                endpoint["disabled_reason"] = "disabled" if off else None
                endpoint["disabled_at"] = (endpoint.get("disabled_at") or _now()) if off else None
            case "rotate":
                check_endpoint({**content, "profile": endpoint["profile"]})
                endpoint["secret"] = content["secret"]
                return dict(endpoint)
            case "secret":
                return {"secret": endpoint["secret"]}
            case "test":
                id = self._deliver(endpoint, f"{self._prefix}test-{uuid4().hex}", "endpoint.test")
                return {"id": id, "state": "queued"}
            case "resend":
                return {"resent": self._resend(endpoint, content), "more": False}
            case "deliveries":
                return {"deliveries": [*reversed(self._listed(endpoint).values())], "next": None}
        return endpoint | {"secret": None}

    def _listed(self, endpoint: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
        return self._deliveries.setdefault((endpoint["tenant"], endpoint["id"]), {})

    def _resend(self, endpoint: Mapping[str, Any], wanted: Mapping[str, Any]) -> int:
        since, id, listed = wanted.get("since"), wanted.get("delivery"), self._listed(endpoint)
        if (since is None) == (id is None):
            raise InvalidRequest("since: give either it or a delivery", type="invalid")
        if not endpoint["enabled"]:
            raise InvalidRequest("The endpoint is disabled; enable it first", type="invalid")
        if since is not None:
            if (start := datetime.fromisoformat(since)).tzinfo is None:
                raise InvalidRequest("since: needs an offset", type="invalid")
            chosen = [
                e for e in listed.values() if datetime.fromisoformat(e["changed_at"]) >= start
            ]
        elif id in listed:
            chosen = [listed[id]]
        else:
            raise NotFound("The endpoint has no such delivery", type="not-found")
        missed = [e for e in chosen if e["state"] == "failed" and e["event"] not in self.cancelled]
        for each in missed:
            self._deliver(endpoint, each["event"], each["type"])
        return len(missed)

    def _send(self, tenant: str, content: Mapping[str, Any]) -> dict[str, Any]:
        id = self._prefix + str(content["id"]).removeprefix(self._prefix)
        check_fields(content, {"type", "data", *EventFields.__annotations__})
        check_event(content, id)
        event, earlier = {**content, "id": id, "tenant": tenant}, self.events.get(id)
        if earlier not in (None, event):
            raise IdReused("The id belongs to another event", type="id-reused")
        if earlier is None:
            self.events[id] = event
            wanting = [e for e in self._stored[tenant].values() if _wants(e, event["type"])]
            is_routed = any(each["enabled"] for each in wanting)
            state, reason = ("routed", None) if is_routed else ("skipped", "no_endpoint")
            self._set_status(
                id, kind="event", state=state, reason=reason, channel="webhook", tenant=tenant
            )
            for each in wanting:
                self._deliver(each, id, event["type"], missed=not each["enabled"])
        return {"id": id, "state": "queued", "duplicate": earlier is not None}

    def _deliver(
        self, endpoint: Mapping[str, Any], event: str, type: str, *, missed: bool = False
    ) -> str:
        id, now = f"{event}:{endpoint['id']}", _now()
        state, reason = ("failed", "endpoint_disabled") if missed else ("sent", None)
        listed = self._listed(endpoint)
        delivery = listed.pop(id, {"id": id, "event": event, "type": type, "created_at": now})
        listed[id] = delivery | {"state": state, "reason": reason, "changed_at": now}
        if not missed:
            listed[id] |= {"code": 200, "attempts": [{"at": now, "outcome": "sent", "code": 200}]}
        self._set_status(
            id,
            kind="delivery",
            parent=event,
            state=state,
            reason=reason,
            channel="webhook",
            tenant=endpoint["tenant"],
        )
        return id


def _wants(endpoint: Mapping[str, Any], type: str) -> bool:
    patterns = endpoint["events"] or ["*"]
    return any(fnmatchcase(type, each) for each in patterns)


def _origin(url: str) -> tuple[str, str]:
    scheme, host, *_ = urlsplit(url.lower())
    return scheme, host.removesuffix(":443" if scheme == "https" else ":80")


def _now() -> str:
    return datetime.now(UTC).isoformat()
