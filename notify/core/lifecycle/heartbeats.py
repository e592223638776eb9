"""Recognises heartbeats: the exporter's test messages, which never reach a provider."""

from collections.abc import Mapping
from typing import Any, Final

from notify.core.channels import NULL_RECIPIENTS

HEARTBEAT: Final = "notify-heartbeat"
"""The header that marks a heartbeat."""
HEARTBEAT_ID: Final = "heartbeat:"
# Seconds for which the ledger keeps a heartbeat: long enough for the exporter to see the result.
HEARTBEAT_RETENTION: Final = 600.0


def is_heartbeat(
    headers: Mapping[str, Any], id: str | None, channel: str | None, recipient: str | None
) -> bool:
    """Whether header, id and recipient all mark the message as a heartbeat.

    The header alone must neither keep a notification from its recipient nor use up another
    notification's id.
    """
    null, has_prefix = NULL_RECIPIENTS.get(channel or ""), (id or "").startswith(HEARTBEAT_ID)
    return headers.get(HEARTBEAT) is True and has_prefix and null is not None and recipient == null
