"""How a recipient appears in logs, lists and records."""

import re
from typing import Final

# A device's token is random, and so long that its end tells devices apart but reveals nothing.
_DEVICE_TOKEN: Final = re.compile(r"([a-z0-9][a-z0-9-]{0,31}):[\w:.-]{56,}([\w-]{4})", re.ASCII)


def mask(recipient: str) -> str:
    """Hides most of a recipient: only a person who already knows it can recognise it."""
    if recipient.startswith("+") and recipient[1:].isdigit():  # as most are
        return f"{recipient[:3]}***{recipient[-2:]}"
    scheme, found, rest = recipient.partition("://")
    if found:
        host = re.split(r"[/?#]", rest, maxsplit=1)[0].rpartition("@")[2]
        return f"{scheme}://{host}/***"
    if device := _DEVICE_TOKEN.fullmatch(recipient):
        return f"{device[1]}:***{device[2]}"
    local, at, domain = recipient.partition("@")
    if at:
        return f"{local[:1]}***@{domain}"
    return f"{recipient[:3]}***{recipient[-2:]}" if recipient.startswith("+") else "***"
