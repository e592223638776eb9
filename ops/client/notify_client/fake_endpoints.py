"""The endpoints and events of ``FakeClient``."""

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from typing import Any
from uuid import uuid4

from notify_client.errors import IdReused, InvalidRequest, NotFound

_TYPE = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_PATTERN = rf"\*|{_TYPE}(?:(?<=\.)\*)?"


class FakeEndpoints:
    """Responds to requests below ``/tenants/ID``. It checks no URL, and every delivery succeeds."""

    def __init__(self, prefix: str, set_status: Callable[..., None]) -> None:
        self._prefix = prefix
        self._set_status = set_status
        self._stored: dict[str, dict[str, dict[str, Any]]] = {}
        self._deliveries: dict[tuple[str, str], list[dict[str, Any]]] = {}
        self.events: dict[str, dict[str, Any]] = {}

    def respond(
        self, method: str, tenant: str, below: Sequence[str], content: Mapping[str, Any]
    ) -> Any:
        own = self._stored.setdefault(tenant, {})
        for each in content.get("events") or ():
            _require("events", _PATTERN, each)
        match method, below:
            case "POST", ["events"]:
                return self._send(tenant, content)
            case "GET", ["endpoints"]:
                return {"endpoints": [each | {"secret": None} for each in own.values()]}
            case "POST", ["endpoints"]:
                new = {**content, "tenant": tenant, "enabled": True, "created_at": _now()}
                stored = own.setdefault(content["id"], new)
                if any(stored[name] != value for name, value in content.items()):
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
        if action in ("test", "resend") and not endpoint["enabled"]:
            raise InvalidRequest("The endpoint is disabled; enable it first", type="invalid")
        match action:
            case "PATCH":
                endpoint |= {name: value for name, value in content.items() if value is not None}
                off = not endpoint["enabled"]
                endpoint["disabled_reason"] = "disabled" if off else None
                endpoint["disabled_at"] = (endpoint.get("disabled_at") or _now()) if off else None
            case "rotate":
                endpoint["secret"] = content["secret"]
                return dict(endpoint)
            case "secret":
                return {"secret": endpoint["secret"]}
            case "test":
                id = self._deliver(endpoint, f"{self._prefix}test-{uuid4().hex}", "endpoint.test")
                return {"id": id, "state": "queued"}
            case "resend":
                return {"resent": 0, "more": False}
            case "deliveries":
                found = self._deliveries.get((endpoint["tenant"], endpoint["id"]), [])
                return {"deliveries": found[::-1], "next": None}
        return endpoint | {"secret": None}

    def _send(self, tenant: str, content: Mapping[str, Any]) -> dict[str, Any]:
        _require("type", _TYPE, content["type"])
        id = self._prefix + str(content["id"]).removeprefix(self._prefix)
        event, earlier = {**content, "id": id, "tenant": tenant}, self.events.get(id)
        if earlier not in (None, event):
            raise IdReused("The id belongs to another event", type="id-reused")
        if earlier is None:
            self.events[id] = event
            wanting = [e for e in self._stored[tenant].values() if _wants(e, event["type"])]
            state, reason = ("routed", None) if wanting else ("skipped", "no_endpoint")
            self._set_status(
                id, kind="event", state=state, reason=reason, channel="webhook", tenant=tenant
            )
            for each in wanting:
                self._deliver(each, id, event["type"])
        return {"id": id, "state": "queued", "duplicate": earlier is not None}

    def _deliver(self, endpoint: Mapping[str, Any], event: str, type: str) -> str:
        id, now = f"{event}:{endpoint['id']}", _now()
        delivery = {"id": id, "event": event, "type": type, "state": "sent", "code": 200}
        listed = self._deliveries.setdefault((endpoint["tenant"], endpoint["id"]), [])
        listed.append(delivery | {"created_at": now, "changed_at": now})
        self._set_status(
            id,
            kind="delivery",
            parent=event,
            state="sent",
            channel="webhook",
            tenant=endpoint["tenant"],
        )
        return id


def _wants(endpoint: Mapping[str, Any], type: str) -> bool:
    patterns = endpoint["events"] or ["*"]
    return endpoint["enabled"] and any(fnmatchcase(type, each) for each in patterns)


def _require(field: str, pattern: str, value: Any) -> None:
    if not isinstance(value, str) or not re.fullmatch(pattern, value):
        raise InvalidRequest(f"{field}: must be like invoice.paid", type="invalid")


def _now() -> str:
    return datetime.now(UTC).isoformat()
