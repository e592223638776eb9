"""Defines the mark that a backup adds to its snapshot of Redis, so that a restore is noticed.

The mark exists only in the backup. A Redis that has it was therefore started from a backup, and
Notify pauses sending until ``notify recover`` has run. This works even if all stores were restored
from the same backup, where comparing them would show nothing.
"""

from datetime import datetime

from notify.stores.directory.changes import state_key


def snapshot_mark(prefix: str, taken_at: datetime) -> tuple[str, str, str]:
    """Returns the key, field and value of the HSET that a backup appends to its snapshot.

    The value is the time in epoch seconds. The format must not change, because existing backups
    have it, and shell scripts write it too.
    """
    return state_key(prefix), "snapshot", str(int(taken_at.timestamp()))
