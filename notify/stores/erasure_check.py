"""Checks that Redis knows of every erasure, before a job relies on Redis to drop erased data.

An erasure (the deletion of a person's data on request) is recorded in Redis and in the SQL archive.
If Redis was emptied or restored from a backup, it reports erased people as not erased until the
archive's changes are copied back. The check compares the two stores directly. So it also works if
nobody has noticed the loss yet, or if an operator has ended the wait for that restore.
"""

import time
from typing import Final

from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.archive.changes import last_change

# Seconds to pause after each check. Redis learns that a change is archived a moment after the
# commit.
_CATCH_UP_PAUSES: Final = (0.05, 0.2, 0.75, 0.0)


def redis_has_all_erasures(stores: Stores) -> bool:
    """Whether Redis has every change that the archive has, and is not waiting to be restored.

    Waits up to a second for Redis to catch up. Raises ``Unavailable``.
    """
    with stores.database.reading() as connection:
        archived = last_change(connection)
    for pause in _CATCH_UP_PAUSES:
        state = stores.ledger.restore.state()
        if not state.waiting and state.position >= archived:
            return True
        time.sleep(pause)
    return False


def require_all_erasures(stores: Stores) -> None:
    """Raises ``Unavailable`` while Redis may lack an erasure."""
    if not redis_has_all_erasures(stores):
        raise LedgerUnavailable("Redis is behind the archive, and is not restored yet")
