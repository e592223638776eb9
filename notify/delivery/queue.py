"""What a worker does with the messages of one queue."""

import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from threading import Event, Lock
from typing import Any, Final

from notify.broker.topology import RETURN_EXCHANGE, work_queue
from notify.config import Settings
from notify.core.message import EXCHANGE, Envelope, decode, decode_published, read_json
from notify.delivery.alone import deliver_alone
from notify.delivery.heartbeats import deliver_heartbeat
from notify.delivery.pause import QueuePause
from notify.delivery.pipeline import PauseQueue, Pipeline, Requeue
from notify.delivery.providers import Consuming
from notify.errors import LedgerUnavailable, MessageError
from notify.telemetry.logs import event, safe_traceback

log = logging.getLogger(__name__)

_NOTE_EVERY: Final = 1.0


class Verdict(Enum):
    """What RabbitMQ is told of a message."""

    ACKNOWLEDGE = "its next step is durable"
    REJECT = "to the archive, as it is"
    REQUEUE = "back to its queue"


@dataclass(frozen=True, slots=True)
class Settlement:
    """How a message ended; ``text`` is for Celery's events, and never quotes the notification."""

    verdict: Verdict
    text: str
    pause: str = ""
    """Why no other message of the queue should be taken now."""


class WorkQueue:
    """A queue that this worker consumes, with a pipeline, threads and a pause of its own."""

    def __init__(
        self, settings: Settings, channel: str, priority: str, pipeline: Pipeline, stopping: Event
    ) -> None:
        own = getattr(settings.channel(channel).queues, priority)
        self.channel, self.priority = channel, priority
        self.name = work_queue(channel, priority)
        self.concurrency: int = own.concurrency
        self.pipeline = pipeline
        self.pause = QueuePause(self.name, self._consuming, stopping)
        self.handling = 0
        self.taken = 0
        """How many messages are being delivered now, and have been in all; for the watchdog."""
        self._counting = Lock()
        self._noted = 0.0

    def _consuming(self) -> tuple[Consuming, str]:
        """What may be taken from a paused queue again. Raises ``LedgerUnavailable``."""
        self.pipeline.ledger.probe()
        self.pipeline.ledger.release_unanswered()
        return self.pipeline.providers.health.consuming(urgent=self.priority == "urgent")

    def handle(self, message: Any, on_trial: bool) -> Settlement:
        """Delivers what is in a message of Celery's; called in one of the queue's threads."""
        info, published = message.delivery_info, _published(message.properties)
        try:
            notification = _notification(message.body)
            if info["exchange"] == EXCHANGE:
                envelope = decode_published(message.headers, notification, published)
            else:
                envelope = decode(message.headers, notification)
        except MessageError as error:
            log.warning("message refused", extra=event(problem=str(error)))
            return Settlement(Verdict.REJECT, "is not a notification")
        self._note_progress(envelope, info["exchange"], published)
        id = envelope.notification.id
        with self._counting:
            self.handling += 1
            self.taken += 1
        try:
            done = self._deliver(envelope, bool(info["redelivered"]), on_trial)
            return Settlement(Verdict.ACKNOWLEDGE, done)
        except Requeue as reason:
            log.warning("handed back", extra=event(id=id, why=str(reason)))
            self.pipeline.metrics.handed_back.labels(*envelope.queue).inc()
            pause = str(reason) if isinstance(reason, PauseQueue) else ""
            return Settlement(Verdict.REQUEUE, "handed back", pause)
        except Exception as error:
            # Its message may quote the notification.
            log.error("delivery is broken", extra=event(id=id, error=safe_traceback(error)))
            return Settlement(Verdict.REJECT, "broken")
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
        if envelope.alone:
            return deliver_alone(self.pipeline, envelope, redelivered, on_trial)
        return self.pipeline.deliver(envelope, redelivered=redelivered, on_trial=on_trial)

    def _note_progress(self, envelope: Envelope, exchange: str, published: int | None) -> None:
        """Notes how old the messages are that leave the queue; in Redis, once a second."""
        pipeline = self.pipeline
        # What comes back from a delay queue was here before, and waited there on purpose.
        first = exchange != RETURN_EXCHANGE and envelope.attempt == 1
        if first and not envelope.heartbeat:
            waited = (pipeline.now() - envelope.first_queued).total_seconds()
            pipeline.metrics.queue_wait_seconds.labels(*envelope.queue).observe(max(0.0, waited))
        now = time.monotonic()
        if published is None or now - self._noted < _NOTE_EVERY:
            return
        self._noted = now
        # It is only shown to people: without Redis nothing is delivered, and that is said there.
        with suppress(LedgerUnavailable):
            pipeline.ledger.note_progress(self.name, published)


def _notification(body: str | bytes) -> Any:
    """The notification in the body of a task message. Raises ``MessageError``.

    Celery's protocol 2 has ``[args, kwargs, embed]``, protocol 1 an object with all that. What
    should follow the task is not ours to start, and could fail after the delivery.
    """
    try:
        content = read_json(body)
        if isinstance(content, dict):
            follows = {name: content.get(name) for name in ("callbacks", "errbacks", "chord")}
            content = content["args"], content["kwargs"], follows
        _, keywords, follows = content
        notification = keywords["notification"]
        if follows and any(follows.values()):
            raise MessageError("something should follow it")
    except (ValueError, TypeError, KeyError, AttributeError):
        raise MessageError("body is not a task message in JSON") from None
    return notification


def _published(properties: Mapping[str, Any]) -> int | None:
    """When its publisher says that it was published, in epoch seconds."""
    at = properties.get("timestamp")
    return None if at is None else int(at.timestamp() if hasattr(at, "timestamp") else at)
