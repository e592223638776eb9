"""Stops consuming one queue while nothing could be sent, and starts again when something could."""

import logging
import threading
from collections.abc import Callable
from typing import Any, Final

from notify.delivery.providers import Consuming
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

_LOOK_EVERY: Final = 1.0


class QueuePause:
    """Whether a queue is consumed.

    ``look`` says what may be taken from it, and why not more; it raises while that cannot be
    known, and has a thread of its own, as it may take long. All else happens in the event loop,
    the only thread that may use the connection.

    Where a provider may be tried, one message is fetched from the paused queue at a time: each
    that is taken and cannot be sent goes back, which RabbitMQ counts against its delivery limit.
    """

    def __init__(
        self, queue: str, look: Callable[[], tuple[Consuming, str]], stopping: threading.Event
    ) -> None:
        self._queue = queue
        self._look = look
        self._stopping = stopping
        self._changes = 0
        self.consumer: Any = None
        """Celery's."""
        self.reason = ""
        """Why the queue is paused; empty while it is consumed."""
        self.on_trial = False
        """Whether a message is under way that was taken to try a provider."""

    def begin(self, reason: str) -> None:
        """Consumes nothing from now on, nor after the next connect."""
        if self.reason:
            return
        self.reason = reason
        self._changes += 1
        log.warning("paused", extra=event(queue=self._queue, why=reason))
        threading.Thread(target=self._watch, args=(self._changes,), daemon=True).start()
        connection = self.consumer.connection
        if connection is not None and connection.connected:
            self.consumer.cancel_task_queue(self._queue)
        else:
            self.consumer.app.amqp.queues.deselect(self._queue)

    def _watch(self, change: int) -> None:
        """Tells the event loop again and again, as it forgets when it loses the connection."""
        while not self._stopping.wait(_LOOK_EVERY) and change == self._changes:
            try:
                consuming, reason = self._look()
            except Exception as error:
                log.debug("still paused", extra=event(why=type(error).__name__))
            else:
                self.consumer.call_soon(self._adopt, change, consuming, reason)

    def _adopt(self, change: int, consuming: Consuming, reason: str) -> None:
        if change != self._changes or self._stopping.is_set():
            return
        if consuming is Consuming.EVERYTHING:
            self._changes += 1
            self.reason = ""
            log.info("resumed", extra=event(queue=self._queue))
            self.consumer.add_task_queue(self._queue)
            return
        self.reason = reason
        if consuming is Consuming.ONE_ON_TRIAL and not self.on_trial:
            self.consumer.take_one(self._queue)
