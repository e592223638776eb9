"""Decides which notification tries a failing provider first, to see whether it has recovered."""

import threading
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from notify.stores.limits import Limits, ProviderRef
from notify.stores.limits.streaks import Scope, Streak

# If a probe may be lost, it is at most one of so many notifications.
_ONE_IN: Final = 20
_MOST_SCOPES: Final = 1000


class Probes:
    """Gives each failing streak one probe in a period, across all workers. Thread-safe.

    If the provider's breaker is half open, that probe is also the breaker's trial.
    """

    def __init__(self, channel: str, limits: Limits, clock: Callable[[], float]) -> None:
        self._channel = channel
        self._limits = limits
        self._clock = clock
        self._lock = threading.Lock()
        self._next: dict[tuple[str, Scope], float] = {}
        self._passed: Counter[tuple[str, Scope]] = Counter()

    def take(self, name: str, streaks: Sequence[Streak], every: float, *, urgent: bool) -> bool:
        """Returns whether the caller's notification is the probe. Raises ``LedgerUnavailable``.

        ``streaks`` are those against its route at the provider ``name``, the widest first.
        ``every`` is the period, in seconds.
        """
        may_be_lost = any(each.loses_messages for each in streaks)
        if may_be_lost and urgent:
            return False
        key = name, streaks[0].scope
        with self._lock:
            if len(self._passed) > _MOST_SCOPES:
                self._passed.clear()
                self._next.clear()
            self._passed[key] += 1
            is_early = self._clock() < self._next.get(key, 0.0)
            if is_early or (may_be_lost and self._passed[key] < _ONE_IN):
                return False
            self._next[key] = self._clock() + every
        provider_ref = ProviderRef(channel=self._channel, provider=name)
        if not self._limits.take_probe(provider_ref, repr(tuple(key[1])), every):
            return False
        with self._lock:
            self._passed[key] = 0
        return True
