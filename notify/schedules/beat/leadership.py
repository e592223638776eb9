"""The lock that makes one beat the leader. Methods raise ``LedgerUnavailable``."""

import logging
import os
import socket
import uuid
from typing import Any, Final

from notify.stores.redis.connection import Command, Script, SharedRedis, translated

log = logging.getLogger("notify.schedules.leadership")

LOCK_SECONDS: Final = 12
# KEYS: the lock. ARGV: the holder's token, and seconds. Returns 1 if the lock was renewed.
_RENEW: Final = Script(
    "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('EXPIRE', KEYS[1], ARGV[2]) or 0"
)


class Leadership:
    """Takes and renews RedBeat's lock, with a token that names this host."""

    def __init__(self, lock: Any, redis: SharedRedis) -> None:
        self._lock = lock
        self._redis = redis
        self._token = ""

    def acquire(self) -> bool:
        """Takes the lock if it is free."""
        token = f"{socket.gethostname()}:{os.getpid()}:{uuid.uuid4().hex}"
        with translated(self._lock.redis):
            if not self._lock.acquire(blocking=False, token=token):
                return False
        log.info("leading")
        self._token = token
        return True

    def renew_command(self) -> Command[int]:
        """Like ``renew``, as a command that can share a round trip."""
        return _RENEW.command([str(self._lock.name)], [self._token, LOCK_SECONDS])

    def renew(self) -> bool:
        """Extends the lock, and returns False if this beat does not hold it."""
        if not self._token:
            return False
        self._redis.execute(renewed := self.renew_command())
        return bool(renewed.reply)

    def host(self) -> str:
        """Returns the name of the leader's host."""
        with translated(self._lock.redis):
            return str(self._lock.redis.get(self._lock.name) or "unknown").partition(":")[0]
