"""Notices when an address leads to another primary than before. Two would be two ledgers."""

import logging
import math
import time
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from notify.runtime.telemetry.logs import recurring

log = logging.getLogger(__name__)

# Seconds. If an address alternates between servers, connections must not keep replacing each other.
_SETTLING: Final = 30.0


class ServerIdentity:
    """The primary at one address. Connections from before ``changed_at`` lead to another one."""

    def __init__(self, address: str) -> None:
        self.changed_at = -math.inf
        self._address = address
        self._last: tuple[str, str | None, float] | None = None

    def remember(self, info: Mapping[str, str]) -> None:
        """Takes the reply to ``INFO`` on a new connection."""
        if info.get("role") != "master" or "run_id" not in info:
            return
        now = time.monotonic()
        last, self._last = self._last, (info["run_id"], info.get("master_replid"), now)
        if last is None or last[0] == info["run_id"]:
            return
        if now - self.changed_at > _SETTLING:
            self.changed_at = now
        _, history, seen_at = last
        uptime = info.get("uptime_in_seconds", "")
        ran_together = uptime.isdecimal() and int(uptime) - 1 > now - seen_at
        # A replica that was promoted remembers its primary's history.
        if ran_together and history != info.get("master_replid2"):
            log.error("two Redis servers have one address", extra=recurring(address=self._address))
        else:
            log.warning("Redis was restarted or replaced", extra=recurring(address=self._address))


@lru_cache(256)
def identity_at(host: str, port: int) -> ServerIdentity:
    """All clients of a process share it, so that they move together."""
    return ServerIdentity(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
