"""The worker's background job that shares the health of providers with the other workers.

For each channel, a ``ProviderHealth`` counts this worker's successful and failed sends. Once a
second, this job writes the counts of all channels to Redis together, and reads back the providers'
states, such as whether a circuit breaker is open.
"""

import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Final

from notify.delivery.health import ProviderHealth
from notify.errors import LedgerUnavailable
from notify.stores.limits import Limits

_EVERY: Final = 1.0


class HealthReports:
    """Exchanges the provider health of several channels with Redis at once.

    An outage of Redis is not logged here, because the deliveries log it.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._channels: tuple[ProviderHealth, ...] = ()
        self._due = threading.Event()
        self._stopped = False

    def add(self, health: ProviderHealth) -> None:
        """Reads a channel's states, and includes the channel in later reports."""
        with suppress(LedgerUnavailable):
            health.report()
        self._channels += (health,)

    def report_soon(self) -> None:
        """Makes the job report now, without waiting for the end of the second."""
        self._due.set()

    def stop(self) -> None:
        self._stopped = True
        self._due.set()

    def run(self, on_alive: Callable[[], None]) -> None:
        while True:
            self._due.wait(_EVERY)
            self._due.clear()
            if self._stopped:
                return
            on_alive()
            if self._channels:
                self._report(self._channels)

    def _report(self, channels: tuple[ProviderHealth, ...]) -> None:
        with suppress(LedgerUnavailable), ExitStack() as stack:
            # ``reporting`` takes a channel's counts, and puts them back if the write to Redis
            # fails.
            reports = {each.channel: stack.enter_context(each.reporting()) for each in channels}
            states = self._limits.report_channels(reports)
            for each in channels:
                each.record_states(states[each.channel])
