"""Polls Redis and the SQL archive for all of the archiver's jobs, and wakes those that have work.

The archiver process runs many background jobs in threads. One shared poll, four times a second,
saves each job from querying the stores itself. A poll is one round trip to Redis, and at most one
SQL query. It checks what is pending instead of listening for events, so no wake-up can be lost, and
work that another process has left is noticed too.
"""

import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from notify.core.storage.archive_meta import COUNTER
from notify.errors import Unavailable
from notify.runtime.telemetry.jobs import Job, repeating
from notify.stores import Stores
from notify.stores.archive.pending import Pending, RecentPending, read_pending
from notify.stores.losses.sync import LogPage
from notify.stores.redis.connection import Command

_INTERVAL: Final = 0.25
# Seconds after which an idle job runs a step anyway, to show that it is alive.
_LONGEST_WAIT: Final = 60.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Poll:
    """What one poll found. A Redis cluster's shards are not polled, because one may be down.

    ``archive`` is the work that is pending in SQL, and ``log`` the start of Redis's log of changes
    to people and their preferences. ``checked_letter`` is the number of the last dead letter that
    was checked against erasures. ``may_have_records`` says whether records of notifications may be
    waiting in Redis to be archived.
    """

    archive: Pending
    log: LogPage
    checked_letter: int
    may_have_records: bool
    may_be_behind: bool
    """Whether Redis may have lost outcomes that the archive has. Always true on a cluster."""


def poll_stores(stores: Stores, recent: RecentPending | None = None) -> Poll:
    """Reads both stores, and pauses sending if Redis has lost data that the archive has.

    ``recent`` is a short-lived cache that saves the SQL query. Raises ``Unavailable``.
    """
    archive = recent.read() if recent else read_pending(stores.database)
    watch = stores.ledger.restore
    page, checked = stores.change_sync.read_command(1), stores.erasures.checked_command()
    partitions = stores.ledger.partitions
    records = Command[int]("XLEN", partitions.home.stream, read_only=True)
    # The archive has the last value of a counter that is known to be durable in Redis, so a lower
    # value in Redis proves a loss. ``check`` compares the two values, and executes the commands
    # ``page``, ``checked`` and ``records`` in the same round trip. After such a loss, ``is_held``
    # is true until the data has been restored.
    watch.remember_durable(archive.meta.get(COUNTER, 0))
    watch.check(page, checked, records)
    return Poll(
        archive=archive,
        log=page.reply,
        checked_letter=checked.reply,
        may_have_records=bool(records.reply or partitions.cluster),
        may_be_behind=bool(watch.is_held or partitions.cluster),
    )


class Poller:
    """Makes jobs that sleep until a poll shows work for them.

    The caller must also run ``own_jobs``, which do the polling.
    """

    def __init__(self, poll: Callable[[], Poll], stop: threading.Event) -> None:
        self.stop = stop
        self._poll = poll
        self._overdue_at = math.inf
        self._poll_now = threading.Event()
        self._waiting: dict[threading.Event, Callable[[Poll], bool]] = {}

    def job(
        self,
        step: Callable[[], bool | None],
        has_work: Callable[[Poll], bool],
        pause: float = 0.0,
    ) -> Job:
        """Returns a job that repeats ``step`` for as long as it returns true.

        The job then sleeps for ``pause`` seconds, and after that until ``has_work`` is true of a
        poll.
        """
        woken = threading.Event()
        self._waiting = self._waiting | {woken: has_work}

        def work() -> bool | None:
            has_more = step()
            woken.clear()  # before the pause, so that a poll during the pause counts
            return has_more

        def wait() -> None:
            if not self.stop.is_set():
                woken.wait(_LONGEST_WAIT)

        return repeating(work, pause, self.stop, wait)

    def poll_now(self) -> None:
        """Brings the next poll forward, after a commit whose effects are urgent."""
        self._poll_now.set()

    @property
    def own_jobs(self) -> dict[str, Job]:
        return {"polls": self._keep_polling, "slow polls": self._cover_slow_polls}

    def _keep_polling(self, on_alive: Callable[[], None]) -> None:
        while not self.stop.is_set():
            on_alive()
            self._overdue_at = time.monotonic() + _INTERVAL
            try:
                self._wake(self._poll())
            except Unavailable:  # Each job finds out whether it can go on, and logs if not.
                self._wake(None)
            self._overdue_at = math.inf
            self._poll_now.wait(_INTERVAL)
            self._poll_now.clear()

    def _cover_slow_polls(self, on_alive: Callable[[], None]) -> None:
        """Wakes all jobs while a poll hangs.

        The table or the store that blocks the poll may be one that a job does not need.
        """
        while not self.stop.wait(_INTERVAL):
            on_alive()
            if time.monotonic() > self._overdue_at:
                self._wake(None)
        self.poll_now()
        self._wake(None)

    def _wake(self, poll: Poll | None) -> None:
        for woken, has_work in self._waiting.items():
            if poll is None or has_work(poll):
                woken.set()
