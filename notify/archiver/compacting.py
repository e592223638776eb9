"""The archiver's jobs that save memory in Redis by compacting the ledger.

The ledger is the state of each notification's id in Redis, which prevents duplicate sends. If
``redis.compact_after`` is set, the entry of a finished notification is replaced after that time
with a small tombstone, and its details remain only as a record in the archive (the SQL database).
The job reads the archive's records in the order of their changes, so a record is always committed
before its entry is compacted. Several archivers may do this at once: at worst, two of them look at
the same page.
"""

import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import Final

from notify.core.lifecycle.record import NotificationRecord
from notify.core.lifecycle.status import CLOSED_STATES, SENT_STATES
from notify.errors import InvalidInput
from notify.runtime.telemetry.jobs import Job, repeating
from notify.stores import Stores
from notify.stores.archive import RecordFilter, RecordStore
from notify.stores.ledger.compaction import Archived, Compaction
from notify.stores.redis.sweeps import Sweeper

_PAGE: Final = 1000
_CHECK_EVERY: Final = 30.0
_SWEEP_EVERY: Final = 3600.0
_SWEEP_PAUSE: Final = 0.02


def compact_page(
    records: RecordStore, compaction: Compaction, *, after: float, kept: float, now: datetime
) -> bool:
    """Compacts the next entries whose records have not changed for ``after`` seconds.

    The archive keeps a record for ``kept`` seconds. Returns whether more may be due, and raises
    ``Unavailable``.
    """

    def is_due(record: NotificationRecord) -> bool:
        # Use the absolute age, so that a record with a future timestamp cannot block the cursor.
        age = now - max(record.changed_at, record.sent_at or record.changed_at)
        return abs(age.total_seconds()) >= after

    # The cursor, which Redis stores, is the position after the last record that was handled.
    wanted = RecordFilter(changed_after=compaction.cursor() or "0", limit=_PAGE)
    try:
        page = records.find(wanted)
    except InvalidInput:  # the archive was replaced, or restored from a backup
        compaction.record_cursor("0")
        return True
    # If only the first records are due, read just those again, so that the page's cursor ends at
    # the last of them.
    if 0 < (due := len([*takewhile(is_due, page.records)])) < len(page.records):
        page = records.find(replace(wanted, limit=due))
    if not page.records or not page.next or not all(map(is_due, page.records)):
        return False
    # Compact only finished notifications: those that were sent, and those that were closed without
    # a send or a dead letter. ``until`` is when the archive drops the record, and ``generation``
    # says which send under this id the archive has.
    compaction.compact(
        [
            Archived(id=e.id, generation=e.generation, until=e.changed_at + timedelta(seconds=kept))
            for e in page.records
            if e.state in (*SENT_STATES, *CLOSED_STATES) and e.changed_at < now
        ]
    )
    compaction.record_cursor(page.next)
    return len(page.records) == _PAGE


def compaction_jobs(stores: Stores, stop: threading.Event) -> dict[str, Job]:
    """Returns the job that deletes expired tombstones and, if enabled, the job that compacts.

    The first job always runs, because tombstones remain after compaction has been switched off.
    """
    compaction, after = stores.ledger.compaction, stores.settings.redis.compact_after
    sweeper = Sweeper(compaction.sweep, _SWEEP_EVERY)

    def sweep() -> bool:
        # A true result makes ``repeating`` call this again at once.
        return sweeper.step() and not stop.wait(_SWEEP_PAUSE)

    jobs = {"expired tombstones": repeating(sweep, _CHECK_EVERY, stop)}
    if after is not None:
        kept = stores.settings.archive.keep_sent
        jobs["compaction"] = repeating(
            lambda: compact_page(
                stores.records, compaction, after=after, kept=kept, now=datetime.now(UTC)
            ),
            _CHECK_EVERY,
            stop,
        )
    return jobs
