"""A work queue and its threads.

``ThreadPool`` runs ``WorkQueue.handle`` for each message in a thread of the message's queue. That
decodes the notification, has the pipeline deliver it, and returns a ``Settlement`` to the event
loop.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from queue import Empty, SimpleQueue
from threading import Event, Lock, Thread
from typing import Any, Final, Literal

from celery.concurrency.base import BasePool

from notify.broker.topology import RETURN_EXCHANGE, work_queue
from notify.compat.delivery import is_old_heartbeat, is_unverified, own_envelope
from notify.core.message import EXCHANGE, TASK, Envelope, decode, decode_published, pinned_provider
from notify.core.untrusted_json import read_json
from notify.delivery.alone import deliver_alone
from notify.delivery.health import Consuming
from notify.delivery.heartbeats import deliver_heartbeat
from notify.delivery.pause import QueuePause
from notify.delivery.pipeline import PauseQueue, Pipeline, Postponed, Requeue
from notify.errors import LedgerUnavailable, MessageError
from notify.telemetry.logs import event, recurring, safe_traceback

log = logging.getLogger(__name__)

_NOTE_EVERY: Final = 1.0
_UNVERIFIED_DELAY: Final = 5.0


@dataclass(frozen=True, slots=True)
class Settlement:
    """What RabbitMQ is to be told about a message."""

    action: Literal["ack", "reject", "requeue"]
    """A rejected message is dead-lettered to the archive as it is."""
    text: str
    """For Celery's events. It never quotes the notification."""
    pause: str = ""
    """If set, the queue pauses for this reason."""


class WorkQueue:
    """A queue that this worker consumes, with a pipeline, threads and a pause of its own."""

    def __init__(
        self, pipeline: Pipeline, priority: str, concurrency: int, stopping: Event
    ) -> None:
        self.channel, self.priority = pipeline.name, priority
        self.name = work_queue(self.channel, priority)
        self.concurrency = concurrency
        self.pipeline = pipeline
        self.pause = QueuePause(self.name, self._consuming, stopping)
        self.handling = 0
        self.taken = 0
        """How many messages are being delivered now, and have been in all; for the watchdog."""
        self._counting = Lock()
        self._noted = 0.0

    def handle(self, message: Any, on_trial: bool) -> Settlement:
        """Decodes and delivers one message. Runs in one of the queue's threads."""
        info, published = message.delivery_info, message.properties.get("timestamp")
        if published is not None:  # by the publisher's clock, in epoch seconds
            published = int(published.timestamp() if hasattr(published, "timestamp") else published)
        try:
            notification = _read_body(message.body)
            ledger, headers = self.pipeline.ledger, message.headers
            if info["exchange"] != EXCHANGE and not is_unverified(pinned_provider(headers)):
                envelope = decode(headers, notification)
            elif is_old_heartbeat(ledger, headers, notification):
                return Settlement("ack", "heartbeat dropped")
            else:
                own = own_envelope(ledger, headers, notification)
                envelope = own or decode_published(headers, notification, published)
        except LedgerUnavailable as error:
            return Settlement("requeue", "handed back", str(error))
        except MessageError as error:
            log.warning("message refused", extra=event(problem=str(error)))
            return Settlement("reject", "is not a notification")
        self._note_progress(envelope, info["exchange"], published)
        id = envelope.notification.id
        with self._counting:
            self.handling += 1
            self.taken += 1
        try:
            result = self._deliver(envelope, bool(info["redelivered"]), on_trial)
            return Settlement("ack", result)
        except Requeue as reason:
            log.warning("handed back", extra=event(id=id, why=str(reason)))
            self.pipeline.metrics.handed_back.labels(*envelope.queue).inc()
            pause = str(reason) if isinstance(reason, PauseQueue) else ""
            return Settlement("requeue", "handed back", pause)
        except Exception as error:
            # The error's message is left out, because it may quote the notification.
            log.error("delivery is broken", extra=event(id=id, error=safe_traceback(error)))
            return Settlement("reject", "broken")
        finally:
            with self._counting:
                self.handling -= 1

    def _deliver(self, envelope: Envelope, redelivered: bool, on_trial: bool) -> str:
        if envelope.heartbeat and envelope.notification.channel == self.channel:
            result = deliver_heartbeat(
                self.pipeline, envelope, redelivered=redelivered, on_trial=on_trial
            )
            self.pipeline.metrics.heartbeats.labels(*envelope.queue, result).inc()
            return f"heartbeat {result}"
        if is_unverified(envelope.provider):
            return self.pipeline.postpone(envelope, Postponed(_UNVERIFIED_DELAY, "not verified"))
        if envelope.alone:
            return deliver_alone(self.pipeline, envelope, redelivered, on_trial)
        return self.pipeline.deliver(envelope, redelivered=redelivered, on_trial=on_trial)

    def _note_progress(self, envelope: Envelope, exchange: str, published: int | None) -> None:
        """Notes how old the messages are that leave the queue; in Redis, once a second."""
        pipeline = self.pipeline
        # A message from a delay queue was counted before, and has waited on purpose.
        first = exchange != RETURN_EXCHANGE and envelope.attempt == 1
        if first and not envelope.heartbeat:
            waited = (pipeline.now() - envelope.first_queued).total_seconds()
            pipeline.metrics.queue_wait_seconds.labels(*envelope.queue).observe(max(0.0, waited))
        now = time.monotonic()
        if published is None or now - self._noted < _NOTE_EVERY:
            return
        self._noted = now
        # This is only for display. If Redis is down, the claim fails next and reports it.
        with suppress(LedgerUnavailable):
            pipeline.ledger.note_progress(self.name, published)

    def _consuming(self) -> tuple[Consuming, str]:
        """Returns what may be taken from a paused queue, and notes the reason for operators.

        Raises ``LedgerUnavailable``.
        """
        ledger, health = self.pipeline.ledger, self.pipeline.providers.health
        try:
            ledger.probe()
        except LedgerUnavailable as error:
            ledger.note_pause(self.name, str(error))  # succeeds if only the replicas are missing
            raise
        ledger.release_unanswered()
        consuming, reason = health.consuming(urgent=self.priority == "urgent")
        ledger.note_pause(self.name, "" if consuming is Consuming.EVERYTHING else reason)
        return consuming, reason


def _read_body(body: str | bytes) -> Any:
    """Returns the notification in the body of a task message. Raises ``MessageError``.

    Celery's protocol 2 has ``[args, kwargs, embed]``, protocol 1 an object with the same parts. A
    message that asks for further tasks is refused: they are not ours to start, and could fail after
    the delivery.
    """
    try:
        content = read_json(body)
        if isinstance(content, dict):
            successors = {name: content.get(name) for name in ("callbacks", "errbacks", "chord")}
            content = content["args"], content["kwargs"], successors
        _, keywords, successors = content
        notification = keywords["notification"]
        if successors and any(successors.values()):
            raise MessageError("something should follow it")
    except (ValueError, TypeError, KeyError, AttributeError):
        raise MessageError("body is not a task message in JSON") from None
    return notification


Work = Callable[[], Any]
"""What a thread does."""
OnEnd = Callable[[Any], None]
"""Receives the result in the event loop, or None if the work never began or raised."""


class QueueThreads:
    """The threads of one queue, started as they are needed, up to ``limit``.

    If the host cannot start a thread, an existing one does the work. Python's
    ``ThreadPoolExecutor`` raises in that case and does the work all the same (``submit`` in
    concurrent/futures/thread.py), so the message would be both refused and sent.
    """

    def __init__(self, limit: int, ended: Callable[["QueueThreads", OnEnd, Any], None]) -> None:
        self._limit = limit
        self._ended = ended
        self._waiting: SimpleQueue[tuple[Work, OnEnd] | None] = SimpleQueue()
        self.threads: list[Thread] = []
        self.unfinished = 0
        """How many jobs were submitted and have not ended. Only the event loop changes it."""

    def submit(self, work: Work, end: OnEnd) -> None:
        self.unfinished += 1
        self._waiting.put((work, end))
        if len(self.threads) < min(self.unfinished, self._limit):
            thread = Thread(target=self._run, daemon=True)
            try:
                thread.start()
            except RuntimeError:
                log.warning("no more threads", extra=recurring(threads=len(self.threads)))
            else:
                self.threads.append(thread)

    def _run(self) -> None:
        while (job := self._waiting.get()) is not None:
            work, end = job
            result = None
            try:
                result = work()
            except BaseException as error:  # SystemExit too: other jobs need the thread.
                log.error("work failed", extra=recurring(error=repr(type(error))))
            self._ended(self, end, result)

    def drop_waiting(self) -> None:
        """Ends the jobs that no thread has begun, without a result."""
        with suppress(Empty):
            while job := self._waiting.get_nowait():
                self._ended(self, job[1], None)

    def stop(self) -> None:
        """Threads end when they have nothing more to do."""
        for _ in self.threads:
            self._waiting.put(None)

    def join(self) -> None:
        for thread in self.threads:
            thread.join()


class ThreadPool(BasePool):
    """Celery's pool, with separate threads for each queue: one that hangs holds up no other.

    It keeps the event loop running while it stops. Celery's own thread pool does not (``on_stop``
    in celery/concurrency/thread.py): neither acknowledgements nor heartbeats leave, and after two
    missed heartbeats RabbitMQ gives the messages in flight to another worker.
    """

    # Signals only set a flag, which the event loop checks.
    signal_safe = False

    def __init__(self, limit: int, *, app: Any, **options: Any) -> None:
        super().__init__(limit, app=app, **options)
        self._hub: Any = None
        self._stopping = False
        self._results: deque[tuple[QueueThreads, OnEnd, Any]] = deque()
        self._queues: Mapping[str, QueueThreads] = {
            name: QueueThreads(queue.concurrency, self._ended)
            for name, queue in app.tasks[TASK].queues.items()
        }

    def submit(self, queue: str, work: Work, end: OnEnd) -> None:
        """Runs ``work`` in a thread of that queue, and then ``end`` in the event loop."""
        if self._stopping:
            end(None)
        else:
            self._queues[queue].submit(work, end)

    def register_with_event_loop(self, hub: Any) -> None:
        # Called after each connect. The loop may have dropped its callbacks with the connection.
        self._hub = hub
        hub.call_soon(self._end_all)

    def _ended(self, queue: QueueThreads, end: OnEnd, result: Any) -> None:
        self._results.append((queue, end, result))
        self._hub.call_soon(self._end_all)

    def _end_all(self) -> None:
        while self._results:
            queue, end, result = self._results.popleft()
            queue.unfinished -= 1
            end(result)

    def flush(self) -> None:
        """Drops the waiting jobs when the connection is lost: RabbitMQ redelivers them."""
        for queue in self._queues.values():
            queue.drop_waiting()

    def on_stop(self) -> None:
        self._stopping = True
        queues = self._queues.values()
        for queue in queues:
            queue.drop_waiting()
            queue.stop()
        try:
            while any(queue.unfinished for queue in queues):
                self._hub.run_once()
        except Exception as error:
            # Messages that finish now cannot be acknowledged, and will be redelivered.
            log.warning("connection lost while stopping", extra=event(error=repr(type(error))))
            for queue in queues:
                queue.join()

    def _get_info(self) -> dict[str, Any]:
        threads = {name: len(queue.threads) for name, queue in self._queues.items()}
        return {**super()._get_info(), "threads": threads}
