"""A process's background threads. If one dies or hangs, the whole process must look dead."""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from typing import Final, Self, TypeAlias

from notify.errors import PublishError, Unavailable
from notify.runtime.telemetry.logs import event, recurring, safe_traceback

log = logging.getLogger(__name__)

Job: TypeAlias = Callable[[Callable[[], None]], None]
"""Loops until the process stops, and calls its argument in each round, during outages too."""
# Longer than it takes to notice a database server that has vanished.
_HUNG_AFTER: Final = 120.0
_OUTAGE_PAUSE: Final = 2.0
_STOP_TIMEOUT: Final = 2.0


class Jobs:
    """Runs each job in a thread of its own while the context is open.

    A job that ends sets ``stop``, and leaving the context raises its exception.
    """

    def __init__(
        self,
        jobs: Mapping[str, Job],
        stop: threading.Event,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._stop = stop
        self._clock = clock
        self._jobs = jobs
        self._last_round: dict[str, float] = {}
        self._errors: dict[str, BaseException] = {}
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> Self:
        for name, job in self._jobs.items():
            self.start(name, job)
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
        if self._errors:
            raise next(iter(self._errors.values()))

    def start(self, name: str, job: Job) -> None:
        """Starts one more job."""
        self._last_round[name] = self._clock()
        # It is a daemon, so that a dead disk cannot block the exit.
        thread = threading.Thread(target=self._run, args=(name, job), name=name, daemon=True)
        self._threads.append(thread)
        thread.start()

    def close(self) -> None:
        """Tells the jobs to stop, and waits briefly for them."""
        self._stop.set()
        deadline = time.monotonic() + _STOP_TIMEOUT
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))

    def alive(self) -> bool:
        """Returns whether every job has made a round lately, and logs those that have not."""
        now, rounds = self._clock(), self._last_round.copy()
        hung = [name for name, at in rounds.items() if now - at > _HUNG_AFTER]
        if hung:
            log.error("a background job hangs", extra=recurring(jobs=hung))
        return not hung and not self._errors

    def _run(self, name: str, job: Job) -> None:
        try:
            job(lambda: self._last_round.update({name: self._clock()}))
        except BaseException as error:
            log.error("a background job died", extra=event(job=name, error=safe_traceback(error)))
            self._errors[name] = error
        finally:
            self._stop.set()


def repeating(
    step: Callable[[], bool | None],
    seconds: float,
    stop: threading.Event,
    wait_for_work: Callable[[], None] | None = None,
) -> Job:
    """Returns a job that calls ``step`` every so many seconds, and at once after it returns True.

    If a server is unavailable, that is logged, and the step is tried again. ``wait_for_work`` may
    prolong the pause after a step that has left nothing to do.
    """

    def job(on_alive: Callable[[], None]) -> None:
        while not stop.is_set():
            on_alive()
            try:
                if not step() and not stop.wait(seconds) and wait_for_work:
                    wait_for_work()
            except (PublishError, Unavailable) as error:
                fields = recurring(job=threading.current_thread().name, problem=str(error))
                log.error("a background job waits for a server", extra=fields)
                stop.wait(max(seconds, _OUTAGE_PAUSE))

    return job
