"""Backoff for a loop that makes progress between its failures.

Tenacity's ``Retrying`` repeats one call, and cannot start its pauses again when a part of that call
has succeeded. Such a loop takes only the pauses from tenacity.
"""

import random

from tenacity import RetryCallState, Retrying, wait_exponential


class Backoff:
    """Pauses that double from ``first`` to ``longest`` seconds, varied by the share ``jitter``."""

    def __init__(self, first: float, longest: float, *, jitter: float = 0.0) -> None:
        self._wait = wait_exponential(multiplier=first, max=longest)
        self._jitter = jitter
        self._state = RetryCallState(Retrying(), None, (), {})

    def next(self) -> float:
        """Counts a failure, and returns the seconds until the next try."""
        pause = self._wait(self._state)
        self._state.prepare_for_next_attempt()
        return pause * random.uniform(1 - self._jitter, 1 + self._jitter)

    def reset(self) -> None:
        self._state.attempt_number = 1
