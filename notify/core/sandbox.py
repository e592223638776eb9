"""Tells from a notification's record whether the sandbox got it instead of its recipient."""

import re
from typing import Final

DIVERTED: Final = "sandbox:"
"""Begins the provider's id of a request that the key ``sandbox`` has diverted."""
_SANDBOX_ID: Final = re.compile(r"(?:sms|email)-[0-9]{6,}")


def went_to_sandbox(provider: str | None, provider_id: str | None) -> bool:
    """The configuration cannot tell this, because it may have changed since.

    The name alone proves nothing: a shipped provider may have been pointed at a real server.
    """
    id = provider_id or ""
    is_shipped = (provider or "").startswith("sandbox")
    return id.startswith(DIVERTED) or (is_shipped and bool(_SANDBOX_ID.fullmatch(id)))
