"""Counterparts of the classes in ``threading`` that greenlets and threads can share."""

import threading
from contextlib import suppress
from time import monotonic

from notify.runtime.loop.greenlets import Wakeup


class Condition:
    """Like ``threading.Condition``. The caller holds ``lock``, and parks only through ``wait``."""

    def __init__(self, lock: threading.Lock) -> None:
        self._lock = lock
        # A dictionary is a queue from which a waiter can remove itself in constant time.
        self._waiting: dict[Wakeup, None] = {}

    def wait(self, timeout: float | None = None) -> None:
        """Releases the lock until ``notify`` is called or ``timeout`` seconds have passed."""
        wakeup = Wakeup()
        self._waiting[wakeup] = None
        self._lock.release()
        try:
            wakeup.wait(timeout)
        finally:
            self._lock.acquire()
            self._waiting.pop(wakeup, None)

    def notify(self) -> None:
        """Wakes the caller of ``wait`` that has waited longest."""
        if self._waiting:
            wakeup = next(iter(self._waiting))
            del self._waiting[wakeup]
            wakeup.wake()


class Lock:
    """A lock that a greenlet may hold while it parks."""

    def __init__(self) -> None:
        self._state_lock = threading.Lock()
        self._released = Condition(self._state_lock)
        self._held = False

    def acquire(self, timeout: float | None = None) -> bool:
        """Returns False if the lock is still held after ``timeout`` seconds."""
        give_up = None if timeout is None else monotonic() + timeout
        with self._state_lock:
            while self._held:
                remaining = None if give_up is None else give_up - monotonic()
                if remaining is not None and remaining <= 0:
                    return False
                self._released.wait(remaining)
            self._held = True
            return True

    def release(self) -> None:
        with self._state_lock:
            self._held = False
            self._released.notify()

    def __enter__(self) -> None:
        self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()


class Flag:
    """Like ``threading.Event``, but never cleared. A signal handler may set it."""

    def __init__(self) -> None:
        self._set = False
        self._waiting: set[Wakeup] = set()

    def is_set(self) -> bool:
        return self._set

    def set(self) -> None:
        self._set = True
        with suppress(KeyError):
            while True:
                self._waiting.pop().wake()

    def wait(self, timeout: float) -> bool:
        """Waits at most ``timeout`` seconds for the flag, and returns it."""
        if timeout > 0:
            wakeup = Wakeup()
            self._waiting.add(wakeup)
            if not self._set:
                wakeup.wait(timeout)
            self._waiting.discard(wakeup)
        return self._set
