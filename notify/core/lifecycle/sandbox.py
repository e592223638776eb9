"""Tells whether a notification went to the sandbox instead of its real recipient.

The sandbox is Notify's built-in fake provider, for development and tests. A notification that it
has accepted looks sent, so the provider's name and message id are used to tell the difference.
"""

import re
from collections.abc import Container
from typing import Final

SANDBOX_SERVICES: Final = ("push", "whatsapp")
"""The channels for which the sandbox imitates the real vendors' APIs."""
DIVERTED: Final = "sandbox:"
"""The prefix that Notify adds to a message's ``provider_id`` if the provider's setting ``sandbox``
has redirected the request from its real address to the sandbox.
"""
_SANDBOX_ID: Final = re.compile(r"(?:sms|email)-[0-9]{6,}")


def went_to_sandbox(
    provider: str | None, provider_id: str | None, names: Container[str] = ()
) -> bool:
    """Whether ``provider_id``, the id that the provider gave a message, came from the sandbox.

    ``names`` are the providers that are currently configured to use the sandbox. The name alone
    proves nothing, because the provider may have used a real server at the time of the send.
    """
    id = provider_id or ""
    is_likely = provider is not None and (provider.startswith("sandbox") or provider in names)
    return id.startswith(DIVERTED) or (is_likely and bool(_SANDBOX_ID.fullmatch(id)))
