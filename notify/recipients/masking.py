"""How a recipient appears in logs, lists and records."""

import re


def mask(recipient: str) -> str:
    """Hides most of a recipient: only a person who already knows it can recognise it."""
    scheme, found, rest = recipient.partition("://")
    if found:
        host = re.split(r"[/?#]", rest, maxsplit=1)[0].rpartition("@")[2]
        return f"{scheme}://{host}/***"
    local, at, domain = recipient.partition("@")
    if at:
        return f"{local[:1]}***@{domain}"
    return f"{recipient[:3]}***{recipient[-2:]}" if recipient.startswith("+") else "***"
