"""The base class that all parts of the ``Ledger`` share."""

from typing import Any

from notify.stores.directory.cancellations import cancelled_key
from notify.stores.ledger.digests import DigestStore
from notify.stores.ledger.partitions import Partitions
from notify.stores.redis.connection import Script, SharedRedis


class LedgerBase:
    """The ledger's connection and partitions. ``Ledger`` explains the arguments."""

    def __init__(
        self, redis: SharedRedis, prefix: str, replicas: int | None, max_backlog: int
    ) -> None:
        self.partitions = Partitions(redis, prefix=prefix, replicas=replicas)
        self.digests = DigestStore(redis, prefix=prefix, replicas=replicas)
        self._redis = redis
        self._prefix = prefix
        self._max_backlog = -(-max_backlog // len(self.partitions.all))
        self._cancelled = cancelled_key(prefix)

    def _run(self, script: Script, id: str, *arguments: Any) -> Any:
        """Runs a script on one record and returns its reply."""
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.marker
        return self.partitions.run(partition, script, keys, arguments)


def milliseconds(seconds: float) -> int:
    return int(seconds * 1000)
