"""The archiver's threads. If one of them dies or hangs, the whole process must look dead."""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from typing import Final, Self, TypeAlias

from notify.errors import PublishError, Unavailable
from notify.telemetry.logs import recurring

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
        self._last_round = dict.fromkeys(jobs, clock())
        self._error: BaseException | None = None
        # They are daemons, so that a dead disk cannot block the exit.
        self._threads = [
            threading.Thread(target=self._run, args=(name, job), name=name, daemon=True)
            for name, job in jobs.items()
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._stop.set()
        deadline = time.monotonic() + _STOP_TIMEOUT
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        if self._error is not None:
            raise self._error

    def alive(self) -> bool:
        """Return whether every job has made a round lately, and log those that have not."""
        hung = [name for name, at in self._last_round.items() if self._clock() - at > _HUNG_AFTER]
        if hung:
            log.error("part of the archiver hangs", extra=recurring(jobs=hung))
        return not hung

    def _run(self, name: str, job: Job) -> None:
        try:
            job(lambda: self._last_round.update({name: self._clock()}))
        except BaseException as error:
            self._error = error
        finally:
            self._stop.set()


def repeating(step: Callable[[], bool | None], seconds: float, stop: threading.Event) -> Job:
    """Return a job that calls ``step`` every so many seconds, and at once after it returns True.

    If a server is unavailable, that is logged, and the step is tried again.
    """

    def job(on_alive: Callable[[], None]) -> None:
        pause = 0.0
        while not stop.wait(pause):
            on_alive()
            try:
                pause = 0.0 if step() else seconds
            except (PublishError, Unavailable) as error:
                fields = recurring(job=threading.current_thread().name, problem=str(error))
                log.error("part of the archiver waits for a server", extra=fields)
                pause = max(seconds, _OUTAGE_PAUSE)

    return job
