"""Creates Notify's exchanges, queues and bindings in RabbitMQ, and counts what queues hold.

The counts are of consumers and of ready messages, which are those that no consumer has taken yet.
They come from passive declarations over AMQP and are exact, whereas the counts of the management
API are some seconds old.
"""

import threading
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Final, NamedTuple

from pika.exceptions import ChannelClosedByBroker

from notify.config import BrokerSettings
from notify.core.time.lifetimes import has_expired
from notify.errors import BrokerUnavailable, TopologyMismatch
from notify.stores.broker.connection import Connection, connect
from notify.stores.broker.topology import Topology

# How many seconds ``SharedDepths`` waits for RabbitMQ's reply, and for how many seconds it stops
# asking after a failure.
_PATIENCE: Final = 1.0
_SILENCE: Final = 5.0


def declare(broker: BrokerSettings, topology: Topology) -> None:
    """Creates the exchanges, queues and bindings of ``topology``; existing ones stay as they are.

    Connecting and each reply may take up to ``broker.confirm_timeout``. Raises ``TopologyMismatch``
    if something exists with other properties, and ``BrokerUnavailable``.
    """
    declared, timeout = "", broker.confirm_timeout
    with closing(connect(broker.model_copy(update={"connect_timeout": timeout}))) as connection:

        def call(method: str, *names: str, **options: object) -> None:
            connection.call(method, *names, deadline=time.monotonic() + timeout, **options)

        try:
            for exchange in topology.exchanges:
                declared = f"exchange {exchange.name}"
                call(
                    "exchange_declare",
                    exchange.name,
                    exchange_type=exchange.type,
                    durable=True,
                    arguments=exchange.arguments,
                )
            for queue in topology.queues:
                declared = f"queue {queue.name}"
                call("queue_declare", queue.name, durable=True, arguments=queue.arguments)
            for binding in topology.bindings:
                declared = f"binding of {binding.queue} to {binding.exchange}"
                call("queue_bind", binding.queue, binding.exchange, routing_key=binding.routing_key)
        except BrokerUnavailable as error:
            # Only a refusal by RabbitMQ is a mismatch. A lost connection is not.
            if isinstance(refusal := error.__cause__, ChannelClosedByBroker):
                raise TopologyMismatch([f"{declared}: {refusal.reply_text}"]) from error
            raise


def reach(broker: BrokerSettings) -> BrokerSettings:
    """Connects to the first node that answers, and returns settings that start with its URL.

    Celery starts with the first URL, and a silent node costs a whole timeout. Raises
    ``BrokerUnavailable`` if no node answers.
    """
    with closing(connect(broker)) as connection:
        return broker.starting_with(connection.url)


class QueueCounts(NamedTuple):
    ready: int
    consumers: int


def count_queues(broker: BrokerSettings, queues: Sequence[str]) -> dict[str, QueueCounts]:
    """Counts each queue now. Raises ``BrokerUnavailable``, also if one of them is missing."""
    counts = {}
    with closing(connect(broker)) as connection:
        for name in queues:
            deadline = time.monotonic() + broker.connect_timeout
            reply = connection.call("queue_declare", name, passive=True, deadline=deadline)
            counts[name] = QueueCounts(reply.message_count, reply.consumer_count)
    return counts


def consumers(broker: BrokerSettings, queues: Sequence[str]) -> dict[str, int]:
    """How many consumers each queue has. Raises ``BrokerUnavailable``."""
    counts = count_queues(broker, queues)
    return {name: each.consumers for name, each in counts.items()}


class QueueDepth:
    """Counts ready messages over a connection that it keeps open. Not thread-safe."""

    def __init__(self, broker: BrokerSettings) -> None:
        self._broker = broker
        self._connection: Connection | None = None

    def ready(self, queue: str) -> int | None:
        """The number of ready messages; None where the broker or the queue does not answer."""
        counts = self.counts(queue)
        return None if counts is None else counts.ready

    def counts(self, queue: str) -> QueueCounts | None:
        """Like ``ready``, with the number of consumers."""
        # A connection is reused only up to a maximum age.
        if self._connection is not None and has_expired(self._connection.opened):
            self._connection.close()
            self._connection = None
        try:
            if self._connection is None:
                self._connection = connect(self._broker)
            deadline = time.monotonic() + self._broker.connect_timeout
            found = self._connection.call("queue_declare", queue, passive=True, deadline=deadline)
        except BrokerUnavailable:
            self.close()
            return None
        return QueueCounts(found.message_count, found.consumer_count)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.abort()
            self._connection = None


class SharedDepths:
    """A thread-safe ``QueueDepth`` for callers that would rather have no count than wait for it.

    It uses a short timeout, and stops asking RabbitMQ for a few seconds after a failure.
    """

    def __init__(self, broker: BrokerSettings) -> None:
        self._depth = QueueDepth(broker.model_copy(update={"connect_timeout": _PATIENCE}))
        self._lock = threading.Lock()
        self._silent_until = 0.0

    def ready(self, queues: Sequence[str]) -> list[int]:
        """Returns a count for each queue. All are 0 if any of the queues cannot be counted."""
        counts = [*map(self.counts, queues)]
        known = [each.ready for each in counts if each is not None]
        return known if len(known) == len(queues) else [0] * len(queues)

    def counts(self, queue: str) -> QueueCounts | None:
        """Returns None if the queue is missing, or RabbitMQ has just failed to answer."""
        with self._lock:
            if time.monotonic() < self._silent_until:
                return None
            # Try twice, because RabbitMQ may have closed a connection that was idle.
            counts = self._depth.counts(queue) or self._depth.counts(queue)
            if counts is None:
                self._silent_until = time.monotonic() + _SILENCE
            return counts

    def close(self) -> None:
        with self._lock:
            self._depth.close()
