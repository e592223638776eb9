"""The archiver's connection to RabbitMQ: consumes one of its queues with pika.

Every failure of the connection, the channel or the consumer becomes ``BrokerUnavailable``. RabbitMQ
then requeues the messages that were not acknowledged.
"""

import logging
import struct
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias
from urllib.parse import urlsplit

import pika
import pika.data
from pika.exceptions import AMQPError, ChannelClosedByBroker, ChannelError, ReentrancyError

from notify.broker.connection import pika_parameters
from notify.config import BrokerSettings
from notify.config.certificates import certificate_problem
from notify.core.deadletter import UNDECODABLE, DeadLetter, read
from notify.errors import BrokerUnavailable
from notify.telemetry.logs import recurring

log = logging.getLogger(__name__)

_NOT_FOUND: Final = 404
# AssertionError: pika's own checks fail when a connection is lost at an awkward moment.
_CONNECTION_ERRORS: Final = (AMQPError, ChannelError, ReentrancyError, OSError, AssertionError)
_decode_table: Final = pika.data.decode_table

Reader: TypeAlias = Callable[[Any, Any, bytes], Any]
"""Makes an item of pika's method, properties and body. No message may make it raise."""


class QueueMissing(BrokerUnavailable):
    """The queue does not exist: declare the topology."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceivedItem:
    """What a message holds, with its delivery tag, its time of arrival (monotonic) and its size."""

    tag: int
    item: Any
    at: float
    size: int


class ArchiveConsumer:
    """Collects at most ``prefetch`` unacknowledged messages in ``received``."""

    def __init__(
        self, url: str, broker: BrokerSettings, queue: str, prefetch: int, read: Reader
    ) -> None:
        self.received: deque[ReceivedItem] = deque()
        self._queue = queue
        self._prefetch = prefetch
        self._read = read
        self._cancelled = False
        with _translated():
            parameters = pika_parameters(broker, url, name="notify-archiver")
            self._connection = pika.BlockingConnection(parameters)
        try:
            with _translated():
                self._channel = self._open()
        except BrokerUnavailable:
            self.close()
            raise

    def _open(self) -> Any:
        channel = self._connection.channel()
        channel.basic_qos(prefetch_count=self._prefetch)
        channel.add_on_cancel_callback(self._on_cancel)
        channel.basic_consume(self._queue, self._on_message)
        return channel

    def poll(self, seconds: float) -> None:
        """Wait up to ``seconds`` for messages, and answer heartbeats meanwhile."""
        with _translated():
            self._connection.process_data_events(time_limit=seconds)
        if self._cancelled:
            raise BrokerUnavailable("the broker cancelled the consumer")
        if not self._channel.is_open:
            raise BrokerUnavailable("the broker closed the channel")

    def renew(self) -> None:
        """Consume on a new channel. Call this only while no message is unacknowledged.

        If a queue is deleted and declared again at once, RabbitMQ 3.10 sends no cancellation. Until
        the old channel closes, it counts the new queue's messages as delivered to the old consumer,
        which never receives them.
        """
        with _translated():
            self._channel.close()
            self._channel = self._open()

    def acknowledge(self, tag: int) -> None:
        """Acknowledge all messages up to and including this delivery tag."""
        with _translated():
            self._channel.basic_ack(tag, multiple=True)

    def wake(self) -> None:
        """Interrupt ``poll``. Any thread may call this."""
        with suppress(*_CONNECTION_ERRORS):
            self._connection.add_callback_threadsafe(lambda: None)

    def close(self) -> None:
        """Close the connection; RabbitMQ requeues the unacknowledged messages."""
        with suppress(*_CONNECTION_ERRORS):
            self._connection.close()

    def _on_cancel(self, _: Any) -> None:
        self._cancelled = True

    def _on_message(self, _: Any, method: Any, properties: Any, body: bytes) -> None:
        item = self._read(method, properties, body)
        received = ReceivedItem(
            tag=method.delivery_tag, item=item, at=time.monotonic(), size=len(body)
        )
        self.received.append(received)


def read_dead_letter(method: Any, properties: Any, body: bytes) -> DeadLetter:
    # The other properties and the routing are archived too, as the header "amqp".
    amqp = {name: value for name, value in vars(properties).items() if value is not None}
    headers = amqp.pop("headers", None) or {}
    amqp |= {"exchange": method.exchange, "routing_key": method.routing_key}
    return read(
        body=body,
        headers={**headers, "amqp": amqp},
        content_type=properties.content_type,
        routing_key=str(method.routing_key),
        now=datetime.now(UTC),
    )


def connect(
    broker: BrokerSettings, queue: str, prefetch: int, read: Reader = read_dead_letter
) -> ArchiveConsumer:
    """Consume through the first of the broker's URLs that works. Raises ``BrokerUnavailable``."""
    # This changes pika for the whole process, which runs nothing but the archiver.
    pika.data.decode_table = _decode_any_table
    problems, untrusted = [], []
    for url in broker.urls:
        try:
            consumer = ArchiveConsumer(url, broker, queue, prefetch, read)
        except QueueMissing:
            raise
        except BrokerUnavailable as error:
            parts = urlsplit(url)
            address = f"{parts.hostname}:{parts.port or ''}".rstrip(":")
            if problem := certificate_problem(error, address):
                untrusted.append(problem)
            problems.append(problem or f"{address}: {error}")
        else:
            for problem in untrusted:
                log.warning("broker not trusted", extra=recurring(problem=problem))
            return consumer
    raise BrokerUnavailable("; ".join(problems))


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except ChannelClosedByBroker as error:
        if error.reply_code == _NOT_FOUND:
            raise QueueMissing(f"{error.reply_text}; run: notify queues declare") from error
        raise BrokerUnavailable(error.reply_text) from error
    except _CONNECTION_ERRORS as error:
        raise BrokerUnavailable(str(error) or type(error).__name__) from error


def _decode_any_table(encoded: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """Decode a header table like pika, but keep the innermost undecodable table as bytes.

    RabbitMQ accepts a timestamp beyond the year 9999 (milliseconds taken for seconds) and a table
    nested a thousand levels deep. pika would drop the connection at every delivery of such a
    message, which would come back for ever and stop the archiver.
    """
    try:
        return _decode_table(encoded, offset)  # type: ignore[no-any-return]
    except Exception:
        (length,) = struct.unpack_from(">I", encoded, offset)
        start = offset + 4
        return {UNDECODABLE: encoded[start : start + length]}, start + length
