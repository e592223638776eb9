"""Confirmed publishing: one by one from any thread, or many with a window of confirms."""

import logging
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, Final

from tenacity import (
    RetryCallState,
    Retrying,
    retry_if_exception,
    stop_before_delay,
    wait_exponential,
)

from notify.broker.connection import Connection, connect
from notify.broker.topology import work_queue
from notify.config import Settings
from notify.core.message import Message
from notify.core.notification import CHANNELS, PRIORITIES
from notify.errors import (
    BrokerBlocked,
    BrokerUnavailable,
    BrokerUntrusted,
    NotifyError,
    QueueFull,
    Unconfirmed,
    Unroutable,
)
from notify.telemetry.logs import event

if TYPE_CHECKING:
    from notify.telemetry.metrics import ProcessMetrics

log = logging.getLogger(__name__)

# A load balancer or firewall may have dropped an idle connection without a word.
_MAX_IDLE: Final = 30.0
_MAX_IDLE_CONNECTIONS: Final = 8
# Seconds between two tries; one by one, each time twice as many as before.
_PAUSE: Final = 0.1
_LONGEST_PAUSE: Final = 1.0
# So long ``close`` waits for the thread, which says good-bye to RabbitMQ.
_GOODBYE: Final = 2.0
# So many messages of ``publish_many`` go together, unless one is large (bytes), and none waits
# longer for others (seconds).
_TOGETHER: Final = 64
_LARGE: Final = 65_536
_LATEST: Final = 0.02
# So much of ``publish_many`` is on its way at once, however few messages that are.
_WINDOW_BYTES: Final = 8_000_000

_Answer = SimpleQueue[Any]

_WORK_QUEUES: Final = {work_queue(channel, p) for channel in CHANNELS for p in PRIORITIES}
# The first that fits.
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
    """``error`` is None when a majority of brokers has the message."""

    key: Any
    error: NotifyError | None = None


class Publisher:
    """Publishes with confirms over connections of its own. Safe in threads and after fork.

    All threads share one connection to publish one by one, for which a thread of its own sends
    and receives. Each ``publish_many`` has another connection, and does so itself: it is three
    times as cheap where no message changes threads.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        connect_timeout: float = 3.0,
        confirm_timeout: float = 10.0,
        trusted: str | None = None,
    ) -> None:
        self._urls = tuple(urls)
        self._connect_timeout = connect_timeout
        self._confirm_timeout = confirm_timeout
        self._trusted = trusted
        self._answered = ""
        # By process: sockets, locks and threads belong to the one that made them.
        self._processes: dict[int, _Connections] = {}

    def publish(self, exchange: str, message: Message, *, timeout: float | None = None) -> None:
        """Returns when RabbitMQ has confirmed the message.

        ``timeout`` in seconds bounds everything, connecting included. A publish whose
        connection is lost is repeated within it. Raises ``Unroutable``, ``QueueFull``,
        ``Unconfirmed``, ``BrokerBlocked`` or ``BrokerUnavailable``.
        """
        seconds = timeout or self._confirm_timeout
        deadline = time.monotonic() + seconds
        written, untrusted = False, list[BrokerUnavailable]()

        def publish_once() -> None:
            nonlocal written
            shared = self._shared(deadline)
            written = True
            try:
                shared.publish(exchange, message, deadline)
            except QueueFull:
                if not shared.connection.doubtful:
                    raise
                # What the next connection says is believed.
                shared.retire()
                self._shared(deadline).publish(exchange, message, deadline)

        def note(state: RetryCallState) -> None:
            """Whom we do not trust is said now, not only when the time is over."""
            error = state.outcome and state.outcome.exception()
            if isinstance(error, BrokerUntrusted) and not untrusted:
                untrusted.append(error)
                log.warning("broker not trusted", extra=event(problem=str(error)))

        retrying = Retrying(
            retry=retry_if_exception(_may_pass),
            stop=stop_before_delay(seconds),
            wait=wait_exponential(multiplier=_PAUSE, max=_LONGEST_PAUSE),
            before_sleep=note,
            reraise=True,
        )
        try:
            retrying(publish_once)
        except BrokerBlocked:
            raise
        except BrokerUnavailable as error:
            if written:
                raise Unconfirmed from error
            # The last try may have had no time left to find out the same.
            raise (untrusted or [error])[0] from error.__cause__

    def publish_many(
        self, items: Iterable[Outgoing], *, window: int = 500, timeout: float | None = None
    ) -> Iterator[PublishResult]:
        """Publishes with up to ``window`` unconfirmed at once; yields one result for each.

        Results come in the order of the confirms. ``timeout`` in seconds bounds the wait
        for the next confirm, after which all that are outstanding are ``Unconfirmed``. What
        the source and the caller take does not count.
        """
        run, done = _Window(self._take, window, timeout or self._confirm_timeout), False
        try:
            for item in items:
                if run.put(item):
                    yield from run.results(window - 1)
            yield from run.results(0)
            done = True
        finally:
            connection, idle = run.end(), self._mine().idle
            if connection is not None and done and len(idle) < _MAX_IDLE_CONNECTIONS:
                idle.append((time.monotonic(), connection))
            elif connection is not None:
                connection.abort()

    def close(self) -> None:
        """Closes all connections; that of the threads when none of them waits any more."""
        own = self._mine()
        while own.idle:
            _, connection = own.idle.pop()
            connection.close()
        if own.shared is not None:
            own.shared.close()

    def _mine(self) -> "_Connections":
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Connections())

    def _take(self, deadline: float) -> Connection:
        """One for ``publish_many``, which may have been used before."""
        idle = self._mine().idle
        while idle:
            since, connection = idle.pop()
            connection.run(0)
            if connection.lost is None and time.monotonic() - since < _MAX_IDLE:
                return connection
            connection.abort()
        return self._connect(deadline)

    def _shared(self, deadline: float) -> "_SharedConnection":
        """The one of all threads. One of them connects, and the others wait for that."""
        own, began = self._mine(), time.monotonic()
        if own.shared is not None and not own.shared.retired:
            return own.shared
        if not own.connecting.acquire(timeout=max(0.0, deadline - began)):
            raise BrokerUnavailable("RabbitMQ: no time was left to connect")
        try:
            if own.shared is None or own.shared.retired:
                if own.failed_at > began and own.failure is not None:
                    # Somebody has just tried: it would take each of a thousand threads as long.
                    raise type(own.failure)(str(own.failure))
                try:
                    own.shared = _SharedConnection(self._connect(deadline))
                except BrokerUnavailable as error:
                    own.failed_at, own.failure = time.monotonic(), error
                    raise
            return own.shared
        finally:
            own.connecting.release()

    def _connect(self, deadline: float) -> Connection:
        # The one that answered last comes first, so that a dead one costs its timeout once.
        urls = sorted(self._urls, key=lambda url: url != self._answered)
        found = connect(
            urls, timeout=self._connect_timeout, trusted=self._trusted, deadline=deadline
        )
        self._answered = found.url
        return found


def _may_pass(error: BaseException) -> bool:
    return isinstance(error, BrokerUnavailable) and not isinstance(error, BrokerBlocked)


class _Connections:
    """Those of one process."""

    def __init__(self) -> None:
        self.idle: list[tuple[float, Connection]] = []
        """For ``publish_many``, and since when."""
        self.shared: _SharedConnection | None = None
        self.connecting = threading.Lock()
        self.failure: BrokerUnavailable | None = None
        self.failed_at = 0.0


class _SharedConnection:
    """A connection over which any number of threads publish one message each.

    Its own thread sends and receives, and is the only one that touches the connection. It ends when
    the connection is lost or has been idle for long, or was retired and nobody waits any more.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.retired = False
        """It takes nothing new. Changes with the lock only, as the next two."""
        self._new: list[tuple[_Answer, str, Message]] = []
        self._last_deadline = 0.0
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._work, name="notify-publisher", daemon=True)
        self._thread.start()

    def publish(self, exchange: str, message: Message, deadline: float) -> None:
        """Returns when it is confirmed; raises what is wrong otherwise."""
        answer: _Answer = SimpleQueue()
        with self._lock:
            if self.retired:
                raise BrokerUnavailable("RabbitMQ: the connection was given up")
            self._new.append((answer, exchange, message))
            self._last_deadline = max(self._last_deadline, deadline)
            first = len(self._new) == 1
        if first:
            self.connection.wake()
        try:
            error = answer.get(timeout=max(0.0, deadline - time.monotonic()))
        except Empty:
            # It may be half open. Others still wait for their confirms, which may come.
            self.retire()
            raise self.connection.unanswered() from None
        if error is not None:
            raise error

    def retire(self) -> None:
        with self._lock:
            self.retired = True
        self.connection.wake()

    def close(self) -> None:
        self.retire()
        self._thread.join(_GOODBYE)

    def _work(self) -> None:
        connection, last_used = self.connection, time.monotonic()
        while True:
            now = time.monotonic()
            with self._lock:
                new, self._new = self._new, []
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
                except Exception as error:  # what AMQP cannot express; nothing was sent
                    answer.put(error)
            connection.run()
            answers, connection.answers = connection.answers, []
            for answer, told in answers:
                answer.put(told)
        if connection.unconfirmed:
            connection.abort()
        else:
            connection.close()


class _Window:
    """What one ``publish_many`` has under way, over a connection of its own.

    Messages go together where they come together, which costs half as much; a thread sends what
    waits for others while the source of the next one is slow.
    """

    def __init__(self, take: Callable[[float], Connection], size: int, patience: float) -> None:
        self._take = take
        self._size = size
        self._patience = patience
        self._connection: Connection | None = None
        self._unsent: list[Outgoing] = []
        # Those that a doubtful connection refused. They go over the next one, when no other
        # message is under way; what that one says is believed.
        self._again: list[Outgoing] = []
        self._refused: set[str] = set()
        # Of all this. The run itself has it but while it asks for the next item, and while the
        # caller has the results.
        self._lock = threading.RLock()
        self._looked = time.monotonic()
        self._late = threading.Event()
        self._thread: threading.Thread | None = None
        self._over = False

    def put(self, item: Outgoing) -> bool:
        """Whether it is time to send, and to look for confirms."""
        with self._lock:
            self._unsent.append(item)
            if (
                self._connection is None
                or len(self._unsent) >= _TOGETHER
                or len(item.message.body) >= _LARGE
                or time.monotonic() - self._looked >= _LATEST
                or self._is_full(self._size - 1)
            ):
                return True
            first = len(self._unsent) == 1
        if self._thread is None:
            self._thread = threading.Thread(target=self._hurry, name="notify-late", daemon=True)
            self._thread.start()
        if first:
            self._late.set()
        return False

    def results(self, most: int) -> Iterator[PublishResult]:
        """Sends all, and yields until no more than ``most`` wait for their confirms."""
        deadline = time.monotonic() + self._patience
        while True:
            with self._lock:
                if not (self._unsent or self._again or self._is_full(most)):
                    return
                results = self._exchange(most, deadline)
                self._looked = time.monotonic()
            if results:
                yield from results
                # Neither does the caller's time count.
                deadline = time.monotonic() + self._patience

    def end(self) -> Connection | None:
        """Hands over the connection, on which something may still be under way."""
        with self._lock:
            self._over = True
            self._late.set()  # the thread ends by itself: it may be the one that collects this run
            connection, self._connection = self._connection, None
        return connection

    def _is_full(self, most: int) -> bool:
        """Also of what is answered already, but not told yet."""
        connection = self._connection
        if connection is None:
            return len(self._unsent) > most
        under_way = len(self._unsent) + len(connection.unconfirmed) + len(connection.answers)
        return under_way > most or connection.unconfirmed_bytes > _WINDOW_BYTES

    def _hurry(self) -> None:
        while self._late.wait():
            time.sleep(_LATEST)
            with self._lock:
                if self._over:
                    return
                self._late.clear()
                if self._connection is not None:
                    self._send(self._connection)
                    self._connection.run(0)

    def _send(self, connection: Connection) -> None:
        for item in self._unsent:
            connection.publish(item, item.exchange, item.message)
        self._unsent.clear()

    def _exchange(self, most: int, deadline: float) -> list[PublishResult]:
        """Sends and receives; waits where more than ``most`` are under way."""
        try:
            connection = self._connection = self._connection or self._take(deadline)
        except BrokerUnavailable as error:
            return self._lost(error, deadline)
        self._send(connection)
        waits = self._is_full(0 if self._again else most)
        connection.run(deadline - time.monotonic() if waits else 0)
        results = self._answered(connection)
        if connection.lost is not None:
            results += self._lost(connection.lost, deadline)
        elif self._again and not connection.unconfirmed:
            self._connection = None
            connection.close()
            self._unsent, self._again = self._again, []
        elif waits and not results and time.monotonic() >= deadline:
            results = self._fail(connection.unanswered())
        return results

    def _answered(self, connection: Connection) -> list[PublishResult]:
        results = []
        answers, connection.answers = connection.answers, []
        for item, error in answers:
            if isinstance(error, BrokerUnavailable):
                self._unsent.append(item)
                continue
            if isinstance(error, QueueFull):
                token = item.message.token
                if connection.doubtful and token not in self._refused:
                    self._refused.add(token)
                    self._again.append(item)
                    continue
                self._refused.discard(token)
            results.append(PublishResult(key=item.key, error=error))
        return results

    def _lost(self, error: NotifyError, deadline: float) -> list[PublishResult]:
        """What had no answer is published again, where there is time to connect."""
        if time.monotonic() + _PAUSE >= deadline:
            return self._fail(error)
        self._drop()
        time.sleep(_PAUSE)
        return []

    def _fail(self, error: NotifyError) -> list[PublishResult]:
        items = self._unsent + self._again
        if self._connection is not None:
            items += [item for item, _, _ in self._connection.unconfirmed.values()]
        self._unsent, self._again = [], []
        self._drop()
        return [PublishResult(key=item.key, error=error) for item in items]

    def _drop(self) -> None:
        if self._connection is not None:
            self._connection.abort()
            self._connection = None


def open_publisher(settings: Settings, metrics: "ProcessMetrics | None" = None) -> Publisher:
    """A publisher for the configured brokers; it connects when it first publishes.

    ``metrics`` counts what RabbitMQ answers.
    """
    broker = settings.broker
    kind = Publisher if metrics is None else partial(CountedPublisher, metrics=metrics)
    return kind(
        broker.urls,
        connect_timeout=broker.connect_timeout,
        confirm_timeout=broker.confirm_timeout,
        trusted=broker.ca_file,
    )


def publish_outcome(error: NotifyError | None) -> str:
    """The value of the label for a publish that ended so."""
    if error is None:
        return "confirmed"
    return next((name for kind, name in _OUTCOMES if isinstance(error, kind)), "failed")


class CountedPublisher(Publisher):
    """A publisher that counts; what goes to a queue of its own process (a probe) is not counted."""

    def __init__(
        self,
        urls: Sequence[str],
        *,
        connect_timeout: float,
        confirm_timeout: float,
        trusted: str | None = None,
        metrics: "ProcessMetrics",
    ) -> None:
        super().__init__(
            urls,
            connect_timeout=connect_timeout,
            confirm_timeout=confirm_timeout,
            trusted=trusted,
        )
        self._metrics = metrics

    def publish(self, exchange: str, message: Message, *, timeout: float | None = None) -> None:
        try:
            super().publish(exchange, message, timeout=timeout)
        except NotifyError as error:
            self._count(exchange, message, error)
            raise
        self._count(exchange, message, None)

    def _count(self, exchange: str, message: Message, error: NotifyError | None) -> None:
        if exchange or message.routing_key in _WORK_QUEUES:
            self._metrics.publishes.labels(publish_outcome(error)).inc()
