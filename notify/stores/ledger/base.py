"""The base class that all parts of the ``Ledger`` share.

The ledger is the state of every notification in Redis. Its class is assembled from several base
classes, one for each job, such as ``ClaimSteps`` and ``OutcomeSteps``. Each of them inherits from
``LedgerBase`` the connection to Redis and the partitions, which say on which server an id's record
is.
"""

from typing import Any

from notify.stores.directory.cancellations import cancelled_key
from notify.stores.ledger.digests import DigestStore
from notify.stores.ledger.partitions import Partitions
from notify.stores.redis.connection import Script, SharedRedis


class LedgerBase:
    """Holds the ledger's connection and partitions. ``Ledger`` explains the arguments."""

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
        """Runs a Lua script and returns its reply.

        The script's keys are the id's record and its partition's marker, the hash that detects lost
        data.
        """
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.marker
        return self.partitions.run(partition, script, keys, arguments)


def milliseconds(seconds: float) -> int:
    return int(seconds * 1000)
