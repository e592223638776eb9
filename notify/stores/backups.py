"""When the site was last backed up, for the alert on a backup's age."""

import time
from typing import Any

from notify.stores.redis.connection import Command, SharedRedis


class BackupTime:
    """One key in Redis, which a site without backups lacks. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._key = f"{prefix}:backed-up"

    def record_attempt(self) -> None:
        """Starts the clock at the first attempt, so that backups that never succeed are noticed."""
        self._redis.execute(Command[Any]("SET", self._key, int(time.time()), "NX"))

    def record_success(self) -> None:
        self._redis.execute(Command[Any]("SET", self._key, int(time.time())))

    def forget(self) -> None:
        self._redis.execute(Command[int]("DEL", self._key))

    def read(self) -> int:
        """Seconds since 1970, or 0 without backups."""
        stored: Command[str | None] = Command("GET", self._key, read_only=True)
        self._redis.execute(stored)
        return int(stored.reply or 0)
