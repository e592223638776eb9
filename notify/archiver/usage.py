"""The archiver's job that adds sent messages to the daily usage totals.

The job reads the records of notifications in the SQL archive in the order of their changes, and
counts each sent message once. It also records the days whose totals may be incomplete, for example
because Redis dropped records before they were archived.
"""

import math
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from notify.archiver.poller import Poller
from notify.core.storage.archive_meta import LAST_RECORD
from notify.runtime.telemetry.jobs import Job
from notify.stores import Stores
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.usage import count_usage, has_uncounted
from notify.stores.archive.records.usage_gaps import record_gaps
from notify.stores.key_uses import KeyUses

# Seconds between counts, so that steady traffic causes few commits.
_INTERVAL: Final = 10.0
_GAP_INTERVAL: Final = 60.0


class UsageCounter:
    """Updates the usage totals. Several counters may run at once. Methods raise ``Unavailable``."""

    def __init__(self, stores: Stores, clock: Callable[[], float] = time.monotonic) -> None:
        self._stores = stores
        self._key_uses = KeyUses(stores.redis, prefix=stores.settings.redis.prefix)
        self._clock = clock
        self._gaps_due = -math.inf

    def step(self) -> bool:
        """Counts a page of changed records, and returns whether more remain."""
        stores = self._stores
        # Look for gaps (periods whose totals may be incomplete) first. If this job has not run for
        # longer than ``keep_sent``, records have been deleted uncounted. Only the backlog of
        # uncounted changes reveals such a gap, and counting would remove that backlog.
        if self._clock() >= self._gaps_due:
            keep_sent = stores.settings.archive.keep_sent
            record_gaps(stores.database, datetime.now(UTC), keep_sent, stores.stream.dropped())
            self._gaps_due = self._clock() + _GAP_INTERVAL
        # The archive's table ``meta`` has the number of the last change to any record
        # (``LAST_RECORD``), and the number up to which changes have been counted.
        if not has_uncounted(meta := read_meta(stores.database)):
            return False
        # Usage is counted by application, which is the name of an API key. Include the names that
        # Redis has seen in use, because the archiver's file of keys may be outdated or missing.
        names = self._key_uses.names().union(key.name for key in stores.settings.api_keys.values())
        return count_usage(stores.database, names, meta[LAST_RECORD])

    def job(self, poller: Poller) -> Job:
        """Returns the background job that repeats ``step`` until all changes are counted.

        Between pages it pauses, so that other writers get SQLite's lock. It then sleeps for
        ``_INTERVAL``, and after that until ``poller``, which reads the archive's counters for all
        of the archiver's jobs, finds uncounted changes.
        """
        pause = self._stores.database.write_pause
        return poller.job(
            lambda: self.step() and not poller.stop.wait(pause),
            lambda poll: has_uncounted(poll.archive.meta),
            _INTERVAL,
        )
