"""Recomputes when recurring schedules are due, after the time zone rules have changed."""

import logging
from collections.abc import Iterator
from typing import Final

from notify.config.zone_rules import current_rules
from notify.runtime.telemetry.logs import event
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores.redis.sweeps import Sweeper

log = logging.getLogger("notify.schedules.retiming")

# A host with other rules may have stored a schedule since the last sweep.
_SWEEP_EVERY: Final = 86400.0


class Retimer:
    """Sweeps the schedules at its start, after a restore, when the rules change, and daily."""

    def __init__(self, schedules: Schedules) -> None:
        self._schedules = schedules
        self.restart()

    def restart(self) -> None:
        self._version = current_rules().version
        self._sweeper = Sweeper(self._sweep, _SWEEP_EVERY)

    def step(self) -> bool:
        """Takes a page if one is due, and returns whether it did."""
        if self._schedules.ledger.restore.waiting:
            # People's zones may be missing now, and their restore does not move any schedule.
            self.restart()
            return False
        if self._version != current_rules().version:
            self.restart()
        return self._sweeper.step()

    def _sweep(self) -> Iterator[None]:
        for entries in self._schedules.scan():
            page = self._schedules.rezoned(entries)
            if count := sum(self._schedules.write(filter(None, map(_retimed, page)))):
                log.info("due times recomputed", extra=event(count=count, rules=self._version))
            yield


def _retimed(entry: Entry) -> Entry | None:
    """The entry with its new due time, or None if that stays as it is."""
    schedule, position = entry.schedule, entry.position
    if schedule is None or entry.state != "active" or not schedule.zone or schedule.at:
        return None
    if position.running:  # The beat comes back to it within seconds.
        return None
    new = entry.evolve(schedule, position)
    return new if new.score != entry.score else None
