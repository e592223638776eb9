"""The site's time, which is that of Redis.

A cancellation or an erasure covers what was accepted before it, so all hosts must date both by one
clock. ``stores.clock`` measures this host's offset. Until then, and so in an application that only
uses ``Client``, the site's time is the host's.
"""

import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

# Seconds: a larger change against the monotonic clock is a jump of the host's clock.
_JUMP: Final = 0.5
# For so many seconds after a measurement, a jump is ignored. Later it counts as a correction,
# because the monotonic clock stands still while a machine is suspended.
_FRESH: Final = 60.0


class SiteClock:
    """The host's clock plus its offset from Redis's. Thread-safe; ``now`` asks no server."""

    def __init__(
        self,
        wall: Callable[[], float] = lambda: time.time(),
        steady: Callable[[], float] = time.monotonic,
    ) -> None:
        self._wall = wall
        self._steady = steady
        # The offset, and what both clocks showed when it was measured.
        self._measured: tuple[float, float, float] | None = None

    def now(self) -> datetime:
        wall = self._wall()
        return datetime.fromtimestamp(wall + self._offset(wall), UTC)

    def measure(self, ask: Callable[[], float]) -> float:
        """Measures the offset, and returns the measurement's uncertainty in seconds.

        ``ask`` returns Redis's time, which was read at an unknown moment during the call. So the
        offset changes only if the response contradicts it, and a slow one does no harm.
        """
        asked, theirs, wall = self._steady(), ask(), self._wall()
        answered = self._steady()
        least = theirs - wall
        most = least + answered - asked
        possible = (each for each in (self._offset(wall), 0.0) if least <= each <= most)
        self._measured = next(possible, (least + most) / 2), wall, answered
        return most - least

    def _offset(self, wall: float) -> float:
        if self._measured is None:
            return 0.0
        offset, wall_then, steady_then = self._measured
        age = self._steady() - steady_then
        jump = wall - wall_then - age
        if abs(jump) < _JUMP:
            return offset
        return offset - jump if age < _FRESH else 0.0


SITE_CLOCK: Final = SiteClock()
"""The site clock that the whole process shares."""


def site_now() -> datetime:
    """Returns the site's time, for dating notifications and anything that is compared with them."""
    return SITE_CLOCK.now()
