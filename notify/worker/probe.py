"""Probes: messages that a worker sends itself, as the only proof that its channel consumes."""

import time
from typing import Any, Final
from uuid import uuid4

from celery import bootsteps
from kombu.common import ignore_errors
from kombu.entity import Queue
from kombu.messaging import Consumer

from notify.core.message import TASK, Message
from notify.errors import NotifyError
from notify.stores.broker import Publisher

_CHECK_EVERY: Final = 5.0


class Probe:
    """Sends probes and remembers when one came back last (``time.monotonic``)."""

    def __init__(self, publisher: Publisher, timeout: float) -> None:
        self._publisher = publisher
        self._timeout = timeout
        self.queue = ""
        """The probe queue of the present connection; empty while there is no connection."""
        self.consumer: Any = None
        self.returned = time.monotonic()

    def send(self) -> NotifyError | None:
        """Publishes a probe. Returns the error if that fails."""
        if not self.queue:
            return None
        message = Message(
            body=b"probe",
            headers={},
            properties={"content_type": "text/plain", "delivery_mode": 1},
            routing_key=self.queue,
        )
        try:
            self._publisher.publish("", message, timeout=self._timeout)
        except NotifyError as error:
            return error
        return None

    def reconnect(self) -> None:
        """Cuts a half-open connection, so that Celery notices and connects again."""
        if self.consumer is not None:
            self.consumer.cut_connections()

    def on_return(self, message: Any) -> None:
        """Passes the probe through the event loop, which proves that deliveries can run too."""
        self.consumer.pool.loop.call_soon(self._record_return)

    def _record_return(self) -> None:
        self.returned = time.monotonic()


class ProbeStep(bootsteps.StartStopStep):
    """A step of Celery's start that consumes the probes on the channel of the work queues.

    The probe queue has a new name for each connection, because the broker may still hold the old
    one for a connection whose end it has not noticed.
    """

    requires = ("celery.worker.consumer.tasks:Tasks",)

    def __init__(self, consumer: Any, **options: Any) -> None:
        self._consumer: Any = None
        self._sentinels: list[QueueSentinel] = []
        super().__init__(consumer, **options)

    def start(self, consumer: Any) -> None:
        probe: Probe = consumer.app.notify_probe
        channel = consumer.connection.default_channel
        queue = Queue(
            f"notify.probe.{uuid4().hex}", exclusive=True, durable=False, auto_delete=True
        )
        self._consumer = Consumer(channel, [queue], on_message=probe.on_return, no_ack=True)
        self._consumer.consume()
        probe.consumer, probe.queue = consumer, queue.name
        names = consumer.app.tasks[TASK].queues
        self._sentinels = [QueueSentinel(channel, name, consumer.hostname) for name in names]

    def register_with_event_loop(self, consumer: Any, hub: Any) -> None:
        for sentinel in self._sentinels:
            sentinel.watch(hub)

    def stop(self, consumer: Any) -> None:
        consumer.app.notify_probe.queue = ""
        sentinels, self._sentinels = self._sentinels, []
        for sentinel in sentinels:
            ignore_errors(consumer, sentinel.remove)
        if self._consumer is not None:
            ignore_errors(consumer, self._consumer.cancel)
            self._consumer = None

    shutdown = stop


class QueueSentinel:
    """An exchange that disappears with a work queue, and so reveals that the queue was deleted.

    If a queue is deleted and declared again at once, RabbitMQ 3 does not tell the consumer. It
    moves the consumer to the new queue, and holds back as many messages as it had handed out of the
    old one. RabbitMQ 4 cancels the consumer, but Celery ignores that in its first read from a
    connection (``_quick_drain``), and a paused queue has no consumer.

    An auto-delete exchange ends with its last binding, and a binding with its queue. Asking for an
    exchange that is gone closes the channel, after which Celery connects again; asking for one that
    exists costs one frame and no answer.
    """

    def __init__(self, channel: Any, queue: str, worker: str) -> None:
        # Each worker has its own, or another worker's reconnect would declare it again unnoticed.
        self._name = f"notify.sentinel.{worker}.{queue}"
        self._channel = channel
        self._timer: Any = None
        channel.exchange_declare(self._name, "fanout", durable=False, auto_delete=True)
        channel.queue_bind(queue, self._name)

    def watch(self, hub: Any) -> None:
        """Checks for the exchange every few seconds, until ``remove`` is called."""
        self._timer = hub.call_repeatedly(_CHECK_EVERY, self._check)

    def _check(self) -> None:
        self._channel.exchange_declare(self._name, "fanout", passive=True, nowait=True)

    def remove(self) -> None:
        """Stops the checks first: one more would end the connection, with all that is in flight."""
        if self._timer is not None:
            self._timer.cancel()
        self._channel.exchange_delete(self._name, nowait=True)
