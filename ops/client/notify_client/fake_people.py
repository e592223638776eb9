"""The stored people of ``FakeClient``."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any, Final

from notify_client.errors import NotFound
from notify_client.fake_checks import check_fields, check_profile
from notify_client.people import PersonFields

_FIELDS: Final = tuple(PersonFields.__annotations__)
_ADDRESSES: Final = ("email", "sms", "whatsapp", "webhook")
# Replacing a person changes these only if they are given.
_KEPT: Final = ("name", "properties", "whatsapp")
# The digit that one form of a Mexican, Argentine or Brazilian mobile number lacks.
_OPTIONAL_DIGIT: Final = re.compile(
    r"(?<=^52)1(?=\d{10}$)|(?<=^54)9(?=\d{10}$)|(?<=^55\d\d)9(?=[6-9]\d{7}$)"
)


class FakePeople:
    """Responds to requests below ``/people``. It neither checks nor masks addresses."""

    def __init__(self, author: str) -> None:
        self._author = author
        self.channels: set[str] = set()
        """Further channels with addresses, which a real server would know from its own table."""
        self._fields: dict[str, dict[str, Any]] = {}
        self._preferences: dict[str, dict[tuple[str, str, str], dict[str, Any]]] = {}
        self._devices: dict[str, tuple[str, dict[str, Any]]] = {}

    def respond(
        self, method: str, id: str, below: list[str], content: Mapping[str, Any], tenant: str = ""
    ) -> Any:
        now = datetime.now(UTC).isoformat()
        match method, below:
            case "GET", []:
                if id not in self._fields:
                    raise NotFound("No person is stored under this id", type="not-found")
            case "PUT" | "PATCH", []:
                # The outbox adds this to a retried change. The fake keeps no history to check it.
                content = {k: v for k, v in content.items() if k != "unchanged_since"}
                check_fields(content, {*_FIELDS, *self.channels})
                check_profile(content)
                removed = _leaves_whatsapp(self._fields.get(id, {}), content)
                content |= {"whatsapp": None} if removed else {}
                self._store(id, content, replace=method == "PUT")
                return self._person(id) | {"whatsapp_removed": removed}
            case "PATCH", ["preferences"]:
                for category, channels in content.items():
                    self._choose(id, category, channels, now, tenant)
            case "POST", ["devices"]:
                address = content["address"]
                key = sha256(address.encode()).hexdigest()[:12]
                self._devices[address] = id, {"address": address, "key": key, "renewed_at": now}
            case "DELETE", ["devices"]:
                for device in self._devices_of(id):
                    if content["address"] in (device["address"], device["key"]):
                        del self._devices[device["address"]]
                return None
            case "DELETE", []:
                self._erase(id)
                return None
        return self._person(id)

    def choice(self, id: str, category: str, channel: str, tenant: str = "") -> bool | None:
        """The person's choice in general, or for a tenant."""
        stored = self._preferences.get(id, {})
        found = stored.get((tenant, category, channel)) or stored.get((tenant, category, "*"))
        return found["enabled"] if found else None

    def zone_of(self, id: str) -> str | None:
        return self._fields.get(id, {}).get("zone")

    def can_be_reached(self, id: str, channel: str) -> bool:
        given = self._fields.get(id, {})
        known = {name for name in (*_ADDRESSES, *self.channels) if given.get(name)}
        known |= {"push"} if self._devices_of(id) else set()
        return channel == "inbox" or channel in known or not known

    def _store(self, id: str, content: Mapping[str, Any], *, replace: bool) -> None:
        old = self._fields.get(id, {})
        new = ({name: old.get(name) for name in _KEPT} if replace else old) | {**content}
        if not replace and content.get("properties") is not None:
            new["properties"] = {**(old.get("properties") or {}), **content["properties"]}
        # A removed number for SMS still says that both were one phone.
        is_same = new.get("whatsapp") == old.get("whatsapp") and not new.get("sms")
        new["former_sms"] = (old.get("sms") or old.get("former_sms")) if is_same else None
        self._fields[id] = new

    def _choose(
        self, id: str, category: str, channels: Mapping[str, Any], now: str, tenant: str
    ) -> None:
        stored = self._preferences.setdefault(id, {})
        replaced = [key[2] for key in stored if key[:2] == (tenant, category) and "*" in channels]
        for channel, enabled in {**dict.fromkeys(replaced), **channels}.items():
            key = tenant, category, channel
            if enabled is None:
                stored.pop(key, None)
            elif stored.get(key, {}).get("enabled") != enabled:
                choice = {"category": category, "channel": channel, "enabled": enabled}
                stored[key] = choice | {"at": now, "by": self._author, "tenant": tenant or None}

    def _erase(self, id: str) -> None:
        self._fields.pop(id, None)
        for device in self._devices_of(id):
            del self._devices[device["address"]]
        self._preferences[id] = {
            name: each | {"by": ""}
            for name, each in self._preferences.get(id, {}).items()
            if not each["enabled"]
        }

    def _devices_of(self, id: str) -> list[dict[str, Any]]:
        return [device for owner, device in self._devices.values() if owner == id]

    def _person(self, id: str) -> dict[str, Any]:
        given = self._fields.setdefault(id, {})
        fields = {name: given.get(name) or None for name in (*_FIELDS, *self.channels)}
        quiet = fields["quiet"] or []
        chosen = [each for _, each in sorted(self._preferences.get(id, {}).items())]
        properties = (fields["properties"] or {}).items()
        return fields | {
            "properties": {name: value for name, value in properties if value not in (None, "")},
            "id": id,
            "whatsapp_removed": False,
            "quiet": [quiet] if isinstance(quiet, str) else quiet,
            "devices": self._devices_of(id),
            "preferences": [each for each in chosen if not each["tenant"]],
            "tenant_preferences": [each for each in chosen if each["tenant"]],
        }


def _leaves_whatsapp(stored: Mapping[str, Any], given: Mapping[str, Any]) -> bool:
    """Whether only ``sms`` gets another number, although ``whatsapp`` was the same one."""
    sms = stored.get("sms") or stored.get("former_sms")
    old, whatsapp, new = (
        _OPTIONAL_DIGIT.sub("", re.sub(r"\(0\)|\D", "", str(each or "")))
        for each in (sms, stored.get("whatsapp"), given.get("sms"))
    )
    return "whatsapp" not in given and bool(old and new) and old == whatsapp != new
