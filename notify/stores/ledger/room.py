"""Recognizes that Redis has reached its ``maxmemory``, and when it has free memory again.

A full Redis refuses writes, so a worker cannot record its sends, and pauses its queue. The worker
uses these functions to tell that cause from other errors, and to stay paused until enough memory is
free.
"""

from typing import Final

from notify.errors import LedgerUnavailable
from notify.stores.ledger.partitions import Partitions

# Redis has room once the smaller of these two amounts is free. A megabyte holds a few thousand
# records, whereas 5% of a large limit could take hours to become free.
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
    """Returns whether the main Redis is clearly below its memory limit, or does not report one.

    A successful write would not prove that, because each key that expires makes room for one more
    write.
    """
    try:
        info = partitions.on_server(partitions.home, lambda server: server.client.info("memory"))
    except LedgerUnavailable:
        return True
    limit = int(info.get("maxmemory", 0))
    used = int(info.get("used_memory", 0)) - int(info.get("mem_not_counted_for_evict", 0))
    return not limit or limit - used >= min(_SPARE_BYTES, limit * _SPARE_SHARE)
