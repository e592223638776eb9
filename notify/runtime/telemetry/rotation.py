"""Follows rotated secret files and CA files, for providers and servers alike.

After a refusal the files are read again. If they have changed, the request is repeated once with
their content, which replaces the old values only if it is accepted. So a file and its server can be
changed in either order, and a wrong file never replaces a value that works.
"""

import logging
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Generic, TypeVar

from notify.config.file_values import files_of, reread
from notify.runtime.loop import in_thread
from notify.runtime.telemetry.logs import event, recurring

log = logging.getLogger(__name__)

_T = TypeVar("_T")
_R = TypeVar("_R")


class Rotating(Generic[_T]):
    """Holds the values that were last accepted, as ``current``. Thread-safe."""

    def __init__(self, value: _T) -> None:
        self.current = value
        self.files = sorted({*files_of(value)})

    def call(self, use: Callable[[_T], _R], is_refusal: Callable[[Exception], bool]) -> _R:
        """Calls ``use`` with the current values, and after a refusal once more with newer ones."""
        used = self.current
        try:
            return use(used)
        except Exception as error:
            newer = self.newer_than(used) if is_refusal(error) else None
            if newer is None:
                raise
        result = use(newer)
        self.accept(newer)
        return result

    def newer_than(self, used: _T) -> _T | None:
        """Returns what the files hold now, if that differs. A greenlet parks meanwhile."""
        if not self.files:
            return None
        found = in_thread(reread, self.current, log_unusable)
        return None if found == used else found

    def accept(self, value: _T) -> None:
        if value != self.current:
            self.current = value
            log.info("rotated files are in use", extra=event(files=self.files))


def rotating(value: _T) -> Rotating[_T]:
    """Returns the one holder of a hashable value, so that all connections learn from a refusal."""
    return _shared(value, *files_of(value))


@lru_cache(256)
def _shared(value: Any, *_paths: str) -> Rotating[Any]:
    return Rotating(value)


def log_unusable(file: str, problem: str) -> None:
    log.warning("rotated file is unusable", extra=recurring(file=file, problem=problem))
