"""Consumes a RabbitMQ queue into the archive (the SQL database), in batches and without loss.

The archiver process runs one ``Archiver`` for dead letters (messages that could not be delivered),
and one for each of its other queues, such as the providers' delivery receipts. An ``Archiver``
collects messages into a batch, commits the batch, and only then acknowledges it. While the archive
is unavailable it consumes nothing, so that the messages stay safe in RabbitMQ instead of being
redelivered in a loop. To find out when the archive is back, it keeps trying the batch that failed.
RabbitMQ then delivers that batch again, but adding an item twice does no harm.
"""

import logging
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, Protocol, TypeVar

from notify.archiver.consumer import (
    ArchiveConsumer,
    MessageReader,
    QueueMissing,
    connect,
    read_dead_letter,
)
from notify.archiver.settling import read_receipt
from notify.config import BrokerSettings
from notify.errors import BrokerUnavailable, StoreUnavailable
from notify.runtime.loop.backoff import Backoff
from notify.runtime.telemetry.logs import event, recurring
from notify.runtime.telemetry.systemd import since
from notify.stores.broker.topology import DEAD, RECEIPTS

log = logging.getLogger(__name__)

_Item = TypeVar("_Item", contravariant=True)

CONNECTING: Final = "connecting to RabbitMQ"
_STOP_TIMEOUT: Final = 1.5
_FIRST_PAUSE: Final = 0.5
_LONGEST_PAUSE: Final = 10.0
_POLL_SECONDS: Final = 0.5
_COMMIT_TIMEOUT: Final = 60.0
# The limit for a batch, and for the messages that wait for the next one. RabbitMQ's prefetch counts
# messages, not bytes, and a thousand dead letters of 16 MiB would exceed the process's memory.
_MAX_BATCH_BYTES: Final = 16 * 2**20


class Archive(Protocol[_Item]):
    """Where an ``Archiver`` puts its items. ``DeadLetterStore`` is one implementation.

    ``create`` prepares the storage. ``add`` stores a batch and returns the number of new items; it
    must be safe to repeat. Both raise ``StoreUnavailable`` during an outage.
    """

    def create(self) -> None: ...

    def add(self, items: Sequence[_Item], /) -> int: ...


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverQueue:
    """A queue to archive, with the function that decodes its messages into items.

    ``items`` is the plural noun for the items in log messages, and ``consuming`` is the line that
    is logged when consuming begins.
    """

    name: str
    read: MessageReader
    items: str
    consuming: str


LETTERS_QUEUE: Final = ArchiverQueue(
    name=DEAD,
    read=read_dead_letter,
    items="letters",
    consuming="archiver consuming",
)
RECEIPTS_QUEUE: Final = ArchiverQueue(
    name=RECEIPTS, read=read_receipt, items="receipts", consuming="consuming receipts"
)


class NotStored(Exception):
    """Raised when a batch could not be stored. Its ``items`` were not acknowledged."""

    def __init__(self, items: Sequence[Any], problem: str) -> None:
        super().__init__(problem)
        self.items = tuple(items)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiverOptions:
    """The size and timing of an ``Archiver``'s batches.

    A batch is committed when it has ``batch_size`` items, or its first item has waited for
    ``batch_wait`` seconds. After ``renew_after`` seconds without an item, the consumer subscribes
    to the queue afresh.
    """

    batch_size: int = 500
    batch_wait: float = 0.2
    renew_after: float = 30.0


# Receipts get large batches, because a transaction's fixed cost equals that of about 100 receipts.
RECEIPT_OPTIONS: Final = ArchiverOptions(batch_size=2000)


class Archiver:
    """Keeps archiving a queue through outages of RabbitMQ and the archive, until ``stop`` is set.

    ``on_status`` gets a line for systemd's status, and whether the archiver is working.
    ``on_alive`` feeds systemd's watchdog.
    """

    def __init__(
        self,
        broker: BrokerSettings,
        store: Archive[Any],
        *,
        stop: threading.Event,
        queue: ArchiverQueue = LETTERS_QUEUE,
        options: ArchiverOptions | None = None,
        on_status: Callable[[str, bool], None] = lambda text, working: None,
        on_alive: Callable[[], None] = lambda: None,
    ) -> None:
        self._broker = broker
        self._store = store
        self._stop = stop
        self._queue = queue
        self._options = options or ArchiverOptions()
        self._on_status = on_status
        self._on_alive = on_alive
        self._broker_backoff = _backoff()
        self._outage_began: datetime | None = None

    def run(self) -> None:
        """Archives until ``stop`` is set. Items that are not archived by then stay in RabbitMQ."""
        self._wait_for_store(())
        while not self._stop.is_set():
            try:
                self._consume()
            except BrokerUnavailable as error:
                pause = self._broker_backoff.next()
                missing = isinstance(error, QueueMissing)
                message = (
                    f"queue {self._queue.name} is missing" if missing else "RabbitMQ is unavailable"
                )
                log.error(message, extra=recurring(problem=str(error), pause=round(pause, 1)))
                self._on_status(f"waiting {self._since_outage()}: {message}; trying again", False)
                self._on_alive()
                self._stop.wait(pause)
            except NotStored as error:
                self._report_store_outage(error)
                self._wait_for_store(error.items)
        self._on_status("stopped", False)

    def _consume(self) -> None:
        """Archives over one connection. Raises ``BrokerUnavailable`` or ``NotStored``."""
        self._on_status(CONNECTING, False)
        prefetch = 2 * self._options.batch_size
        with closing(
            connect(self._broker, self._queue.name, prefetch, self._queue.read)
        ) as consumer:
            log.info(self._queue.consuming, extra=event(queue=self._queue.name))
            self._outage_began = None
            self._on_status(f"archiving from {self._queue.name}", True)
            writer = _BatchWriter(consumer, self._store, self._options, self._broker_backoff.reset)
            while not self._stop.is_set():
                writer.step()
                self._on_alive()
            writer.finish(_STOP_TIMEOUT)

    def _wait_for_store(self, items: Sequence[Any]) -> None:
        """Tries until the archive accepts these items; logs the outage and its end once each."""

        def probe() -> int:
            self._store.create()
            return self._store.add(items)

        # Items come from a failed batch, whose outage ``run`` has logged. At the start there are
        # none.
        backoff, reported = _backoff(), bool(items)
        while not self._stop.is_set():
            self._on_alive()
            commit = _in_background(probe)
            while not wait([commit], 0.1).done:
                self._on_alive()
                if self._stop.is_set():
                    return
            try:
                commit.result()
            except StoreUnavailable as error:
                if not reported:
                    self._report_store_outage(error)
                reported = True
                self._stop.wait(backoff.next())
            else:
                if reported:
                    log.info("archive is available again", extra=event())
                return

    def _report_store_outage(self, error: Exception) -> None:
        safe = f"{self._queue.items} stay in RabbitMQ"
        message = f"archive is unavailable; {safe}"
        log.error(message, extra=event(problem=str(error)))
        self._on_status(f"waiting for the archive {self._since_outage()}; {safe}", False)

    def _since_outage(self) -> str:
        self._outage_began = self._outage_began or datetime.now(UTC)
        return since(self._outage_began)


@dataclass(frozen=True, kw_only=True, slots=True)
class _PendingBatch:
    """Items whose transaction is running, and the delivery tag that acknowledges them all."""

    items: tuple[Any, ...]
    last_tag: int
    commit: Future[int]
    started: float


class _BatchWriter:
    """Commits the items of one connection in batches, and collects the next batch meanwhile."""

    def __init__(
        self,
        consumer: ArchiveConsumer,
        store: Archive[Any],
        options: ArchiverOptions,
        on_archived: Callable[[], None],
    ) -> None:
        self._consumer = consumer
        self._store = store
        self._options = options
        self._on_archived = on_archived
        self._batch: _PendingBatch | None = None
        self._idle_since = time.monotonic()

    def step(self) -> None:
        """Receives items, acknowledges a committed batch, and begins the next one if it is due."""
        received, options = self._consumer.received, self._options
        if self._batch is not None and self._buffer_is_full():
            # Stop reading from the connection, so that further items wait in RabbitMQ.
            wait([self._batch.commit], _POLL_SECONDS)
        elif self._batch is None and received:
            due_in = received[0].at + options.batch_wait - time.monotonic()
            self._consumer.poll(min(max(due_in, 0.0), _POLL_SECONDS))
        else:
            self._consumer.poll(_POLL_SECONDS)

        self._acknowledge_if_committed()

        now = time.monotonic()
        if self._batch is None and received:
            full = len(received) >= options.batch_size or self._buffer_is_full()
            if full or now >= received[0].at + options.batch_wait:
                self._begin_commit()

        if self._batch or received:
            self._idle_since = now
        elif now - self._idle_since > options.renew_after:
            # A long silence may mean that the queue was replaced without notice.
            self._consumer.renew()
            self._idle_since = now

    def finish(self, seconds: float) -> None:
        """Commits and acknowledges the items already received, for at most ``seconds``."""
        deadline = time.monotonic() + seconds
        while self._batch or self._consumer.received:
            if self._batch is None:
                self._begin_commit()
            self._consumer.poll(0.05)
            self._acknowledge_if_committed()
            if time.monotonic() > deadline:
                return

    def _buffer_is_full(self) -> bool:
        return sum(each.size for each in self._consumer.received) >= _MAX_BATCH_BYTES

    def _begin_commit(self) -> None:
        received = self._consumer.received
        limit = self._options.batch_size
        taken = [received.popleft()]
        size = taken[0].size
        while received and len(taken) < limit and size + received[0].size <= _MAX_BATCH_BYTES:
            taken.append(received.popleft())
            size += taken[-1].size
        items = tuple(each.item for each in taken)
        commit = _in_background(lambda: self._store.add(items))
        commit.add_done_callback(lambda _: self._consumer.wake())
        self._batch = _PendingBatch(
            items=items, last_tag=taken[-1].tag, commit=commit, started=time.monotonic()
        )

    def _acknowledge_if_committed(self) -> None:
        """Acknowledges the pending batch once it is committed.

        Raises ``NotStored`` if the commit has failed or takes too long.
        """
        batch = self._batch
        if batch is None:
            return
        if not batch.commit.done():
            if time.monotonic() - batch.started > _COMMIT_TIMEOUT:
                raise NotStored(batch.items, f"no commit within {_COMMIT_TIMEOUT:.0f} s")
            return
        self._batch = None
        try:
            batch.commit.result()
        except StoreUnavailable as error:
            raise NotStored(batch.items, str(error)) from error
        self._consumer.acknowledge(batch.last_tag)
        self._on_archived()


def _in_background(work: Callable[[], int]) -> Future[int]:
    """Runs a transaction in a thread, so that a slow disk cannot make us miss AMQP heartbeats.

    The thread is a daemon, so that a dead disk cannot block the exit.
    """
    commit: Future[int] = Future()

    def run() -> None:
        try:
            commit.set_result(work())
        except BaseException as error:  # ``result()`` raises it again
            commit.set_exception(error)

    threading.Thread(target=run, name="notify-commit", daemon=True).start()
    return commit


def _backoff() -> Backoff:
    """Returns a backoff with jitter, so that several archivers do not retry all at once."""
    return Backoff(_FIRST_PAUSE, _LONGEST_PAUSE, jitter=0.2)
