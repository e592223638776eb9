"""The mark by which a Redis that was restored from a backup identifies itself."""

from datetime import datetime

from notify.stores.directory.changes import state_key


def snapshot_mark(prefix: str, taken_at: datetime) -> tuple[str, str, str]:
    """Returns the key, field and value of the HSET that a backup appends to its snapshot.

    The live Redis never gets it. This is a stored format, which shell scripts write too: the value
    is in epoch seconds.
    """
    return state_key(prefix), "snapshot", str(int(taken_at.timestamp()))
