"""Repeats the sweep of an index, a page at a time, between a process's other work."""

import time
from collections.abc import Callable, Iterator


class Sweeper:
    """``sweep`` yields after each page. It begins again ``every`` so many seconds after its end."""

    def __init__(self, sweep: Callable[[], Iterator[None]], every: float) -> None:
        self._sweep = sweep
        self.every = every
        self._pages: Iterator[None] | None = None
        self._due = time.monotonic()

    def step(self) -> bool:
        """Takes a page if one is due, and returns whether it did. After an error it starts over."""
        if time.monotonic() < self._due:
            return False
        # A generator that has raised is finished.
        pages, self._pages = self._pages or self._sweep(), None
        for _ in pages:
            self._pages = pages
            return True
        self._due = time.monotonic() + self.every
        return False
