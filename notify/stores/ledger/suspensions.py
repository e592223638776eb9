"""The partitions in which a worker has stopped claiming, because their shard has failed it.

For a shard this does what pausing the queue does for a single Redis. Only the notifications of
these partitions wait, and none of them occupies the worker until a timeout.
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

    Thread-safe. A suspension lasts until a thread has called ``recover`` without an error.
    """

    def __init__(self, count: int, recover: Callable[[Partition], None]) -> None:
        self._count = count
        self._recover = recover
        self._closed = threading.Event()
        self.causes: dict[Partition, tuple[ShardUnavailable, float]] = {}
        """The first error of each suspended partition, and its time."""

    def begin(self, partition: Partition, error: ShardUnavailable) -> None:
        cause = error, time.monotonic()
        if self.causes.setdefault(partition, cause) is cause:
            fields = event(partition=partition.number, shard=error.shard, why=error.problem)
            log.error("partition suspended", extra=fields)
            threading.Thread(
                target=self._watch, args=(partition,), name="suspension", daemon=True
            ).start()

    def check(self, partition: Partition) -> None:
        """Raises ``ShardUnavailable`` for a suspended partition, after ``check_any``."""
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
            # A claim that was under way may have failed since the call above.
            try:
                self._recover(partition)
            except ShardUnavailable as error:
                self.begin(partition, error)
            return
