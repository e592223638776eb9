"""Work that outlasts a request: batches that run, and readings of servers that may be slow."""

import logging
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final

from fastapi import FastAPI

from notify.batches.batch import Batch, this_process
from notify.batches.engine import Options
from notify.batches.store import BatchStore
from notify.errors import NotifyError, StoreUnavailable
from notify.operations.batches import resume_batch
from notify.runtime.telemetry.logs import event, safe_traceback
from notify.stores import Stores

log = logging.getLogger(__name__)

# In seconds: how long a request waits for a batch's first rows, how long the process waits for its
# batches when it stops, and the pause between two tries to release one.
_START_TIMEOUT: Final = 2.0
_STOP_TIMEOUT: Final = 5.0
_RELEASE_RETRY: Final = 2.0


class BatchRunner:
    """Runs batches in threads of this process, as ``notify batch resume`` does in its own.

    When the process stops or dies, they are interrupted and can be resumed from anywhere.
    ``problems`` says by name why a batch's last run here failed.
    """

    def __init__(self) -> None:
        self.problems: dict[str, str] = {}
        self._threads: dict[str, threading.Thread] = {}
        self._stop = threading.Event()

    def start(self, stores: Stores, batch: Batch) -> None:
        """Starts the batch unless it runs here, and waits briefly for its first rows."""
        begun = threading.Event()
        thread = threading.Thread(target=self._run, args=(stores, batch, begun), daemon=True)
        if self._threads.setdefault(batch.name, thread) is thread:
            self.problems.pop(batch.name, None)
            thread.start()
            begun.wait(_START_TIMEOUT)

    def close(self) -> None:
        """Lets each batch finish the rows that are in flight."""
        self._stop.set()
        deadline = time.monotonic() + _STOP_TIMEOUT
        for thread in [*self._threads.values()]:
            thread.join(deadline - time.monotonic())

    def _run(self, stores: Stores, batch: Batch, begun: threading.Event) -> None:
        try:
            resume_batch(stores, batch, Options(stop=self._stop, watch=lambda _: begun.set()))
        except Exception as error:
            problem = self.problems[batch.name] = _describe(error)
            log.error("a batch has stopped", extra=event(batch=batch.name, problem=problem))
            # If the archive was away, it still names this process as the owner. A command would
            # end now; we live on, and nobody else could take the batch over.
            batches = BatchStore(stores.database)
            while not self._stop.is_set():
                with suppress(StoreUnavailable):
                    found = batches.get(batch.name)
                    if found.running == replace(found, owner=this_process()).running:
                        batches.release(found)
                    break
                self._stop.wait(_RELEASE_RETRY)
        finally:
            del self._threads[batch.name]
            begun.set()


@asynccontextmanager
async def run_batches(app: FastAPI) -> AsyncIterator[None]:
    """Gives the console its ``BatchRunner`` for as long as it serves."""
    app.state.runner = BatchRunner()
    yield
    app.state.runner.close()


@dataclass(frozen=True, kw_only=True, slots=True)
class Reading:
    """What was read ``at`` one time: a ``value``, or the ``problem`` that prevented it."""

    at: datetime
    value: Any = None
    problem: str = ""

    @property
    def age(self) -> float:
        return (datetime.now(UTC) - self.at).total_seconds()


class CachedReader:
    """Calls ``read`` in a thread, on demand, at most ``every`` so many seconds.

    However many people look, and however long a server hangs, only one call is under way. Meanwhile
    the last reading is served, if it is younger than ``max_age`` seconds.
    """

    def __init__(self, read: Callable[[], Any], *, every: float = 0, max_age: float = 0) -> None:
        self._read = read
        self._every = every
        self._max_age = max_age
        self._changed = threading.Condition()
        self._busy = False
        self._last: Reading | None = None

    def refresh(self) -> None:
        """Begins a new reading if one is due."""
        with self._changed:
            if self._last and self._last.age > self._max_age:
                self._last = None
            if not self._busy and (self._last is None or self._last.age >= self._every):
                self._busy = True
                # The context has the time limit for queries.
                threading.Thread(target=copy_context().run, args=(self._run,), daemon=True).start()

    def get(self, timeout: float) -> Reading | None:
        """Returns the last reading, or waits so many seconds for one."""
        with self._changed:
            return self._changed.wait_for(lambda: self._last, timeout)

    def _run(self) -> None:
        try:
            reading = Reading(value=self._read(), at=datetime.now(UTC))
        except Exception as error:
            reading = Reading(problem=_describe(error), at=datetime.now(UTC))
        with self._changed:
            self._last, self._busy = reading, False
            self._changed.notify_all()


def _describe(error: Exception) -> str:
    """Words an error for a page. One that is not ours may quote personal data, and is logged."""
    if isinstance(error, NotifyError):
        return str(error)
    log.error("a task of the console is broken", extra=event(error=safe_traceback(error)))
    return "this is a bug in Notify; the log of notify api has the details"
