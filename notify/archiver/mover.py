"""The archiver's job that moves records from the ledger's stream into the archive.

It commits a batch, and only then removes it from the stream. Several archivers may do so at once:
at worst, two of them save the same batch.
"""

import logging
import threading
from collections.abc import Callable
from typing import Final

from notify.archive.database import Database
from notify.archive.records.writing import lock_records, save_records
from notify.archiver.jobs import Job, repeating
from notify.ledger.stream import BATCH_SIZE, RecordStream
from notify.telemetry.logs import recurring

log = logging.getLogger(__name__)

# Records gather for so many seconds, so that a commit is worth its while.
_INTERVAL: Final = 0.2
# With a backlog, one transaction takes so many batches. Records are spread over the pages of three
# indexes, and each commit writes every page that it has touched.
_BATCHES: Final = 4
LARGEST_BATCH: Final = _BATCHES * BATCH_SIZE
# SQLite has no queue of writers: the others try for the lock ten times a second, and must find it
# free even while records have a backlog.
_BACKLOG_PAUSE: Final = {"sqlite": 0.1, "postgresql": 0.0}


def move_batch(stream: RecordStream, archive: Database) -> int:
    """Move the oldest records, and return their number. Raises ``Unavailable``."""
    if len(stream) == 0:
        return 0
    with archive.writing() as connection:
        # Reading under the lock keeps us from saving a record that was erased since we read it.
        lock_records(connection)
        entries = stream.read()
        for full in range(1, _BATCHES):
            if len(entries) == full * BATCH_SIZE:
                entries |= stream.read(after=next(reversed(entries)))
        records = [record for record in entries.values() if record]
        save_records(connection, records, archive.subscriptions)
    if unreadable := len(entries) - len(records):
        log.error("unreadable records were dropped", extra=recurring(count=unreadable))
    return stream.remove(entries, dropped=unreadable)


def moving(
    stream: RecordStream, archive: Database, stop: threading.Event, on_moved: Callable[[int], None]
) -> Job:
    """Return the job, which keeps moving through outages of Redis and of the archive."""

    def step() -> bool:
        moved = move_batch(stream, archive)
        on_moved(moved)
        return moved >= LARGEST_BATCH and not stop.wait(_BACKLOG_PAUSE[archive.dialect])

    return repeating(step, _INTERVAL, stop)
