"""Keeps the time of the last successful backup in Redis.

The backup command writes the time, and the metrics exporter reads it, so that an alert can fire
when the last backup is too old. An installation that takes no backups has no such time.
"""

import time
from typing import Any

from notify.stores.redis.connection import Command, SharedRedis


class BackupTime:
    """The time of the last backup, in one Redis key. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._key = f"{prefix}:backed-up"

    def record_attempt(self) -> None:
        """Stores the current time if none is stored, so that a first backup can be overdue."""
        self._redis.execute(Command[Any]("SET", self._key, int(time.time()), "NX"))

    def record_success(self) -> None:
        self._redis.execute(Command[Any]("SET", self._key, int(time.time())))

    def forget(self) -> None:
        self._redis.execute(Command[int]("DEL", self._key))

    def read(self) -> int:
        """Returns the stored time in seconds since 1970, or 0 if there is none."""
        stored: Command[str | None] = Command("GET", self._key, read_only=True)
        self._redis.execute(stored)
        return int(stored.reply or 0)
