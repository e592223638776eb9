"""Sets this process's ``core.time.clock`` to the time of a Redis server."""

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

import redis

from notify.config.settings import RedisSettings
from notify.core.time.clock import SITE_CLOCK
from notify.errors import LedgerUnavailable
from notify.stores.redis.connection import open_redis, translated

_PRECISE: Final = 0.002


def server_time(client: redis.Redis) -> float:
    """Returns the server's time in epoch seconds. Raises ``LedgerUnavailable``."""
    with translated(client):
        seconds, micros = client.time()
    return seconds + micros / 1e6


def measure_offset(ask: Callable[[], float]) -> None:
    """Measures the host's offset. While Redis is away, the last one stays in use."""
    with suppress(LedgerUnavailable):
        # A slow call, such as one that has to connect, is imprecise.
        for _ in range(2):
            if SITE_CLOCK.measure(ask) < _PRECISE:
                return


def set_clock_once(settings: RedisSettings) -> None:
    """Measures over a connection of its own, so that a command need not load the stores."""
    with closing(open_redis(settings.url, settings.timeout)) as client:
        measure_offset(lambda: server_time(client))
