"""What a peer's process is told, by its environment."""

import json
import os
from collections.abc import Mapping
from typing import Final

BROKER, REDIS, PREFIX = "PEER_BROKER", "PEER_REDIS", "PEER_PREFIX"
URL, HEADERS, CONFIRM = "PEER_URL", "PEER_HEADERS", "PEER_CONFIRM"
SMTP_PORT, DKIM_KEY = "PEER_SMTP_PORT", "PEER_DKIM_KEY"
# How long what became of an id is kept, as ours is.
KEEP: Final = 7 * 24 * 3600
LOCK_SECONDS: Final = 30
TIMEOUT: Final = 10.0


def told(name: str, default: str = "") -> str:
    return os.environ.get(name, default)


def headers() -> Mapping[str, str]:
    """Those of our requests, without the id."""
    given: dict[str, str] = json.loads(told(HEADERS, "{}"))
    return given
