"""Recognizes heartbeats: synthetic messages that test whether a queue and its workers work.

The metrics exporter publishes heartbeats, and watches for their results. A worker handles one like
any notification, but never gives it to a provider.
"""

from collections.abc import Mapping
from typing import Any, Final

from notify.core.channels import NULL_RECIPIENTS

HEARTBEAT: Final = "notify-heartbeat"
"""The header that marks a heartbeat."""
HEARTBEAT_ID: Final = "heartbeat:"
# Seconds for which Redis keeps a heartbeat's result: long enough for the exporter to see it.
HEARTBEAT_RETENTION: Final = 600.0


def is_heartbeat(
    headers: Mapping[str, Any], id: str | None, channel: str | None, recipient: str | None
) -> bool:
    """Whether header, id and recipient all mark the message as a heartbeat.

    Any publisher can set the header. On its own, it must not stop a real notification from being
    sent, or let a heartbeat use up a real notification's id.
    """
    null, has_prefix = NULL_RECIPIENTS.get(channel or ""), (id or "").startswith(HEARTBEAT_ID)
    return headers.get(HEARTBEAT) is True and has_prefix and null is not None and recipient == null
