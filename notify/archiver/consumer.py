"""The RabbitMQ consumer through which the archiver process reads one of its queues.

The consumer decodes messages into a buffer, and leaves it to its caller to acknowledge them once
they are stored in the database. Every failure of the connection, the channel or the consumer is
raised as ``BrokerUnavailable``. RabbitMQ then requeues the messages that were not acknowledged.
"""

import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, TypeAlias

from pika.exceptions import ChannelClosedByBroker

from notify.config import BrokerSettings
from notify.core.deadletter import DeadLetter, read
from notify.core.time.lifetimes import has_expired
from notify.errors import BrokerUnavailable
from notify.stores.broker.connection import connect as connect_to_broker
from notify.stores.broker.pika_internals import tolerate_undecodable_headers

_NOT_FOUND: Final = 404

MessageReader: TypeAlias = Callable[[Any, Any, bytes], Any]
"""Decodes a message, given as pika's method, properties and body. It must never raise."""


class QueueMissing(BrokerUnavailable):
    """The queue does not exist. ``notify queues declare`` creates it."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceivedItem:
    """A decoded message, with its delivery tag, its arrival time (monotonic) and its size."""

    tag: int
    item: Any
    at: float
    size: int


class ArchiveConsumer:
    """Collects at most ``prefetch`` unacknowledged messages in ``received``."""

    def __init__(
        self, broker: BrokerSettings, queue: str, prefetch: int, read: MessageReader
    ) -> None:
        self.received: deque[ReceivedItem] = deque()
        self._queue = queue
        self._prefetch = prefetch
        self._read = read
        self._timeout = broker.confirm_timeout
        self._woken = False
        self._connect = partial(connect_to_broker, broker, consumer="notify-archiver")
        self._connection = self._connect()
        try:
            self._consume()
        except BaseException:
            self.close()
            raise

    def _consume(self) -> None:
        deadline = time.monotonic() + self._timeout
        try:
            self._connection.consume(
                self._queue, self._on_message, prefetch=self._prefetch, deadline=deadline
            )
        except BrokerUnavailable as error:
            refusal = error.__cause__
            if isinstance(refusal, ChannelClosedByBroker) and refusal.reply_code == _NOT_FOUND:
                raise QueueMissing(f"{refusal.reply_text}; run: notify queues declare") from error
            raise

    def poll(self, seconds: float) -> None:
        """Waits up to ``seconds`` for messages, and answers heartbeats meanwhile."""
        connection, before = self._connection, len(self.received)
        deadline = time.monotonic() + seconds
        while True:
            connection.run(deadline - time.monotonic())
            if connection.lost is not None:
                raise connection.lost
            if connection.cancelled:
                raise BrokerUnavailable("the broker cancelled the consumer")
            if self._woken or len(self.received) > before or time.monotonic() >= deadline:
                self._woken = False
                return

    def renew(self) -> None:
        """Consumes on a new channel, after a long silence. Acknowledge all messages first.

        If a queue is deleted and declared again at once, RabbitMQ 3.10 sends no cancellation. Until
        the old channel closes, RabbitMQ counts the new queue's messages as delivered to the old
        consumer, which never receives them. The silence may also mean that RabbitMQ has a new
        address, so the connection is replaced too if it has reached its maximum age.
        """
        if has_expired(self._connection.opened):
            old, self._connection = self._connection, self._connect()
            old.close()
            self.received.clear()  # RabbitMQ takes back what arrived meanwhile
        else:
            self._connection.renew_channel(time.monotonic() + self._timeout)
        self._consume()

    def acknowledge(self, tag: int) -> None:
        """Acknowledges all messages up to and including this delivery tag."""
        self._connection.acknowledge(tag, multiple=True)
        self._connection.run(0)

    def wake(self) -> None:
        """Interrupts ``poll``. Any thread may call this, also after ``close``."""
        self._woken = True
        self._connection.wake()

    def close(self) -> None:
        """Closes the connection; RabbitMQ requeues the unacknowledged messages."""
        self._connection.close()

    def _on_message(self, method: Any, properties: Any, body: bytes) -> None:
        item = self._read(method, properties, body)
        received = ReceivedItem(
            tag=method.delivery_tag, item=item, at=time.monotonic(), size=len(body)
        )
        self.received.append(received)


def read_dead_letter(method: Any, properties: Any, body: bytes) -> DeadLetter:
    """Decodes a message of the dead-letter queue, which holds what could not be delivered."""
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
    broker: BrokerSettings, queue: str, prefetch: int, read: MessageReader = read_dead_letter
) -> ArchiveConsumer:
    """Consumes through the first of the broker's URLs that works. Raises ``BrokerUnavailable``."""
    tolerate_undecodable_headers()
    return ArchiveConsumer(broker, queue, prefetch, read)
