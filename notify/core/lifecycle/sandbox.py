"""Tells from a notification's record whether the sandbox got it instead of its recipient."""

import re
from collections.abc import Container
from typing import Final

SANDBOX_SERVICES: Final = ("push", "whatsapp")
"""The channels whose vendors the sandbox plays in their own formats."""
DIVERTED: Final = "sandbox:"
"""The prefix of the provider's id for a request that the setting ``sandbox`` has diverted."""
_SANDBOX_ID: Final = re.compile(r"(?:sms|email)-[0-9]{6,}")


def went_to_sandbox(
    provider: str | None, provider_id: str | None, names: Container[str] = ()
) -> bool:
    """Whether the sandbox issued this provider id.

    ``names`` are the providers that point at it now. A name alone proves nothing, because the
    provider may have pointed at a real server then.
    """
    id = provider_id or ""
    is_likely = provider is not None and (provider.startswith("sandbox") or provider in names)
    return id.startswith(DIVERTED) or (is_likely and bool(_SANDBOX_ID.fullmatch(id)))
