"""Lets a worker stop using the part of a Redis Cluster that has failed, until that part recovers.

Before each send, a worker must write a claim (its exclusive right to send) to Redis. On a cluster,
a notification's id chooses one of sixteen partitions, each of which is on one shard. When a shard
fails, the worker *suspends* the partition: further claims there fail at once, without occupying the
worker until a timeout. Only the notifications of suspended partitions have to wait. With a single
Redis, the worker pauses its whole queue instead.
"""

import logging
import threading
import time
from collections.abc import Callable
from typing import Final

from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.runtime.telemetry.logs import event
from notify.stores.ledger.partitions import Partition

log = logging.getLogger(__name__)

_CHECK_EVERY: Final = 0.5


class Suspensions:
    """Tracks the suspended partitions, and probes each in the background.

    ``recover`` tests a partition, and raises ``LedgerUnavailable`` while it is down. A background
    thread calls it until it succeeds, which ends the suspension. ``count`` is the total number of
    partitions. Thread-safe.
    """

    def __init__(self, count: int, recover: Callable[[Partition], None]) -> None:
        self._count = count
        self._recover = recover
        self._closed = threading.Event()
        self.causes: dict[Partition, tuple[ShardUnavailable, float]] = {}
        """The first error of each suspended partition, and its time."""

    def begin(self, partition: Partition, error: ShardUnavailable) -> None:
        """Suspends a partition and starts probing it, unless it is suspended already."""
        cause = error, time.monotonic()
        if self.causes.setdefault(partition, cause) is cause:
            fields = event(partition=partition.number, shard=error.shard, why=error.problem)
            log.error("partition suspended", extra=fields)
            threading.Thread(
                target=self._watch, args=(partition,), name="suspension", daemon=True
            ).start()

    def check(self, partition: Partition) -> None:
        """Raises ``ShardUnavailable`` if the partition is suspended.

        If all partitions are suspended, it raises the error of ``check_any`` instead.
        """
        if cause := self.causes.get(partition):
            self.check_any()
            error, since = cause
            raise ShardUnavailable(
                error.shard,
                error.problem,
                out_of_memory=error.out_of_memory,
                seconds=time.monotonic() - since,
            )

    def check_any(self) -> None:
        """Raises ``LedgerUnavailable`` if all partitions are suspended."""
        causes = [*self.causes.copy().values()]
        if len(causes) == self._count:
            first = causes[0][0]
            raise LedgerUnavailable(f"{first}; no other shard takes claims either") from first

    def close(self) -> None:
        self._closed.set()

    def _watch(self, partition: Partition) -> None:
        while not self._closed.wait(_CHECK_EVERY):
            try:
                self._recover(partition)
            except LedgerUnavailable:
                continue
            del self.causes[partition]
            log.info("partition resumed", extra=event(partition=partition.number))
            # ``recover`` also releases claims to which Redis never responded. Call it once more,
            # because another such claim may have failed since the call above.
            try:
                self._recover(partition)
            except ShardUnavailable as error:
                self.begin(partition, error)
            return
