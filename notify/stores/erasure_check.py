"""The check that Redis knows every erasure, before a job decides by Redis what to drop.

Redis may have been emptied or restored. It then reports nobody as erased until it has the archive's
changes again, even if nobody has noticed the loss yet, or an operator has ended the wait.
"""

import time
from typing import Final

from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.archive.changes import last_change

# Redis learns of each archived change a moment after its commit.
_CATCH_UP_PAUSES: Final = (0.05, 0.2, 0.75, 0.0)


def redis_has_all_erasures(stores: Stores) -> bool:
    """Whether Redis has every change that the archive has, and waits for no restore.

    It allows Redis a second to catch up. Raises ``Unavailable``.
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
