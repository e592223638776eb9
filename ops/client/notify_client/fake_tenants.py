"""The tenants of ``FakeClient``."""

from collections.abc import Mapping
from typing import Any

from notify_client.errors import NotFound
from notify_client.fake_checks import check_fields, check_profile, check_tenant_id
from notify_client.tenants import TenantFields


class FakeTenants:
    """Responds to requests below ``/tenants``. It checks neither senders nor categories."""

    def __init__(self) -> None:
        self.stored: dict[str, dict[str, Any]] = {}

    def respond(self, method: str, id: str | None, content: Mapping[str, Any]) -> Any:
        if id is None:
            return {"tenants": [self.stored[each] for each in sorted(self.stored)], "next": None}
        check_tenant_id(id, "id")
        if method == "DELETE":
            return self.stored.pop(id, None) and None
        if method == "PUT" or (method == "PATCH" and id in self.stored):
            check_fields(content, TenantFields.__annotations__)
            check_profile(content)
            self.stored[id] = _merged({"id": id} if method == "PUT" else self.stored[id], content)
        if id not in self.stored:
            raise NotFound("No tenant is stored under this id", type="not-found")
        return self.stored[id]

    def switches_off(self, id: str | None, category: str, channel: str) -> bool:
        defaults = self.stored.get(id or "", {}).get("preferences", {}).get(category, {})
        return defaults.get(channel, defaults.get("*")) is False


def _merged(old: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Applies changes at every level, and leaves out what is empty."""
    new = dict(old)
    for name, value in changes.items():
        new[name] = _merged(old.get(name, {}), value) if isinstance(value, dict) else value
    return {name: value for name, value in new.items() if value not in (None, "", {})}
