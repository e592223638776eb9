"""State that a forked process must not share with its parent."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

_T = TypeVar("_T")


class PerProcess(Generic[_T]):
    """A value that each process creates at its first use.

    It compares process ids, because servers such as uWSGI fork without running Python's hooks.
    """

    def __init__(self, create: Callable[[], _T]) -> None:
        self._create = create
        # The parent's value stays: finalizing it could wait for a lock that was held at the fork.
        self._values: dict[int, _T] = {}

    def get(self) -> _T:
        pid = os.getpid()
        if pid not in self._values:
            self._values.setdefault(pid, self._create())
        return self._values[pid]
