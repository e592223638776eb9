"""The passes over all schedules that the leading beat makes between firings, and their gauges."""

import logging
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Final

from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.metrics import BeatMetrics
from notify.schedules.applications import is_valid_again
from notify.schedules.beat.retiming import Retimer
from notify.schedules.files import lost_by_page
from notify.schedules.storage.entry import QUARANTINED
from notify.schedules.storage.entry_store import CHUNK
from notify.schedules.store import Schedules
from notify.stores.redis.sweeps import Sweeper

log = logging.getLogger("notify.schedules.housekeeping")

_SWEEP_EVERY: Final = 600.0
# With more schedules than this, the index is swept less often, so that its cost stays the same.
_SWEEP_SIZE: Final = 10_000
_RELEASE_EVERY: Final = 600.0
# Each sweep gets so many seconds of an idle tick.
_SWEEP_SLICE: Final = 0.02
_COUNT_EVERY: Final = 10.0


class Housekeeping:
    """Works a page at a time, so that no pass outlasts the lock."""

    def __init__(self, schedules: Schedules, metrics: BeatMetrics) -> None:
        self._schedules = schedules
        self._metrics = metrics
        self._sweeper = Sweeper(schedules.by_recipient.sweep, _SWEEP_EVERY)
        self._retimer = Retimer(schedules)
        self._releaser = Sweeper(self._release_readable, _RELEASE_EVERY)
        self._loss_counter = Sweeper(self._count_lost, _COUNT_EVERY)
        self._lost = 0
        self._count_at = 0.0
        self.stored = 0
        """The number of schedules at the last count."""

    def restart(self) -> None:
        """Begins anew the passes that can make a schedule due."""
        self._retimer.restart()
        self._releaser = Sweeper(self._release_readable, _RELEASE_EVERY)

    def release(self) -> bool:
        """Checks a page of quarantined schedules if that is due, and returns whether it did."""
        return self._releaser.step()

    def tidy(self, now: datetime) -> None:
        """Continues the other passes, and updates the gauges."""
        self.sweep()
        self._metrics.schedules.labels("lost").set(self._lost)
        if time.monotonic() >= self._count_at:
            self._count_at = time.monotonic() + _COUNT_EVERY
            self._schedules.purge_cancelled(now)
            counts = self._schedules.counts()
            self.stored = counts["stored"]
            for state, count in counts.items():
                self._metrics.schedules.labels(state).set(count)

    def _release_readable(self) -> Iterator[None]:
        """Ends the quarantine of entries that any earlier release could not read, page by page.

        Applications' schedules that are valid again are released too: one mistake in a template
        can quarantine more of them than anybody could resume.
        """
        staying, templates = 0, self._schedules.templates
        while entries := self._schedules.page("quarantined", staying, CHUNK)[0]:
            readable = (
                each.evolve(each.schedule, each.position)
                for each in entries
                if each.schedule and each.score == QUARANTINED
                if each.position.recoverable
                or not each.position.error
                or is_valid_again(each.schedule, templates, self._schedules.settings)
            )
            if count := sum(self._schedules.write(readable)):
                log.info("schedules released from quarantine", extra=event(count=count))
            staying += len(entries) - count
            yield

    def _count_lost(self) -> Iterator[None]:
        """Compares this host's copy with Redis page by page, because that can outlast the lock."""
        lost = 0
        for count in lost_by_page(self._schedules):
            lost += count
            self._lost = max(self._lost, lost)
            yield
        self._lost = lost

    def sweep(self) -> None:
        """Continues each pass over all schedules that is under way, for a moment."""
        self._sweeper.every = _SWEEP_EVERY * max(1, self.stored / _SWEEP_SIZE)
        for step in (self._retimer.step, self._sweeper.step, self._loss_counter.step):
            sweep_briefly(step)


def sweep_briefly(step: Callable[[], bool]) -> None:
    """Takes a sweep's steps until it has none left, or has used its share of a tick."""
    until = time.monotonic() + _SWEEP_SLICE
    while step() and time.monotonic() < until:
        pass
