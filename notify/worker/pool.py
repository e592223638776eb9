"""Celery's pool: passes messages from Celery's thread to the event loop, and results back.

Both directions carry batches, because each switch between the two threads costs more than a step of
a delivery.
"""

import logging
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from celery.concurrency.base import BasePool

from notify.core.message import TASK
from notify.runtime.loop.runner import EventLoop
from notify.runtime.telemetry.logs import event, recurring

log = logging.getLogger(__name__)

Work = Callable[[], Any]
"""What a greenlet does."""
OnEnd = Callable[[Any], None]
"""Receives the result in Celery's thread, or None if the work never began or raised."""


@dataclass
class _Jobs:
    """The jobs of one queue. Only Celery's thread uses this."""

    limit: int
    running: int = 0
    waiting: deque[tuple[Work, OnEnd]] = field(default_factory=deque)


class GreenletPool(BasePool):
    """Runs jobs as greenlets, with a separate limit for each queue: one that hangs delays no other.

    It keeps Celery's loop running while it stops. Celery's own thread pool does not (``on_stop``
    in celery/concurrency/thread.py): neither acknowledgements nor heartbeats leave, and after two
    missed heartbeats RabbitMQ gives the messages in flight to another worker.
    """

    # Signals only set a flag, which Celery's loop checks.
    signal_safe = False

    def __init__(self, limit: int, *, app: Any, **options: Any) -> None:
        super().__init__(limit, app=app, **options)
        self.loop = EventLoop()
        self._hub: Any = None
        self._stopping = self._stopped = False
        self._results: deque[tuple[_Jobs, OnEnd, Any]] = deque()
        self._report_due = False
        queues = app.tasks[TASK].queues
        self._queues = {name: _Jobs(queue.concurrency) for name, queue in queues.items()}

    def submit(self, queue: str, work: Work, end: OnEnd) -> None:
        """Runs ``work`` as a greenlet, and then ``end`` in Celery's thread."""
        if self._stopped:
            end(None)
        else:
            self._queues[queue].waiting.append((work, end))

    def register_with_event_loop(self, hub: Any) -> None:
        # Called after each connect. The hub may have dropped its callbacks with the connection.
        self._hub = hub
        hub.on_tick.add(self._start_waiting)
        hub.call_soon(self._end_all)

    def _start_waiting(self) -> None:
        """Called when Celery has handled all that has arrived, before it waits for more."""
        batch = []
        for jobs in self._queues.values():
            # At a stop a job only gives its message back, which must not wait for a slow send.
            while jobs.waiting and (jobs.running < jobs.limit or self._stopping):
                jobs.running += 1
                batch.append(partial(self._run, jobs, *jobs.waiting.popleft()))
        if batch:
            self.loop.spawn(*batch)

    def _run(self, jobs: _Jobs, work: Work, end: OnEnd) -> None:
        result = None
        try:
            result = work()
        except BaseException as error:  # SystemExit too, from a user's provider.
            log.error("work failed", extra=recurring(error=repr(type(error))))
        self._results.append((jobs, end, result))
        if not self._report_due:
            self._report_due = True
            self.loop.call_soon(self._report)

    def _report(self) -> None:
        self._report_due = False
        self._hub.call_soon(self._end_all)

    def _end_all(self) -> None:
        while self._results:
            jobs, end, result = self._results.popleft()
            jobs.running -= 1
            end(result)

    def flush(self) -> None:
        """Drops the waiting jobs when the connection is lost: RabbitMQ redelivers them.

        Celery also calls this at a stop. The jobs then still run, to give their messages back.
        """
        if self._stopping:
            return
        for jobs in self._queues.values():
            while jobs.waiting:
                jobs.running += 1
                self._results.append((jobs, jobs.waiting.popleft()[1], None))
                self._hub.call_soon(self._end_all)

    def on_close(self) -> None:
        self._stopping = True

    def on_stop(self) -> None:
        try:
            self._start_waiting()
            while self._running():
                self._hub.run_once()
                self._start_waiting()
        except Exception as error:
            # Messages that finish now cannot be acknowledged, and will be redelivered.
            log.warning("connection lost while stopping", extra=event(error=repr(type(error))))
            while self._running() > len(self._results):
                time.sleep(0.05)
        self._stopped = True

    def _running(self) -> int:
        return sum(jobs.running for jobs in self._queues.values())

    @property
    def info(self) -> dict[str, Any]:
        running = {name: jobs.running for name, jobs in self._queues.items()}
        own = {"running": running, "helper_threads": self.loop.threads.count}
        return {**super().info, **own}
