"""Detects that a Redis address has begun to lead to a different primary server.

That happens after a restart, a failover or a change in DNS. If old connections stayed with the
former server, workers would record their sends in two places, and could send a notification twice.
So each new connection reports the server's ``run_id`` here, and the connections in the module
``redis_internals`` reconnect if they were opened before the last change.
"""

import logging
import math
import time
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from notify.runtime.telemetry.logs import recurring

log = logging.getLogger(__name__)

# The least number of seconds between two recorded changes. If an address alternates between
# servers, connections must not keep replacing each other.
_SETTLING: Final = 30.0


class ServerIdentity:
    """Tracks which primary answers at one address.

    ``changed_at`` is the monotonic time at which another primary was last noticed. Connections that
    were opened earlier may still lead to the former primary.
    """

    def __init__(self, address: str) -> None:
        self.changed_at = -math.inf
        self._address = address
        # The ``run_id`` and replication id of the primary that answered last, and the time of that.
        self._last: tuple[str, str | None, float] | None = None

    def remember(self, info: Mapping[str, str]) -> None:
        """Compares a new connection's reply to ``INFO`` with the last one, and logs a change."""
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
        # If both servers were running at once, two independent servers share the address. The
        # exception is a failover: the promoted replica names the old primary's replication id.
        if ran_together and history != info.get("master_replid2"):
            log.error("two Redis servers have one address", extra=recurring(address=self._address))
        else:
            log.warning("Redis was restarted or replaced", extra=recurring(address=self._address))


@lru_cache(256)
def identity_at(host: str, port: int) -> ServerIdentity:
    """Returns an address's tracker. All clients of a process share it, and so switch together."""
    return ServerIdentity(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
