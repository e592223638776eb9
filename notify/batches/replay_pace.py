"""Paces a large replay of urgent letters, so that few of them are ahead of a fresh login code."""

from collections.abc import Callable
from typing import Final

URGENT_WINDOW: Final = 25
"""So many letters are published at a time."""

_PATIENCE: Final = 10.0
_POLL: Final = 0.05


class UrgentPace:
    """Holds each window back until the urgent queues are empty, however slow the provider is.

    If they stop shrinking, as without a worker, the window goes ahead after ``_PATIENCE`` seconds.
    """

    def __init__(self, depth: Callable[[], int], clock: Callable[[], float]) -> None:
        self._depth = depth
        self._clock = clock
        self._lowest: int | None = None
        self._until = 0.0

    def hold(self) -> float:
        """Returns the seconds after which to ask again, or 0 if the next window may be sent."""
        depth, now = self._depth(), self._clock()
        if self._lowest is None or depth < self._lowest:
            self._lowest, self._until = depth, now + _PATIENCE
        if depth and now < self._until:
            return _POLL
        self._lowest = None
        return 0.0
