"""Makes Redis rewrite its append-only file, so that deleted data also leaves the disk.

The file is a log of all writes, so it still contains deleted values until it is rewritten. The
erasure of a person's data uses this module after it has deleted the person's keys.
"""

import time
from collections.abc import Mapping
from typing import Any, Final

from redis.exceptions import ResponseError

from notify.stores.redis.connection import SharedRedis, translated

_TIMEOUT: Final = 300.0
_POLL_SECONDS: Final = 0.05


def rewrite_append_only_file(redis: SharedRedis) -> str | None:
    """Starts a rewrite of the server's append-only file, and waits until it has ended.

    Returns None once the file holds nothing that was deleted before the call, or if the server has
    no such file. Otherwise returns a description of the problem. Raises ``LedgerUnavailable``.
    """
    client: Any = redis.client
    deadline = time.monotonic() + _TIMEOUT
    with translated(client):
        try:
            if not int(client.info("persistence").get("aof_enabled", 1)):
                return None
            # A rewrite that is already running may still copy the deleted data, so wait for its end
            # and start a new one.
            while _await_rewrite(client, deadline):
                if _begin_rewrite(client):
                    if info := _await_rewrite(client, deadline):
                        worked = info.get("aof_last_bgrewrite_status") == "ok"
                        return None if worked else "the rewrite failed; see Redis's log"
                    break
        except ResponseError:
            return "Redis refuses INFO or BGREWRITEAOF"
    return f"the rewrite did not end within {_TIMEOUT:.0f} s"


def _begin_rewrite(client: Any) -> bool:
    """Starts a rewrite. Returns False if another rewrite is already in progress."""
    try:
        client.bgrewriteaof()
    except ResponseError as error:
        if "in progress" in str(error):
            return False
        raise
    return True


def _await_rewrite(client: Any, deadline: float) -> Mapping[str, Any] | None:
    """Returns INFO once no rewrite runs or is due, or None at the deadline."""
    while time.monotonic() < deadline:
        info: Mapping[str, Any] = client.info("persistence")
        if not (info.get("aof_rewrite_in_progress") or info.get("aof_rewrite_scheduled")):
            return info
        time.sleep(_POLL_SECONDS)
    return None
