"""Recognizes the sandbox by its address in a provider's table."""

from collections.abc import Mapping
from typing import Any

from notify.config.types import is_loopback


def has_sandbox_address(table: Mapping[str, Any], environ: Mapping[str, str]) -> bool:
    if table.get("type") == "smtp":
        host, port = str(table.get("host")), environ.get("NOTIFY_SANDBOX_SMTP_PORT") or "8026"
        is_its_host = is_loopback(host) or host == environ.get("NOTIFY_SANDBOX_HOST")
        return is_its_host and str(table.get("port")) == port
    values = table.get("values")
    url = environ.get("NOTIFY_SANDBOX_HTTP") or "http://127.0.0.1:8025"
    texts = values.values() if isinstance(values, dict) else ()
    return any(f"{each}/".startswith(f"{url}/") for each in texts)
