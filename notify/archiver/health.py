"""Tracks whether the archive (the SQL database) works, and whether it was restored from a backup.

The archiver process includes both findings in the sign of life that it writes to Redis. The metrics
exporter reads them there, because it has no access to the archive itself.
"""

import math
import threading
import time
from collections.abc import Callable, Mapping
from typing import Final

from notify.archiver.poller import Poller
from notify.core.storage.archive_meta import CHECKPOINT
from notify.errors import StoreUnavailable
from notify.runtime.telemetry.jobs import Job, repeating
from notify.stores import Stores
from notify.stores.archive.meta import read_meta
from notify.stores.losses.archive_identity import is_another_archive
from notify.stores.losses.sync import LogPage

_STEP_EVERY: Final = 1.0
_PROBE_EVERY: Final = 30.0
# A failure within this many seconds of a recovery is a relapse. This is longer than the pause after
# which a job repeats a failed access.
_RELAPSE_WITHIN: Final = 45.0


def is_archive_restored(stores: Stores) -> bool:
    """Whether the archive is older than Redis remembers it, or was replaced by another archive.

    This stays true until ``notify recover`` has run. Redis is read first, so that an archiver that
    writes between the two reads causes no false alarm. Raises ``Unavailable``.
    """
    return _shows_restore(stores.change_sync.read(limit=1), read_meta(stores.database))


def _shows_restore(redis: LogPage, archived: Mapping[str, int]) -> bool:
    # The checkpoint is the number of a recent change to the records. It is stored first in the
    # archive and then in Redis, so the archive's is lower only if the archive was restored or
    # replaced.
    is_older = archived.get(CHECKPOINT, 0) < redis.records_checkpoint
    return is_older or is_another_archive(redis.archive, archived)


class ArchiveHealth:
    """The archive's current ``problem``, which is empty while the archive works. Thread-safe.

    Any failed access sets ``problem``, and only a successful ``probe`` (a test write) clears it. A
    nearly full disk can accept the probe and refuse larger writes. A problem that returns soon
    after a successful probe therefore stays until the failures have ceased.
    """

    def __init__(
        self, probe: Callable[[], None], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.problem = ""
        self.is_restored = False
        self._probe = probe
        self._clock = clock
        self._lock = threading.Lock()
        self._probed_at = self._cleared_at = self._relapsed_at = -math.inf

    def remember_failure(self, error: StoreUnavailable) -> None:
        with self._lock:
            self.problem, now = str(error), self._clock()
            if now < max(self._cleared_at, self._relapsed_at) + _RELAPSE_WITHIN:
                self._relapsed_at = now

    def step(self) -> None:
        """Probes the archive if it has a problem, and otherwise twice a minute."""
        if not self.problem and self._clock() < self._probed_at + _PROBE_EVERY:
            return
        self._probed_at = self._clock()
        try:
            self._probe()
        except StoreUnavailable as error:
            with self._lock:  # No relapse: the next successful probe may clear this problem.
                self.problem, self._cleared_at, self._relapsed_at = str(error), -math.inf, -math.inf
            raise
        with self._lock:
            if self.problem and self._clock() >= self._relapsed_at + _RELAPSE_WITHIN:
                self.problem, self._cleared_at = "", self._clock()

    def jobs(self, stores: Stores, poller: Poller) -> dict[str, Job]:
        """Returns the jobs that keep ``problem`` and ``is_restored`` up to date."""

        def compare() -> None:
            self.is_restored = is_archive_restored(stores)

        return {
            "archive's health": repeating(self.step, _STEP_EVERY, poller.stop),
            "archive's restore": poller.job(
                compare,
                lambda poll: _shows_restore(poll.log, poll.archive.meta) != self.is_restored,
                _STEP_EVERY,
            ),
        }
