"""The tenants' texts of ``FakeClient``."""

import re
from collections.abc import Mapping
from typing import Any

from notify_client.errors import NotFound
from notify_client.fake_checks import check_tenant_id, require
from notify_client.fake_site import ExportedSite


class FakeTexts:
    """Responds to requests below ``/tenants/ID/texts``. It renders no previews.

    With a site, it checks the texts' names, lengths and placeholders.
    """

    def __init__(self, site: ExportedSite | None) -> None:
        self._site = site
        self._stored: dict[tuple[str, str, str], dict[str, str]] = {}

    def respond(
        self, method: str, tenant: str, template: str, language: str, content: Mapping[str, Any]
    ) -> Any:
        check_tenant_id(tenant, "id")
        key = tenant, template, language.lower().replace("_", "-")
        if method == "DELETE":
            return self._stored.pop(key, None) and None
        if method == "PUT":
            self._check(template, content["texts"])
            self._stored[key] = dict(content["texts"])
        if key not in self._stored:
            raise NotFound("The tenant has no such texts", type="not-found")
        return {"template": template, "language": language, "texts": self._stored[key]}

    def forget(self, tenant: str) -> None:
        self._stored = {key: each for key, each in self._stored.items() if key[0] != tenant}

    def _check(self, template: str, texts: Mapping[str, Any]) -> None:
        offered = self._site.texts_of(template) if self._site else None
        require(offered != {}, "template", f"{template} has no [texts]")
        require(texts, "texts", "must not be empty; delete them to use the defaults")
        for name, text in texts.items():
            field = f"texts/{name}"
            require(
                isinstance(text, str) and text.strip(), field, "must be a text that is not empty"
            )
            if offered is not None:
                require(name in offered, "texts", f"may have only {', '.join(offered)}")
                longest, known = offered[name]["max_length"], offered[name]["placeholders"]
                require(len(text) <= longest, field, f"may have at most {longest} characters")
                parts = re.split(r"\{(\w+)\}", text)
                has_braces = re.search("[{}]", "".join(parts[::2]))
                is_known = {*parts[1::2]} <= {*known} and not has_braces
                require(is_known, field, "has an unknown placeholder")
