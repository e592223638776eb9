"""Cancels a batch, including the rows that already wait in the queues."""

import time
from dataclasses import replace
from datetime import UTC, timedelta
from typing import Final

from notify.batches.batch import CANCELLED, LEASE_SECONDS, PAUSED, PUBLISHED, RUNNING
from notify.batches.replay import Replays
from notify.batches.store import BatchStore
from notify.stores import Stores
from notify.stores.ledger import Cancellation

# Seconds to wait for the batch's owner, which checks the state twice a second.
_STOP_TIMEOUT: Final = 10.0


def cancel_batch(stores: Stores, replays: Replays, cancellation: Cancellation) -> str:
    """Stops the owner of the batch that is named, and tells workers to archive its queued rows.

    Returns where the owner is still running if it did not stop in time; the call can be repeated.
    Raises ``NotFound`` and ``Unavailable``.
    """
    batches, name = BatchStore(stores.database), cancellation.value
    batch = batches.get(name)
    batches.set_state(name, CANCELLED, (RUNNING, PAUSED, PUBLISHED))
    # Until the owner has stopped, the cancellation also covers the rows that it still publishes.
    margin = timedelta(seconds=LEASE_SECONDS if batch.running or batch.is_replay else 0)
    stores.ledger.cancel(replace(cancellation, before=stores.ledger.now().astimezone(UTC) + margin))
    deadline = time.monotonic() + _STOP_TIMEOUT
    while running := batches.get(name).running:
        if time.monotonic() > deadline:
            return running
        time.sleep(0.2)
    if batch.is_replay:
        replays.end_cancelled(name)
    stores.ledger.cancel(replace(cancellation, before=stores.ledger.now().astimezone(UTC)))
    return ""
