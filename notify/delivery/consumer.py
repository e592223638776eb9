"""Celery's side of a message: from RabbitMQ to the pool, and the acknowledgement.

``DeliveryStrategy`` is the way of every message. The classes after it change Celery, kombu and
py-amqp where these would lose a message, log its content, or let one message stop the worker.
Everything here runs in Celery's thread, the only one that may use the connection.
"""

import logging
import os
import socket
import struct
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from uuid import uuid4

from amqp.exceptions import RecoverableConnectionError
from amqp.serialization import PROPERTY_CLASSES, decode_properties_basic
from amqp.spec import Basic
from celery import Celery
from celery.app.control import Control as CeleryControl
from celery.worker.consumer.consumer import Consumer as CeleryConsumer
from celery.worker.request import Request
from celery.worker.state import task_ready, task_reserved
from kombu.entity import Queue
from kombu.exceptions import DecodeError
from kombu.pidbox import Mailbox as KombuMailbox
from kombu.transport import pyamqp

from notify.core.message import ID, TASK
from notify.core.untrusted_json import check_depth
from notify.delivery.acks import Acknowledger
from notify.telemetry.logs import event

if TYPE_CHECKING:
    from notify.delivery.queue import Settlement, WorkQueue

log = logging.getLogger(__name__)


_DELAY_STEP: Final = "celery.worker.consumer.delayed_delivery:DelayedDelivery"
# AMQP 0-9-1, 4.2.3: type, channel and size; class, method, delivery tag and "multiple"; the end.
_ACK_FRAME: Final = struct.Struct(">BHI HHQ? B")
_METHOD_FRAME: Final = 1
_ACK_PAYLOAD_SIZE: Final = 13
_FRAME_END: Final = 0xCE


class DeliveryStrategy:
    """Hands each message of the task ``notify.deliver`` to the pool, and settles it afterwards.

    Celery's own strategy (celery/worker/strategy.py) acknowledges revoked and expired messages
    unsent, holds those with an ``eta`` in memory until the prefetch is full, and logs arguments.
    Its tracing also adds a third to the processor time of a delivery. This one keeps only Celery's
    list of requests, from which ``celery inspect``, Flower and the shutdown know what is under way.
    Celery makes a strategy for each connection.
    """

    def __init__(self, task: Any, app: Celery, consumer: Any) -> None:
        self._task = task
        self._app = app
        self._consumer = consumer
        self._acks: Acknowledger = consumer.acks

    def __call__(self, message: Any, protocol_1: Any, *_: Any) -> None:
        """Ignores the remaining arguments: promises with which a task could ack or reject."""
        info, headers = message.delivery_info, protocol_1 or message.headers
        queue: WorkQueue = self._task.queues[info["queue"]]
        on_trial = info.get("on_trial", False)
        request = self._request(message, str(headers["id"]))
        task_reserved(request)
        request.send_event(
            "task-received",
            name=TASK,
            args=request.argsrepr,
            kwargs=request.kwargsrepr,
            retries=0,
            eta=None,
            expires=None,
        )
        # The pool starts every prefetched message at once: only after a reconnect can one wait.
        request.on_accepted(os.getpid(), time.monotonic())
        queue.pause.on_trial = queue.pause.on_trial or on_trial
        self._acks.begin(message)
        self._consumer.pool.submit(
            queue.name,
            partial(self._task.run, queue, message, on_trial),
            partial(self._settle, queue, request, on_trial),
        )

    def _request(self, message: Any, id: str) -> Request:
        """Returns what Celery shows of a message: the notification's id, and never its content."""
        notification = message.headers.get(ID)
        printable = isinstance(notification, str) and notification.isascii()
        shown = {"id": notification[:128]} if printable and notification.isprintable() else {}
        headers = {"id": id, "task": TASK, "argsrepr": "()", "kwargsrepr": repr(shown)}
        return Request(
            message,
            on_ack=partial(self._acks.ack, message),
            on_reject=partial(self._acks.reject, message),
            app=self._app,
            task=self._task,
            hostname=self._consumer.hostname,
            eventer=self._consumer.event_dispatcher,
            connection_errors=self._consumer.connection_errors,
            headers=headers,
            body=((), shown, None),
            decoded=True,
        )

    def _settle(
        self, queue: "WorkQueue", request: Request, on_trial: bool, settlement: "Settlement | None"
    ) -> None:
        """Tells RabbitMQ. There is no settlement if the work never began, or was interrupted."""
        if on_trial:
            queue.pause.on_trial = False
        if settlement is None:
            task_ready(request)
            request.reject(requeue=True)
            return
        if settlement.action == "ack":
            runtime = time.time() - request.time_start
            request.on_success((False, repr(settlement.text), runtime))
            return
        task_ready(request)
        if settlement.pause:
            # Pause first, or the requeued message would come again at once.
            queue.pause.begin(settlement.pause)
        if settlement.action == "reject":
            request.send_event("task-failed", exception=settlement.text, traceback="")
        request.reject(requeue=settlement.action == "requeue")


class WorkerConsumer(CeleryConsumer):
    """Knows one task, and dead-letters all other messages as they are.

    Celery logs the body of a message that it cannot use, and acknowledges one that it cannot
    decode (``on_decode_error``). Here the log says only what kind of problem it was.
    """

    class Blueprint(CeleryConsumer.Blueprint):
        """Leaves out Celery's delayed delivery (celery/worker/consumer/delayed_delivery.py).

        That step declares 28 queues on every broker in turn, which holds up each connect while one
        broker is down.
        """

        default_steps = tuple(
            step for step in CeleryConsumer.Blueprint.default_steps if step != _DELAY_STEP
        )

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.acks = Acknowledger(self.connection_errors)
        self.hub.on_tick.add(self.acks.flush)
        for queue in self.app.tasks[TASK].queues.values():
            queue.pause.consumer = self

    def ensure_connected(self, conn: Any) -> Any:
        """Tries again every three seconds at most, where Celery would wait up to thirty."""
        conn.ensure_connection = partial(
            conn.ensure_connection, interval_start=1, interval_step=1, interval_max=3
        )
        return super().ensure_connected(conn)

    def on_connection_error_after_connected(self, exc: Exception) -> None:
        """Closes the sockets at once; Celery would first wait for the dead peer to agree."""
        self.cut_connections()
        super().on_connection_error_after_connected(exc)

    def cut_connections(self) -> None:
        """Shuts down the sockets to the broker, so that a half-open connection is noticed."""
        for owner in (self, self.event_dispatcher):
            connection: Any = getattr(owner, "connection", None)
            with suppress(OSError, AttributeError):
                connection.connection.transport.sock.shutdown(socket.SHUT_RDWR)

    def update_strategies(self) -> None:
        """Removes Celery's built-in tasks.

        With ``celery.group`` a stranger could publish anything with the rights of this worker.
        """
        super().update_strategies()
        for name in self.strategies.keys() - {TASK}:
            del self.strategies[name]

    def create_task_handler(self, *arguments: Any, **options: Any) -> Callable[[Any], None]:
        handle = super().create_task_handler(*arguments, **options)

        def guarded(message: Any) -> None:
            try:
                handle(message)
            except self.connection_errors:
                raise
            except Exception as error:
                # A forged message can make Celery raise anything; the loop must go on.
                self._refuse(message, type(error).__name__)

        return guarded

    def take_one(self, queue: str) -> None:
        """Fetches a message from a queue that is not consumed, to try a provider with."""
        channel = self.task_consumer.channel
        fetched = channel.basic_get(queue)
        if fetched is not None:
            fetched.delivery_info |= {"queue": queue, "on_trial": True}
            message = channel.message_to_python(fetched)
            if message.errors:
                self.on_decode_error(message, message.errors[0][1])
            else:
                self.task_consumer.on_message(message)

    def on_decode_error(self, message: Any, exc: Exception) -> None:
        self._refuse(message, "body cannot be decoded")

    def on_unknown_message(self, body: Any, message: Any) -> None:
        self._refuse(message, "is not a task message")

    def on_unknown_task(self, body: Any, message: Any, exc: Exception) -> None:
        self._refuse(message, "task is unknown")

    def on_invalid_task(self, body: Any, message: Any, exc: Exception) -> None:
        self._refuse(message, "task message is invalid")

    def _refuse(self, message: Any, problem: str) -> None:
        log.warning("message refused", extra=event(problem=problem))
        if not message.acknowledged:
            message.reject_log_error(log, self.connection_errors)


class PrefetchQueue(Queue):
    """A queue with a prefetch of its own, which writes its name into each message it delivers."""

    attrs = (*Queue.attrs, ("prefetch", int))  # type: ignore[assignment]
    prefetch: int

    def consume(
        self, consumer_tag: str = "", callback: Any = None, *arguments: Any, **options: Any
    ) -> Any:
        def named(message: Any) -> None:
            message.delivery_info["queue"] = self.name
            callback(message)

        # A consumer keeps the prefetch that its channel had when it began.
        self.channel.basic_qos(0, self.prefetch, False)
        return super().consume(consumer_tag, named, *arguments, **options)


class GuardedMessage(pyamqp.Message):
    """A message that refuses a compressed body, and JSON that is nested too deeply.

    Kombu decompresses without a limit, before anybody has seen the message: 337 bytes of bzip2
    become 0.9 GB (``kombu.message.Message``).
    """

    def __init__(self, message: Any, channel: Any = None, **options: Any) -> None:
        if (message.properties.get("application_headers") or {}).get("compression"):
            self.errors: list[Any] = [(DecodeError, DecodeError("is compressed"), None)]
        super().__init__(message, channel=channel, **options)

    def _decode(self) -> Any:
        body = self.body
        check_depth(body if isinstance(body, str) else bytes(body).decode("latin-1"))
        return super()._decode()


class GuardedChannel(pyamqp.Channel):
    Message: Any = GuardedMessage

    def write_acks(self, acks: Iterable[tuple[int, bool]]) -> None:
        """Like ``basic_ack`` for each pair of tag and ``multiple``, but with one system call.

        A worker with several queues finishes its messages out of order, so most need a frame each.
        """
        connection: Any = self.connection
        if connection is None or not connection.connected:
            raise RecoverableConnectionError("connection already closed")
        start = _METHOD_FRAME, self.channel_id, _ACK_PAYLOAD_SIZE, *Basic.Ack
        frames = (_ACK_FRAME.pack(*start, tag, multiple, _FRAME_END) for tag, multiple in acks)
        connection.transport.write(b"".join(frames))


def read_properties(content: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """Reads a message's properties as py-amqp does, but treats unreadable ones as empty.

    py-amqp raises in the middle of reading from the socket if a property is not UTF-8, a time lies
    beyond the year 9999, or tables are nested a thousand levels deep. Each delivery of such a
    message would cost the worker its connection, and the messages behind it one of their
    deliveries.
    """
    try:
        properties, end = decode_properties_basic(content, offset)
    except Exception:
        return {}, len(content)
    return properties, end


def tolerate_unreadable_properties() -> None:
    """Makes py-amqp use ``read_properties`` in this process."""
    PROPERTY_CLASSES[Basic.CLASS_ID] = read_properties


class ControlMailbox(KombuMailbox):
    """Has a new queue for each connection.

    Celery's is one for each worker and lives on one node of RabbitMQ. When that node dies, the
    queue can be neither used nor declared again, and no worker of that name could connect to
    the nodes that are left.
    """

    def get_queue(self, hostname: str) -> Queue:
        return Queue(
            f"{hostname}.{uuid4().hex}.{self.namespace}.pidbox",
            exchange=self.exchange,
            durable=False,
            exclusive=True,
            auto_delete=True,
        )


class RemoteControl(CeleryControl):
    Mailbox = ControlMailbox
