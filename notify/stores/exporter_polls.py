"""Keeps in Redis when the metrics exporter last polled the servers.

The command ``notify doctor`` reads it to notice a stopped exporter, even on a host that has no
systemd to ask.
"""

from typing import Any, Final

from notify.stores.redis.connection import Command, SharedRedis, translated

# Seconds for which a poll is remembered. After that, a removed exporter is not reported as stopped.
_KEPT: Final = 86400


class ExporterPolls:
    """The time of the last poll, derived from the remaining time to live of one Redis key.

    Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._key = f"{prefix}:exporter-polled"

    def record(self) -> None:
        self._redis.execute(Command[Any]("SET", self._key, 1, "EX", _KEPT))

    def silence(self) -> int | None:
        """Returns the seconds since the last poll, or None if no poll is remembered.

        The result is at most Redis's uptime, because no poll can be recorded while Redis is down.
        """
        client: Any = self._redis.client
        with translated(client):
            if (left := client.ttl(self._key)) < 0:
                return None
            return int(min(_KEPT - left, client.info().get("uptime_in_seconds", _KEPT)))
