"""Moves the checkpoint and the results' cursor in the transaction of a small batch of records.

That saves two commits for each batch on a quiet site. The jobs ``checkpoints`` and ``results`` do
whatever is left: after a large batch, a run, a receipt or a dead letter.
"""

from contextlib import suppress
from typing import Final

from notify.errors import Unavailable
from notify.stores.archive.database import Connection
from notify.stores.archive.records.counter import move_checkpoint_within
from notify.stores.archive.records.results import skip_plain_changes
from notify.stores.losses.sync import ChangeSync

# For a larger batch, two more commits cost little, and other writers wait for its lock.
SMALL_BATCH: Final = 200


class Bookkeeping:
    """The bookkeeping of one transaction. Create it before that begins; it reads Redis."""

    def __init__(self, redis: ChangeSync) -> None:
        self._redis = redis
        self._known: int | None = None
        self._checkpoint: int | None = None
        with suppress(Unavailable):  # A cluster's records also move while this Redis is down.
            self._known = redis.records_checkpoint()

    def write(self, connection: Connection, before: int) -> None:
        """Moves both past the batch. ``before`` is the number of the change that precedes it."""
        if self._known is None:
            return
        self._checkpoint = move_checkpoint_within(connection, self._known)
        if self._checkpoint is not None:
            skip_plain_changes(connection, before, self._checkpoint)

    def note_commit(self) -> None:
        """Copies the new checkpoint to Redis. If that fails, the job reports and repeats it."""
        if self._checkpoint is not None:
            with suppress(Unavailable):
                self._redis.note_records_checkpoint(self._checkpoint)
