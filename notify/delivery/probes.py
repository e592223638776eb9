"""Picks the occasional notification, a probe, that tests whether a failing provider has recovered.

A provider with a streak (a series of failures without a success) is tried last, so it would
normally get no traffic, and never show a success. Once in each period, one notification across all
workers therefore tries it first. If the provider is known to accept messages and then lose them,
the probe itself may be lost, so probes are then rarer, and are never urgent messages.
"""

import threading
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from notify.stores.limits import Limits, ProviderRef
from notify.stores.limits.streaks import Scope, Streak

# At a provider that loses messages, at most one in this many notifications is a probe.
_ONE_IN: Final = 20
# A streak's scope is what it covers: the provider, a sender, or a sender and a destination. The
# counts are reset beyond this many scopes, to limit their memory.
_MOST_SCOPES: Final = 1000


class Probes:
    """Allows one probe per period for each streak, across all workers. Thread-safe.

    If the provider's circuit breaker is half open, the probe is also the breaker's trial send.
    """

    def __init__(self, channel: str, limits: Limits, clock: Callable[[], float]) -> None:
        self._channel = channel
        self._limits = limits
        self._clock = clock
        self._lock = threading.Lock()
        # By provider and scope: when this process may next ask Redis for a probe, and how many
        # notifications it has seen since its last probe.
        self._next: dict[tuple[str, Scope], float] = {}
        self._passed: Counter[tuple[str, Scope]] = Counter()

    def take(self, name: str, streaks: Sequence[Streak], every: float, *, urgent: bool) -> bool:
        """Returns whether the caller's notification is the probe. Raises ``LedgerUnavailable``.

        ``streaks`` are the streaks of the provider ``name`` that affect this notification's sender
        and destination, the one with the widest scope first. ``every`` is the period, in seconds.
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
