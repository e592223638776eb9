"""Synchronizes this process's clock, ``core.time.clock``, with the time of the Redis server.

A cancellation or an erasure covers what was accepted before it, so all hosts must date these events
by one clock. A process therefore measures how far its host's clock is from Redis's, and applies
that offset. The host's own clock is not changed.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

import redis

from notify.config.settings import RedisSettings
from notify.core.time.clock import SITE_CLOCK
from notify.errors import LedgerUnavailable
from notify.stores.redis.connection import open_redis, translated

# A measurement is good enough if its uncertainty is below this number of seconds.
_PRECISE: Final = 0.002


def server_time(client: redis.Redis) -> float:
    """Returns the server's time in epoch seconds. Raises ``LedgerUnavailable``."""
    with translated(client):
        seconds, micros = client.time()
    return seconds + micros / 1e6


def measure_offset(ask: Callable[[], float]) -> None:
    """Measures the offset between the host's clock and Redis's, and stores it in ``SITE_CLOCK``.

    ``ask`` returns Redis's time. If Redis is unavailable, the previous offset stays in use.
    """
    with suppress(LedgerUnavailable):
        # A slow call, such as one that has to connect, is imprecise.
        for _ in range(2):
            if SITE_CLOCK.measure(ask) < _PRECISE:
                return


def set_clock_once(settings: RedisSettings) -> None:
    """Measures the clock's offset once, over a temporary connection.

    A command-line tool can thus get the right time without loading the stores.
    """
    with closing(open_redis(settings.url, settings.timeout)) as client:
        measure_offset(lambda: server_time(client))
