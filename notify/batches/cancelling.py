"""Cancels a batch, including the rows that already wait in the queues."""

import time
from datetime import UTC, datetime
from typing import Final

from notify.batches.batch import CANCELLED, FINISHED, PAUSED, PUBLISHED, RUNNING, Batch
from notify.batches.outcomes import count_outcomes
from notify.batches.replay import Replays
from notify.errors import UsageError
from notify.ledger import BATCH, REPLAY, Cancellation

# Seconds to wait for the batch's owner, which checks the state twice a second.
_STOP_TIMEOUT: Final = 10.0


def cancel_batch(replays: Replays, name: str) -> str:
    """Stops the batch's owner, and tells workers to archive its queued rows unsent.

    Returns where the owner is still running if it did not stop in time; the call can be repeated.
    Raises ``UsageError`` for a finished batch, ``NotFound`` and ``Unavailable``.
    """
    batches = replays.batches
    batch = batches.get(name)
    if batch.state == PUBLISHED:
        count_outcomes(batch, batches, replays.ledger, replays.settings)
        batch = batches.get(name)
    if batch.state == FINISHED:
        raise UsageError(f"batch {name} is {FINISHED}")
    was_running = bool(batch.running)
    batches.set_state(name, CANCELLED, (RUNNING, PAUSED, PUBLISHED))
    _cancel_queued(replays, batch)
    deadline = time.monotonic() + _STOP_TIMEOUT
    while running := batches.get(name).running:
        if time.monotonic() > deadline:
            return running
        time.sleep(0.2)
    if batch.is_replay:
        replays.end_cancelled(name)
    if was_running or batch.is_replay:
        # More rows may have been published since the first cancellation.
        _cancel_queued(replays, batch)
    return ""


def _cancel_queued(replays: Replays, batch: Batch) -> None:
    # Kept as long as the ledger's records: a message that waits longer could be sent twice, too.
    retention = max(channel.send.retention for channel in replays.settings.channels.values())
    kind = REPLAY if batch.is_replay else BATCH
    cancellation = Cancellation(kind=kind, value=batch.name, before=datetime.now(UTC))
    replays.ledger.cancel(cancellation, keep=retention)
