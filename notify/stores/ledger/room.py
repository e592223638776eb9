"""Recognizes a Redis that has reached ``maxmemory``, and when it has room again."""

from typing import Final

from notify.errors import LedgerUnavailable
from notify.stores.ledger.partitions import Partitions

# Room for some thousand entries. A share of a large limit could take hours to become free.
_SPARE_BYTES: Final = 1 << 20
_SPARE_SHARE: Final = 0.05


def is_due_to_full_redis(error: BaseException | None) -> bool:
    """Whether an error, or one of its causes, is a write that Redis had no memory for."""
    while error is not None:
        if isinstance(error, LedgerUnavailable) and error.out_of_memory:
            return True
        error = error.__cause__
    return False


def has_room_to_spare(partitions: Partitions) -> bool:
    """Whether the server of ``redis.url`` is clearly below its limit, or does not tell.

    A successful write does not show that: each key that expires makes room for one.
    """
    try:
        info = partitions.on_server(partitions.home, lambda server: server.client.info("memory"))
    except LedgerUnavailable:
        return True
    limit = int(info.get("maxmemory", 0))
    used = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0))
    return not limit or limit - used >= min(_SPARE_BYTES, limit * _SPARE_SHARE)
