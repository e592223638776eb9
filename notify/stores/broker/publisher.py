"""Publishes messages to RabbitMQ, and waits until RabbitMQ confirms that it has stored them.

    with closing(Publisher(settings.broker)) as publisher:
        publisher.publish(EXCHANGE, encode(envelope, now=now))

There are two independent ways to publish. ``publish`` takes one message from any thread or
greenlet, and hands it to ``_SharedConnection``, whose background thread does the I/O.
``publish_many`` takes a stream of messages, and uses ``_Window`` to keep a limited number of them
unconfirmed at once. Its caller does the I/O, on a connection from a pool.

Both publish a message again if the connection is lost, so the message may be queued twice. It is
still sent only once, because workers record each notification's state in Redis (the ledger).

Both ways of publishing use the class ``Connection``, through these members:

- ``publish`` buffers a message, and ``run(seconds)`` does the I/O, waiting at most that long
- ``unconfirmed`` has the messages that RabbitMQ has not answered yet
- ``answers`` has the finished publishes for the caller to collect, each with its error or None
- ``lost`` is the error that has ended the connection, or None
- ``doubtful`` says that a refusal (``QueueFull``) may be the connection's fault. RabbitMQ keeps
  refusing a queue's messages on a connection whose channel was opened while that queue had no
  leader, so only the refusals on a connection that has just been opened are believed.
"""

import logging
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from tenacity import (
    RetryCallState,
    Retrying,
    retry_if_exception,
    stop_before_delay,
    wait_exponential,
)

from notify.config import BrokerSettings
from notify.core.channels import CHANNELS
from notify.core.message import Message
from notify.core.notification import PRIORITIES
from notify.core.time.lifetimes import has_expired
from notify.errors import (
    BrokerBlocked,
    BrokerUnavailable,
    BrokerUntrusted,
    NotifyError,
    QueueFull,
    Unconfirmed,
    Unroutable,
)
from notify.runtime.loop import Lock, Wakeup, in_thread
from notify.runtime.telemetry.logs import recurring
from notify.stores.broker.connection import Connection, connect
from notify.stores.broker.refusals import Refusals
from notify.stores.broker.topology import work_queue

if TYPE_CHECKING:
    from notify.runtime.telemetry.metrics import ProcessMetrics

log = logging.getLogger(__name__)

# Seconds after which an idle connection is given up, because a load balancer or firewall may have
# dropped it silently.
_MAX_IDLE: Final = 30.0
_MAX_IDLE_CONNECTIONS: Final = 8
# Seconds between tries to connect. ``publish`` doubles the pause up to the maximum.
_PAUSE: Final = 0.1
_MAX_PAUSE: Final = 1.0
# Seconds that ``close`` waits for the background thread to close its connection.
_CLOSE_TIMEOUT: Final = 2.0
# ``publish_many`` writes its batch when the batch has this many messages, when one message has this
# many bytes, or after this many seconds.
_BATCH_SIZE: Final = 64
_LARGE_BODY: Final = 65_536
_LINGER: Final = 0.02
# ``publish_many`` waits for confirms above this many unconfirmed bytes, whatever its window.
_WINDOW_BYTES: Final = 8_000_000

_WORK_QUEUES: Final = {work_queue(channel, p) for channel in CHANNELS for p in PRIORITIES}
# The metric label for each type of error. The first match counts.
_OUTCOMES: Final[tuple[tuple[type[NotifyError], str], ...]] = (
    (Unroutable, "unroutable"),
    (QueueFull, "refused"),
    (Unconfirmed, "unconfirmed"),
    (BrokerBlocked, "blocked"),
    (BrokerUnavailable, "unavailable"),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Outgoing:
    """A message to publish; ``key`` comes back with its result."""

    key: Any
    exchange: str
    message: Message


@dataclass(frozen=True, kw_only=True, slots=True)
class PublishResult:
    """The outcome for the ``Outgoing`` message with this ``key``.

    ``error`` is None if a majority of RabbitMQ's nodes has the message.
    """

    key: Any
    error: NotifyError | None = None


@dataclass(frozen=True, slots=True)
class AtHand:
    """Marks items for ``publish_many`` as coming from a source that never waits, such as a list.

    ``publish_many`` then needs no background thread to flush a partial batch.
    """

    items: Iterable[Outgoing]

    def __iter__(self) -> Iterator[Outgoing]:
        return iter(self.items)


class Publisher:
    """Publishes messages with confirms. Threads may share it, and it still works after a fork.

    ``publish_many`` takes a third of the processor time of ``publish``, because it does not pass
    each message to another thread.
    """

    def __init__(self, broker: BrokerSettings, metrics: "ProcessMetrics | None" = None) -> None:
        """Connects only when it first publishes. ``metrics`` counts the outcomes of ``publish``."""
        self._broker = broker
        self._metrics = metrics
        # Connections by process id, because a forked child cannot use its parent's sockets, locks
        # and threads.
        self._processes: dict[int, _Connections] = {}
        self._refusals = Refusals()

    def publish(self, exchange: str, message: Message, *, timeout: float | None = None) -> None:
        """Publishes one message, and returns when RabbitMQ has confirmed it.

        In a greenlet, the wait does not block the event loop. ``timeout`` in seconds covers
        everything, including connecting and publishing again after a lost connection. Raises
        ``Unroutable``, ``QueueFull``, ``Unconfirmed``, ``BrokerBlocked`` or ``BrokerUnavailable``.
        """
        deadline = time.monotonic() + (timeout or self._broker.confirm_timeout)
        try:
            self._publish(exchange, message, deadline)
        except QueueFull as refusal:
            self._count(exchange, message, refusal)
            raise self._explain(exchange, message, deadline) from None
        except NotifyError as error:
            self._count(exchange, message, error)
            raise
        self._count(exchange, message, None)

    def _explain(self, exchange: str, message: Message, deadline: float) -> QueueFull:
        """Returns the error for a refused message: its queue is either full or down."""
        return self._refusals.explain(self._broker, exchange, message, deadline)

    def _count(self, exchange: str, message: Message, error: NotifyError | None) -> None:
        # A message without an exchange is counted only if it goes to a work queue. That leaves out
        # the test messages that a worker sends to itself.
        if self._metrics is not None and (exchange or message.routing_key in _WORK_QUEUES):
            self._metrics.publishes.labels(publish_outcome(error)).inc()

    def _publish(self, exchange: str, message: Message, deadline: float) -> None:
        """Publishes on the open connection, and enters the costlier retry loop only if needed."""
        shared = self._connections().shared
        if shared is None or shared.retired:
            self._publish_with_retries(exchange, message, deadline, written=False)
            return
        try:
            self._publish_on(shared, exchange, message, deadline)
        except BrokerBlocked:
            raise
        except BrokerUnavailable:
            self._publish_with_retries(exchange, message, deadline, written=True)

    def _publish_on(
        self, shared: "_SharedConnection", exchange: str, message: Message, deadline: float
    ) -> None:
        try:
            shared.publish(exchange, message, deadline)
        except Unconfirmed:
            self._avoid(shared.connection.url)
            raise
        except QueueFull:
            self._avoid(shared.connection.url)
            # A refusal on a connection that has just been opened is final.
            if not shared.connection.doubtful:
                raise
            # Try once more on a new connection, whose answer is final.
            shared.retire()
            self._shared(deadline).publish(exchange, message, deadline)

    def _publish_with_retries(
        self, exchange: str, message: Message, deadline: float, *, written: bool
    ) -> None:
        """Connects and publishes, with backoff, until it succeeds or the deadline is reached.

        ``written`` says that RabbitMQ may have the message already. A failure is then reported as
        ``Unconfirmed``.
        """
        earlier: BrokerUnavailable | None = None

        def publish_once() -> None:
            nonlocal written
            shared = self._shared(deadline)
            written = True
            self._publish_on(shared, exchange, message, deadline)

        def remember_failure(state: RetryCallState) -> None:
            """Keeps the cause. Logs a bad certificate at once, and not only after the timeout."""
            nonlocal earlier
            error = state.outcome and state.outcome.exception()
            if isinstance(error, BrokerUntrusted) and not isinstance(earlier, BrokerUntrusted):
                log.warning("broker not trusted", extra=recurring(problem=str(error)))
            if isinstance(error, BrokerUnavailable):
                earlier = _cause(earlier, error, deadline)

        retrying = Retrying(
            retry=retry_if_exception(
                lambda error: (
                    isinstance(error, BrokerUnavailable) and not isinstance(error, BrokerBlocked)
                )
            ),
            stop=stop_before_delay(deadline - time.monotonic()),
            wait=wait_exponential(multiplier=_PAUSE, max=_MAX_PAUSE),
            before_sleep=remember_failure,
            sleep=_sleep,
            reraise=True,
        )
        try:
            retrying(publish_once)
        except BrokerBlocked:
            raise
        except BrokerUnavailable as error:
            cause = _cause(earlier, error, deadline)
            if written:
                raise Unconfirmed from cause
            raise cause from cause.__cause__

    def publish_many(
        self, items: Iterable[Outgoing], *, window: int = 500, timeout: float | None = None
    ) -> Iterator[PublishResult]:
        """Publishes the items, with up to ``window`` unconfirmed at once, and yields each result.

        Results come in the order of the confirms. ``timeout`` in seconds limits the wait for the
        next confirm, after which all outstanding messages are ``Unconfirmed``. Time spent in
        ``items`` or in the caller does not count.
        """
        timeout = timeout or self._broker.confirm_timeout
        pending = _Window(self._acquire, self._avoid, self._explain, window, timeout)
        put = pending.put_at_hand if isinstance(items, AtHand) else pending.put
        done = False
        try:
            for item in items:
                if put(item):
                    yield from pending.results(window - 1)
            yield from pending.results(0)
            done = True
        finally:
            connection, idle = pending.end(), self._connections().idle
            if connection is not None and done and len(idle) < _MAX_IDLE_CONNECTIONS:
                idle.append((time.monotonic(), connection))
            elif connection is not None:
                connection.abort()

    def close(self) -> None:
        """Closes all connections; the shared one closes when no thread waits for a confirm."""
        connections = self._connections()
        while connections.idle:
            _, connection = connections.idle.pop()
            connection.close()
        if connections.shared is not None:
            connections.shared.close()

    def _connections(self) -> "_Connections":
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Connections())

    def _acquire(self, deadline: float) -> Connection:
        """An idle connection for ``publish_many``, or else a new one."""
        idle = self._connections().idle
        while idle:
            since, connection = idle.pop()
            connection.run(0)
            if connection.lost is not None or time.monotonic() - since >= _MAX_IDLE:
                connection.abort()
            # Old connections are replaced, so that a changed address of the server is followed.
            elif has_expired(connection.opened):
                connection.close()
            else:
                return connection
        return self._connect(deadline)

    def _shared(self, deadline: float) -> "_SharedConnection":
        """Returns the connection for ``publish``. If there is none, one caller opens it for all."""
        connections, began = self._connections(), time.monotonic()
        if connections.shared is not None and not connections.shared.retired:
            return connections.shared
        if not connections.connecting.acquire(timeout=max(0.0, deadline - began)):
            raise BrokerUnavailable("RabbitMQ: no time was left to connect")
        try:
            if connections.shared is None or connections.shared.retired:
                if connections.failed_at > began and (failure := connections.failure):
                    # Another caller has just failed to connect. Reuse its error, so that a thousand
                    # waiting callers do not each try in turn.
                    raise type(failure)(str(failure)).lasting_if(failure.lasting)
                try:
                    connections.shared = _SharedConnection(in_thread(self._connect, deadline))
                except BrokerUnavailable as error:
                    connections.failed_at, connections.failure = time.monotonic(), error
                    raise
            return connections.shared
        finally:
            connections.connecting.release()

    def _connect(self, deadline: float) -> Connection:
        first = self._broker.urls[0]
        try:
            connection = connect(self._broker, deadline=deadline)
        except BrokerUnavailable:
            # Start with another node next time, because the first may have used up all the time.
            self._avoid(first)
            raise
        # Start with this node next time, so that a dead node costs its timeout only once.
        self._broker = self._broker.starting_with(connection.url)
        return connection

    def _avoid(self, url: str) -> None:
        """Makes the next connection try this node last, after a failure, a timeout or a refusal.

        A node that is cut off from its cluster may still accept connections, but confirms nothing.
        """
        urls = self._broker.urls
        self._broker = self._broker.starting_with(urls[(urls.index(url) + 1) % len(urls)])


def _cause(
    earlier: BrokerUnavailable | None, latest: BrokerUnavailable, deadline: float
) -> BrokerUnavailable:
    """Chooses which of two failed tries to report. It is normally the latest.

    A lasting error, such as a wrong password or a bad certificate, takes precedence over a
    temporary one. A try that ran into the deadline says nothing about the cause.
    """
    if earlier is None:
        return latest
    if earlier.lasting != latest.lasting:
        return earlier if earlier.lasting else latest
    return earlier if time.monotonic() >= deadline else latest


def publish_outcome(error: NotifyError | None) -> str:
    """The metric label for a publish that ended with this error, or with none."""
    if error is None:
        return "confirmed"
    return next((name for kind, name in _OUTCOMES if isinstance(error, kind)), "failed")


def _sleep(seconds: float) -> None:
    Wakeup().wait(seconds)


class _Connections:
    """The connections of one process."""

    def __init__(self) -> None:
        self.idle: list[tuple[float, Connection]] = []
        """Connections for ``publish_many``, each with the time when it became idle."""
        self.shared: _SharedConnection | None = None
        self.connecting = Lock()
        self.failure: BrokerUnavailable | None = None
        self.failed_at = 0.0


class _Answer:
    """RabbitMQ's answer to one publish, for which the creator of this object waits."""

    __slots__ = ("arrived", "error")

    def __init__(self) -> None:
        self.arrived = Wakeup()
        self.error: Exception | None = None

    def put(self, error: Exception | None) -> None:
        self.error = error
        self.arrived.wake()


class _SharedConnection:
    """A connection over which any number of threads and greenlets publish one message each.

    A background thread sends and receives, and no other thread touches the connection. That thread
    ends when the connection is lost, has been idle for ``_MAX_IDLE``, or is retired (closed to new
    messages) and has no caller waiting.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.retired = False
        """Whether it refuses new messages. The lock guards this and the next two attributes."""
        self._new: list[tuple[_Answer, str, Message]] = []
        self._last_deadline = 0.0
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._serve, name="notify-publisher", daemon=True)
        self._thread.start()

    def publish(self, exchange: str, message: Message, deadline: float) -> None:
        """Returns when the message is confirmed, or raises the reason why it is not."""
        answer = _Answer()
        with self._lock:
            if self.retired:
                raise BrokerUnavailable("RabbitMQ: the connection was given up")
            self._new.append((answer, exchange, message))
            self._last_deadline = max(self._last_deadline, deadline)
            first = len(self._new) == 1
        if first:
            self.connection.wake()
        if not answer.arrived.wait(deadline - time.monotonic()):
            # The connection may be half open, so it takes no new messages. It is not closed yet,
            # because other callers' confirms may still come.
            self.retire()
            raise self.connection.timeout_error()
        if answer.error is not None:
            try:
                raise answer.error
            finally:
                # A cycle through the traceback would keep the message until a garbage collection.
                answer.error = None

    def retire(self) -> None:
        with self._lock:
            self.retired = True
        self.connection.wake()

    def close(self) -> None:
        self.retire()
        self._thread.join(_CLOSE_TIMEOUT)

    def _serve(self) -> None:
        connection, last_used = self.connection, time.monotonic()
        while True:
            now = time.monotonic()
            with self._lock:
                new, self._new = self._new, []
                self.retired = self.retired or has_expired(connection.opened)
                # ``end`` is when this thread gives up: at the last caller's deadline while messages
                # are under way, and otherwise when the connection is retired or has been idle for
                # too long.
                if new or connection.unconfirmed:
                    last_used, end = now, self._last_deadline
                else:
                    end = now if self.retired else last_used + _MAX_IDLE
                if not new and (connection.lost is not None or now >= end):
                    self.retired = True
                    break
            for answer, exchange, message in new:
                try:
                    connection.publish(answer, exchange, message)
                except Exception as error:  # the message cannot be encoded; nothing was sent
                    answer.put(error)
            connection.run()
            answers, connection.answers = connection.answers, []
            for answer, outcome in answers:
                answer.put(outcome)
        if connection.unconfirmed:
            connection.abort()
        else:
            connection.close()


class _Window:
    """The unconfirmed messages of one ``publish_many``, and their connection.

    Messages that arrive in quick succession are written as a batch, which halves their cost. If the
    source is slow to yield the next message, a background thread flushes the partial batch.

    ``acquire`` returns a connection by a deadline, ``avoid`` makes the next connection try a node
    last, and ``explain`` returns the error for a refused message. ``size`` and ``timeout`` are the
    ``window`` and ``timeout`` of ``publish_many``.
    """

    def __init__(
        self,
        acquire: Callable[[float], Connection],
        avoid: Callable[[str], None],
        explain: Callable[[str, Message, float], QueueFull],
        size: int,
        timeout: float,
    ) -> None:
        self._acquire = acquire
        self._avoid = avoid
        self._explain = explain
        self._size = size
        self._timeout = timeout
        self._connection: Connection | None = None
        # Why connecting has failed. Cleared when a connection is made or the messages are given up.
        self._failure: BrokerUnavailable | None = None
        self._unsent: list[Outgoing] = []
        # Messages whose refusal may be the connection's fault (see ``Connection.doubtful``). When
        # no others are unconfirmed, they are published on a new connection, whose answer is final.
        self._to_repeat: list[Outgoing] = []
        # The tokens (correlation ids) of the messages that are repeated, which happens only once.
        self._refused: set[str] = set()
        # Guards all state. The calling thread holds it except while it fetches the next item or
        # yields results.
        self._lock = threading.RLock()
        self._last_poll = time.monotonic()
        self._lingering = threading.Event()
        self._thread: threading.Thread | None = None
        self._ended = False

    def put(self, item: Outgoing) -> bool:
        """Adds a message, and returns whether it is time to send and to read confirms."""
        with self._lock:
            if self.put_at_hand(item) or self._connection is None:
                return True
            first = len(self._unsent) == 1
        if self._thread is None:
            self._thread = threading.Thread(
                target=self._flush_lingering, name="notify-late", daemon=True
            )
            self._thread.start()
        if first:
            self._lingering.set()
        return False

    def put_at_hand(self, item: Outgoing) -> bool:
        """Like ``put``, but without the flushing thread, for a source that never waits."""
        self._unsent.append(item)
        return (
            len(self._unsent) >= _BATCH_SIZE
            or len(item.message.body) >= _LARGE_BODY
            or time.monotonic() - self._last_poll >= _LINGER
            or self._is_full(self._size - 1)
        )

    def results(self, limit: int) -> Iterator[PublishResult]:
        """Sends all messages, and yields results until at most ``limit`` are unconfirmed."""
        deadline = time.monotonic() + self._timeout
        while True:
            with self._lock:
                if not (self._unsent or self._to_repeat or self._is_full(limit)):
                    return
                results = self._poll(limit, deadline)
                self._last_poll = time.monotonic()
            if results:
                yield from results
                # The time that the caller spent on the results does not count.
                deadline = time.monotonic() + self._timeout

    def end(self) -> Connection | None:
        """Stops the background thread and returns the connection, which may not be idle yet."""
        with self._lock:
            self._ended = True
            # The thread is not joined, because the garbage collector may call ``end`` from that
            # very thread.
            self._lingering.set()
            connection, self._connection = self._connection, None
        return connection

    def _is_full(self, limit: int) -> bool:
        """Whether the window is over its limit, counting results that were not yet yielded."""
        connection = self._connection
        if connection is None:
            return len(self._unsent) > limit
        under_way = len(self._unsent) + len(connection.unconfirmed) + len(connection.answers)
        return under_way > limit or connection.unconfirmed_bytes > _WINDOW_BYTES

    def _flush_lingering(self) -> None:
        """The background thread: sends messages that have waited too long for a full batch."""
        while self._lingering.wait():
            time.sleep(_LINGER)
            with self._lock:
                if self._ended:
                    return
                self._lingering.clear()
                if self._connection is not None:
                    self._send(self._connection)
                    self._connection.run(0)

    def _send(self, connection: Connection) -> None:
        for item in self._unsent:
            connection.publish(item, item.exchange, item.message)
        self._unsent.clear()

    def _poll(self, limit: int, deadline: float) -> list[PublishResult]:
        """Sends and receives once; blocks if more than ``limit`` messages are unconfirmed."""
        try:
            connection = self._connection = self._connection or self._acquire(deadline)
        except BrokerUnavailable as error:
            self._failure = _cause(self._failure, error, deadline)
            return self._lost(self._failure, deadline)
        self._failure = None
        self._send(connection)
        waits = self._is_full(0 if self._to_repeat else limit)
        # The background thread may have read the last confirms already: then no more will come.
        connection.run(deadline - time.monotonic() if waits and not connection.answers else 0)
        # Collect the answers, and then deal with a lost connection, with refused messages that are
        # due for a new connection, or with a timeout.
        results = self._collect(connection)
        if connection.lost is not None:
            results += self._lost(connection.lost, deadline)
        elif self._to_repeat and not connection.unconfirmed:
            self._connection = None
            connection.close()
            self._unsent, self._to_repeat = self._to_repeat, []
        elif waits and not results and time.monotonic() >= deadline:
            self._avoid(connection.url)
            results = self._fail(connection.timeout_error())
        return results

    def _collect(self, connection: Connection) -> list[PublishResult]:
        """Turns RabbitMQ's answers into results, except for the messages to publish again."""
        results = []
        answers, connection.answers = connection.answers, []
        for item, error in answers:
            if isinstance(error, BrokerUnavailable):
                self._unsent.append(item)
                continue
            if isinstance(error, QueueFull):
                self._avoid(connection.url)
                token = item.message.token
                if connection.doubtful and token not in self._refused:
                    self._refused.add(token)
                    self._to_repeat.append(item)
                    continue
                self._refused.discard(token)
                error = self._explain(item.exchange, item.message, time.monotonic() + self._timeout)
            results.append(PublishResult(key=item.key, error=error))
        return results

    def _lost(self, error: NotifyError, deadline: float) -> list[PublishResult]:
        """Prepares to publish the unconfirmed messages again, or fails them if time is up."""
        if time.monotonic() + _PAUSE >= deadline:
            return self._fail(error)
        self._drop()
        time.sleep(_PAUSE)
        return []

    def _fail(self, error: NotifyError) -> list[PublishResult]:
        items = self._unsent + self._to_repeat
        if self._connection is not None:
            items += [item for item, _, _ in self._connection.unconfirmed.values()]
        self._unsent, self._to_repeat, self._failure = [], [], None
        self._drop()
        return [PublishResult(key=item.key, error=error) for item in items]

    def _drop(self) -> None:
        if self._connection is not None:
            self._connection.abort()
            self._connection = None
