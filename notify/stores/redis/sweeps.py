"""Runs a long, recurring job in small steps, between a process's other work.

A *sweep* is one pass over a large set of data, such as deleting the expired entries of an index in
Redis. Done all at once, it would stall the loop of the scheduler or the archiver. So a sweep is
written as a generator that yields after each page, and the loop calls ``Sweeper.step`` regularly.
"""

import time
from collections.abc import Callable, Iterator


class Sweeper:
    """Advances a sweep one page at a time, and repeats it ``every`` seconds after its end.

    ``sweep`` returns a generator that yields after each page. The first sweep is due at once.
    """

    def __init__(self, sweep: Callable[[], Iterator[None]], every: float) -> None:
        self._sweep = sweep
        self.every = every
        self._pages: Iterator[None] | None = None
        self._due = time.monotonic()

    def step(self) -> bool:
        """Processes the next page if a sweep is due or under way, and returns whether it did.

        If the sweep raises an error, the next call starts it again from the beginning.
        """
        if time.monotonic() < self._due:
            return False
        # A generator that has raised is finished.
        pages, self._pages = self._pages or self._sweep(), None
        for _ in pages:
            self._pages = pages
            return True
        self._due = time.monotonic() + self.every
        return False
