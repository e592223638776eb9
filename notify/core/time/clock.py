"""The clock that all hosts of a site (one installation of Notify) share: that of Redis.

A cancellation, or the erasure of a person's data, applies to the notifications that were accepted
before it, so all hosts must date these events by the same clock. The module ``stores.clock``
measures how far this host's clock is from Redis's. Until then, the host's own time is used. An
application that only uses ``Client`` never measures, and so always uses its host's time.
"""

import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

# If the host's clock moves by this many seconds against the monotonic clock, it has jumped.
_JUMP: Final = 0.5
# For this many seconds after a measurement, a jump of the host's clock is compensated. After that,
# the host's clock is trusted, because the monotonic clock stands still while a machine is
# suspended.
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

        ``ask`` returns Redis's time, which was read at an unknown moment during the call, so it
        gives only a range of possible offsets. The offset changes only if it is outside that range.
        A slow response therefore does no harm.
        """
        asked, theirs, wall = self._steady(), ask(), self._wall()
        answered = self._steady()
        least = theirs - wall
        most = least + answered - asked
        # Keep the current offset if it is in the range, else prefer 0, else take the middle.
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
