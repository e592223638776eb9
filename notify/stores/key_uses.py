"""Records in Redis when each API key was last used.

The API writes the times, by the key's id, so that an operator can see which keys are still in use.
It also collects the names of the keys that were used. A key's name identifies the application that
has the key.
"""

import logging
import time
from datetime import UTC, datetime
from typing import Any, Final

from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.logs import recurring
from notify.stores.redis.connection import SharedRedis, translated

log = logging.getLogger(__name__)

_RESOLUTION: Final = 60.0


class KeyUses:
    """The last use of each API key.

    Each process writes a key's time at most once a minute, so that the cost per request is
    negligible.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client: Any = redis.client
        self._key = f"{prefix}:api-key-uses"
        self._names = f"{prefix}:api-key-names"
        self._next_write: dict[str, float] = {}

    def is_due(self, id: str) -> bool:
        """Whether the caller should ``write`` this key's use. True once a minute for each key."""
        now = time.monotonic()
        if now < self._next_write.get(id, 0.0):
            return False
        self._next_write[id] = now + _RESOLUTION
        return True

    def write(self, id: str, name: str) -> None:
        """Records a use at this moment. If Redis is unavailable, it only logs a warning."""
        try:
            with translated(self._client):
                self._client.sadd(self._names, name)
                self._client.hset(self._key, id, int(time.time()))
        except LedgerUnavailable as error:
            log.warning("an API key's use was not recorded", extra=recurring(problem=str(error)))

    def names(self) -> set[str]:
        """Returns the applications that have made a request. Raises ``LedgerUnavailable``."""
        with translated(self._client):
            return {*self._client.smembers(self._names)}

    def read(self) -> dict[str, datetime]:
        """Returns the last use of each key that has one. Raises ``LedgerUnavailable``."""
        with translated(self._client):
            stored = self._client.hgetall(self._key)
        return {id: datetime.fromtimestamp(int(at), UTC) for id, at in stored.items()}
