"""How a greenlet parks: until it is woken, until a thread has finished, or with a batch."""

import threading
from collections.abc import Callable
from typing import Any, Final, Generic, ParamSpec, TypeVar

from greenlet import getcurrent, greenlet

_P = ParamSpec("_P")
_T = TypeVar("_T")

# So many items show that more are on their way, so such a batch also sits out a few idle turns. A
# full batch gains little by growing.
_BUSY_BATCH: Final = 3
_FULL_BATCH: Final = 32
_MAX_TURNS: Final = 30
_IDLE_TURNS: Final = 2


class LoopGreenlet(greenlet):
    """A greenlet of a ``runner.EventLoop``. It parks by switching to its parent, the loop."""

    loop: Any


def on_loop() -> bool:
    """Whether the caller is a greenlet of an event loop, and must not block."""
    return isinstance(getcurrent(), LoopGreenlet)


def caller_id() -> int:
    """Identifies the calling greenlet or thread."""
    return id(getcurrent())


def _loop_greenlet() -> LoopGreenlet | None:
    """Returns the calling greenlet of an event loop, or None in an ordinary thread.

    No variable may hold a thread's own main greenlet, because a traceback can keep that variable.
    When the thread ends, greenlet frees the object unless ``gc.get_referrers`` finds its holder
    (``~ThreadState`` in TThreadState.hpp). That search misses a traceback that is frozen or being
    collected, and the process then crashes.
    """
    return getcurrent() if isinstance(getcurrent(), LoopGreenlet) else None


class Wakeup:
    """One wait of the greenlet or thread that created this object. Any thread may end it."""

    __slots__ = ("_greenlet", "_lock", "_parked", "_woken")

    def __init__(self) -> None:
        self._greenlet = _loop_greenlet()
        self._parked = self._woken = False
        if self._greenlet is None:
            self._lock = threading.Lock()
            self._lock.acquire()

    def wait(self, timeout: float | None = None) -> bool:
        """Returns True once ``wake`` was called, or False after ``timeout`` seconds."""
        current = self._greenlet
        if current is None:
            return self._lock.acquire(timeout=-1 if timeout is None else max(0.0, timeout))
        if self._woken:  # Park all the same, so that a greenlet that waits never starves others.
            current.loop.call_soon(self._resume)
        timer = None if timeout is None else current.loop.call_later(timeout, self._resume)
        self._parked = True
        current.parent.switch()
        if timer is not None:
            timer.cancel()
        return self._woken

    def wake(self, *_: object) -> None:
        """Ends the wait, even if it has not begun yet. Call it once. Safe in a signal handler."""
        self._woken = True
        if self._greenlet is None:
            self._lock.release()
        else:
            self._greenlet.loop.call_soon(self._resume)

    def _resume(self) -> None:
        if self._parked and self._greenlet is not None:
            self._parked = False
            self._greenlet.switch()


def in_thread(call: Callable[_P, _T], *args: _P.args, **options: _P.kwargs) -> _T:
    """Makes a blocking call: a greenlet parks while a thread makes it, and a thread just calls."""
    current = _loop_greenlet()
    if current is None:
        return call(*args, **options)
    results: list[_T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(call(*args, **options))
        except BaseException as error:
            errors.append(error)

    finished = Wakeup()
    current.loop.threads.submit(run, finished.wake)
    finished.wait()
    if errors:
        raise errors.pop()
    return results[0]


class Batcher(Generic[_T]):
    """Collects items from the greenlets of one loop, and calls ``process`` with many at once.

    A batch has all items of one turn of the loop. If ``process`` parks, the next batch grows
    meanwhile. On a busy loop it also grows for a few more turns, because every batch has a fixed
    cost. No item waits for a timer.
    """

    def __init__(self, process: Callable[[list[_T]], object]) -> None:
        self._process = process
        self._items: list[_T] = []
        self._wakeups: list[Wakeup] = []
        self._busy = False

    def submit(self, item: _T) -> None:
        """Parks the calling greenlet until the item's batch has been processed."""
        processed = Wakeup()
        self._items.append(item)
        self._wakeups.append(processed)
        if not self._busy:
            self._busy = True
            getcurrent().loop.spawn(self._run)
        processed.wait()

    def _gather(self) -> None:
        loop, idle = getcurrent().loop, 0
        for _ in range(_MAX_TURNS):
            count = len(self._items)
            idle = 0 if loop.has_work else idle + 1
            if count >= _FULL_BATCH or idle > (_IDLE_TURNS if count >= _BUSY_BATCH else 0):
                return
            loop.skip_turn()

    def _run(self) -> None:
        self._gather()
        items, wakeups = self._items, self._wakeups
        self._items, self._wakeups = [], []
        try:
            self._process(items)
        finally:
            for wakeup in wakeups:
                wakeup.wake()
            self._busy = bool(self._items)
            if self._busy:
                getcurrent().loop.spawn(self._run)
