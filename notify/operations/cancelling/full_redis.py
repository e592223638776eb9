"""Lets a cancellation succeed while Redis is at ``maxmemory``."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from notify.errors import LedgerUnavailable

_FULL: Final = "Redis is full, so cancelled ones stay scheduled until they are due, and end then."


@contextmanager
def unless_full(notes: list[str]) -> Iterator[None]:
    """Skips work on stored ``send_at``s at ``maxmemory``, which the beat does when they are due.

    Redis still takes the cancellation itself, because its script begins with a deletion.
    """
    try:
        yield
    except LedgerUnavailable as error:
        if not error.out_of_memory:
            raise
        if _FULL not in notes:
            notes.append(_FULL)
