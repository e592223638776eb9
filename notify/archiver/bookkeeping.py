"""Moves the checkpoint and the results' cursor in the transaction of a small batch of records.

That saves two commits for each batch on a quiet site. The jobs ``checkpoints`` and ``results`` do
whatever is left: after a large batch, a run, a receipt or a dead letter.
"""

from contextlib import suppress
from typing import Final

from notify.archive.database import Connection
from notify.archive.records.counter import move_checkpoint_within
from notify.archive.records.results import skip_plain_changes
from notify.directory.restore.sync import ChangeSync
from notify.errors import Unavailable

# Beside a larger batch, the jobs' commits are negligible, and its lock should not last longer.
SMALL_BATCH: Final = 200


class Bookkeeping:
    """The bookkeeping of one transaction. Create it before that begins; it reads Redis."""

    def __init__(self, redis: ChangeSync) -> None:
        self._redis = redis
        self._known = redis.records_checkpoint()
        self._checkpoint: int | None = None

    def write(self, connection: Connection, before: int) -> None:
        """Follows the batch's changes. ``before`` is what its first ``lock_records`` returned."""
        self._checkpoint = move_checkpoint_within(connection, self._known)
        if self._checkpoint is not None:
            skip_plain_changes(connection, before, self._checkpoint)

    def note_commit(self) -> None:
        """Copies the new checkpoint to Redis. If that fails, the job reports and repeats it."""
        if self._checkpoint is not None:
            with suppress(Unavailable):
                self._redis.note_records_checkpoint(self._checkpoint)
