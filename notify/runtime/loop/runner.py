"""The event loop that runs greenlets, and the threads that make their blocking calls."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from threading import Thread, get_ident
from typing import Any

from greenlet import getcurrent

from notify.runtime.loop.greenlets import LoopGreenlet

log = logging.getLogger(__name__)

Callback = Callable[[], object]


class EventLoop:
    """An asyncio loop in a thread of its own, which runs functions as greenlets.

    It is separate from Celery's loop, which blocks while it waits for RabbitMQ and is reset with
    each lost connection. Sends in flight must go on through both.
    """

    def __init__(self) -> None:
        self.threads = BlockingThreads()
        self._asyncio = asyncio.new_event_loop()
        self.call_later = self._asyncio.call_later
        """Only for the loop's own thread."""
        self._ready: deque[Callback] = deque()
        self._turn_due = False
        self._skipping = 0
        self._idle: list[LoopGreenlet] = []
        self._thread = Thread(target=self._asyncio.run_forever, name="event-loop", daemon=True)
        self._thread.start()

    def spawn(self, *functions: Callback) -> None:
        """Runs each function as a greenlet in the next turn. Thread-safe."""

        def start() -> None:
            for function in functions:
                (self._idle.pop() if self._idle else self._new()).switch(function)

        self.call_soon(start)

    def call_soon(self, callback: Callback) -> None:
        """Calls a function that does not park in the next turn. Thread-safe.

        All callbacks of a turn share one callback of asyncio, and one wake-up of its thread.
        """
        self._ready.append(callback)
        if not self._turn_due:
            self._turn_due = True
            if get_ident() == self._thread.ident:
                self._asyncio.call_soon(self._turn)
            else:
                self._asyncio.call_soon_threadsafe(self._turn)

    @property
    def has_work(self) -> bool:
        """Whether anything is ready to run, apart from the greenlets in ``skip_turn``."""
        return len(self._ready) > self._skipping

    def skip_turn(self) -> None:
        """Parks the calling greenlet until the next turn."""
        current: Any = getcurrent()
        self._skipping += 1
        self.call_soon(current.switch)
        current.parent.switch()
        self._skipping -= 1

    def close(self) -> None:
        """Ends the loop and its threads. No greenlet may be left unfinished."""
        self._asyncio.call_soon_threadsafe(self._asyncio.stop)
        self._thread.join()
        self._asyncio.close()
        self.threads.close()

    def _turn(self) -> None:
        self._turn_due = False
        for _ in range(len(self._ready)):
            _call(self._ready.popleft())

    def _new(self) -> LoopGreenlet:
        """Returns a greenlet that runs one function after another: each new one maps memory."""

        def serve(function: Callback) -> None:
            while True:
                _call(function)
                del function
                self._idle.append(new)
                function = new.parent.switch()

        new = LoopGreenlet(serve)
        new.loop = self
        return new


def _call(callback: Callback) -> None:
    try:
        callback()
    except BaseException:  # SystemExit too: the other greenlets need the loop.
        log.exception("work failed")


class BlockingThreads:
    """Starts a thread whenever a call finds none idle, so that a call that hangs delays no other.

    If the host cannot start a thread, an existing one makes the call. Python's
    ``ThreadPoolExecutor`` raises in that case and makes the call all the same (``submit`` in
    concurrent/futures/thread.py), so a notification would be both refused and sent.
    """

    def __init__(self) -> None:
        self._calls: SimpleQueue[tuple[Callback, Callback] | None] = SimpleQueue()
        # One element for each call that has not finished; a deque needs no lock.
        self._unfinished: deque[None] = deque()
        self._at_limit = False
        self.count = 0
        self._start()

    def submit(self, call: Callback, then: Callback) -> None:
        """Runs both functions in a thread. Neither may raise. Only for the loop's thread."""
        self._unfinished.append(None)
        self._calls.put((call, then))
        if self.count < len(self._unfinished):
            try:
                self._start()
            except RuntimeError:
                if not self._at_limit:
                    self._at_limit = True
                    log.warning("no more threads than %d can be started", self.count)

    def close(self) -> None:
        for _ in range(self.count):
            self._calls.put(None)

    def _start(self) -> None:
        Thread(target=self._run, name="blocking-calls", daemon=True).start()
        self.count += 1

    def _run(self) -> None:
        while (job := self._calls.get()) is not None:
            call, then = job
            call()
            self._unfinished.pop()
            then()
            del job, call, then  # An idle thread must not keep the last call's arguments.
