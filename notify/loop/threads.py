"""A thread that works beside a process's main loop."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def background_thread(
    name: str, run: Callable[[], None], stop: threading.Event, timeout: float
) -> Iterator[None]:
    """Calls ``run`` in a thread. On exit, sets ``stop`` and waits up to ``timeout`` seconds."""
    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join(timeout)
