"""The tenants' accounts of ``FakeClient``."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from notify_client.errors import NotFound
from notify_client.fake_checks import check_tenant_id, require
from notify_client.fake_site import ExportedSite

_LONGEST: Final = {"values": 256, "secrets": 8192}


class FakeAccounts:
    """Responds to requests below ``/tenants/ID/accounts``. It keeps only the secrets' names.

    Without a site, it takes any provider for one on the channel sms, with any names.
    """

    def __init__(self, site: ExportedSite | None) -> None:
        self._providers = site.account_providers if site else None
        self._stored: dict[tuple[str, str], dict[str, Any]] = {}

    def respond(
        self, method: str, tenant: str, provider: str | None, content: Mapping[str, Any]
    ) -> Any:
        check_tenant_id(tenant, "id")
        if provider is None:
            return {"accounts": [self._stored[e] for e in sorted(self._stored) if e[0] == tenant]}
        if method == "DELETE":
            return self._stored.pop((tenant, provider), None) and None
        if method == "PUT":
            self._put(tenant, provider, content)
        if (tenant, provider) not in self._stored:
            raise NotFound(f"The tenant {tenant} has no account at this provider", type="not-found")
        return self._stored[tenant, provider]

    def forget(self, tenant: str) -> None:
        self._stored = {key: each for key, each in self._stored.items() if key[0] != tenant}

    def _put(self, tenant: str, provider: str, new: Mapping[str, Any]) -> None:
        if self._providers is not None and provider not in self._providers:
            detail = "There is no such provider with tenant_values or tenant_secrets"
            raise NotFound(detail, type="not-found")
        known = (self._providers or {}).get(provider, {"channel": "sms"})
        for key, longest in _LONGEST.items():
            for name, text in new.get(key, {}).items():
                is_listed = name in known.get(key, [name])
                require(is_listed, f"{key}/{name}", f"is not among the tenant_{key}")
                is_text = isinstance(text, str) and 0 < len(text) <= longest
                require(is_text, f"{key}/{name}", f"must be text of 1 to {longest} characters")
                require(text == text.strip(), f"{key}/{name}", "must have no spaces at its ends")
        kept = self._stored.get((tenant, provider), {}).get("secret_names", [])
        secrets = sorted(new.get("secrets", kept))
        require(bool(new["values"] or secrets), "values", "must not be empty")
        others = (each for key, each in self._stored.items() if key != (tenant, provider))
        taken = {_number(each["values"]) for each in others if each["channel"] == known["channel"]}
        number = _number(new["values"])
        require(not number or number not in taken, "values/sender", "belongs to another tenant")
        url = f"https://notify.invalid/receipts/{provider}/token"
        self._stored[tenant, provider] = {
            "tenant": tenant,
            "provider": provider,
            "channel": known["channel"],
            "values": new["values"],
            "secret_names": secrets,
            "state": "ok",
            "receipts_url": f"{url}?tenant={tenant}" if secrets else url,
            "changed_at": datetime.now(UTC).isoformat(),
        }


def _number(values: Mapping[str, str]) -> str:
    digits = re.sub(r"[+ ().-]", "", values.get("sender", ""))
    return digits if digits.isdecimal() else ""
