"""Stops consuming one queue while nothing could be sent, and starts again when something could."""

import logging
import threading
from collections.abc import Callable
from typing import Any, Final

from notify.delivery.health import Consuming
from notify.runtime.loop import Flag
from notify.runtime.telemetry.logs import event

log = logging.getLogger(__name__)

_CHECK_EVERY: Final = 1.0
_BURST_SECONDS: Final = 0.25
_CANCEL_POLLS: Final = 12


class QueuePause:
    """Pauses and resumes the consumer of one queue.

    ``check`` returns what may be taken from the queue and why not more, or raises if that is
    unknown. It may be slow, so it runs in a thread of its own. Everything else runs in Celery's
    thread, the only one that may use the connection.

    To try a provider, only one message at a time is fetched from the paused queue: a message that
    cannot be sent goes to the end of the queue.
    """

    def __init__(
        self, queue: str, check: Callable[[], tuple[Consuming, str]], stopping: Flag
    ) -> None:
        self._queue = queue
        self._check = check
        self._stopping = stopping
        # Counts pauses and resumptions, so that a check from an earlier pause is ignored.
        self._epoch = 0
        self.consumer: Any = None
        """Celery's consumer, which sets this when it is made."""
        self.reason = ""
        """Why the queue is paused; empty while it is consumed."""
        self.on_trial = False
        """Whether a message is under way that was taken to try a provider."""

    def begin(self, reason: str) -> None:
        """Pauses the queue. The pause outlasts a reconnect."""
        if self.reason:
            return
        self.reason = reason
        self._epoch += 1
        log.error("paused", extra=event(queue=self._queue, why=reason))
        threading.Thread(target=self._watch, args=(self._epoch,), daemon=True).start()
        connection = self.consumer.connection
        if connection is not None and connection.connected:
            self.consumer.cancel_task_queue(self._queue)
        else:
            self.consumer.app.amqp.queues.deselect(self._queue)

    def begin_from_delivery(self, reason: str, wait: Callable[[float], bool]) -> None:
        """Has Celery's thread pause the queue, and waits a few seconds at most until it has.

        RabbitMQ marks a message as redelivered if it is on its way to a consumer that is being
        cancelled. So a burst first gets time to fill the prefetch, and copies are published later.
        """
        if self.consumer is None or wait(_BURST_SECONDS):
            return
        done = threading.Event()

        def begin() -> None:
            self.begin(reason)
            done.set()

        self.consumer.call_soon(begin)
        for _ in range(_CANCEL_POLLS):
            if wait(_BURST_SECONDS) or done.is_set():
                return

    def _watch(self, epoch: int) -> None:
        """Passes on the result of every check, since Celery drops callbacks on a reconnect."""
        while not self._stopping.wait(_CHECK_EVERY) and epoch == self._epoch:
            try:
                consuming, reason = self._check()
            except Exception as error:
                log.debug("still paused", extra=event(why=type(error).__name__))
            else:
                self.consumer.call_soon(self._apply, epoch, consuming, reason)

    def _apply(self, epoch: int, consuming: Consuming, reason: str) -> None:
        if epoch != self._epoch or self._stopping.is_set():
            return
        if consuming is Consuming.EVERYTHING:
            self._epoch += 1
            self.reason = ""
            log.info("resumed", extra=event(queue=self._queue))
            self.consumer.add_task_queue(self._queue)
            return
        self.reason = reason
        if consuming is Consuming.ONE_ON_TRIAL and not self.on_trial:
            self.consumer.take_one(self._queue)
