"""When an exporter last polled, so that the doctor notices a stopped one without systemd."""

from typing import Any, Final

from notify.stores.redis.connection import Command, SharedRedis, translated

# An exporter that was removed on purpose is missed for so many seconds.
_KEPT: Final = 86400


class ExporterPolls:
    """One key in Redis, whose time to live gives its age. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._key = f"{prefix}:exporter-polled"

    def record(self) -> None:
        self._redis.execute(Command[Any]("SET", self._key, 1, "EX", _KEPT))

    def silence(self) -> int | None:
        """Seconds for which Redis has run without a poll, or None if it remembers no poll."""
        client: Any = self._redis.client
        with translated(client):
            if (left := client.ttl(self._key)) < 0:
                return None
            return int(min(_KEPT - left, client.info().get("uptime_in_seconds", _KEPT)))
