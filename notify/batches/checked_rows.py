"""Keeps a file's rows from their check until they are published, so that each is built once."""

import pickle
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from itertools import islice
from operator import attrgetter
from tempfile import TemporaryFile
from typing import Final

from notify.batches.batch import Row
from notify.core.notification import Notification
from notify.core.time.clock import site_now

# About 200,000 SMS. Rendered emails could fill the disk, so the rows after that are built again.
_MOST_BYTES: Final = 64 << 20
_PAGE: Final = 20
_kept_values: Final = attrgetter("number", "notification", "column", "problem")


class CheckedRows:
    """The first rows of a file, in a nameless temporary file."""

    def __init__(self) -> None:
        self._file = TemporaryFile()  # noqa: SIM115
        self._pages = 0
        self._last = 0
        self._is_complete = False
        self._checked_at = site_now()

    def keeping(self, rows: Iterable[Row]) -> Iterator[Row]:
        """Yields the rows, and keeps them."""
        rest = iter(rows)
        while page := [*islice(rest, _PAGE)]:
            pickle.dump([*map(_kept_values, page)], self._file)
            self._pages, self._last = self._pages + 1, page[-1].number
            yield from page
            if self._file.tell() >= _MOST_BYTES:
                yield from rest
                return
        self._is_complete = True

    def rows(self, read: Callable[[int], Iterator[Row]], after: int) -> Iterator[Row]:
        """Yields the rows after a number, as if they were built now. ``read`` gives the others."""
        self._file.seek(0)
        for _ in range(self._pages):
            for number, built, column, problem in pickle.load(self._file):
                if number > after:
                    built = built and _as_of_now(built, self._checked_at)
                    yield Row(number=number, notification=built, column=column, problem=problem)
        if not self._is_complete:
            yield from read(max(after, self._last))

    def close(self) -> None:
        self._file.close()


def _as_of_now(built: Notification, checked_at: datetime) -> Notification:
    """The question before publishing, and a rate, must not use up a template's lifetime."""
    now = site_now()
    # An earlier time was given in the file.
    if built.created_at >= checked_at:
        built = built.evolve(created_at=now)
    return built.lasting(built.lifetime, now) if built.lifetime else built
