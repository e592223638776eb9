"""Notices changes to the files that ``notify up`` reads only when it starts."""

import os
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import Final

from notify.config.callbacks import CALLBACKS_FILE
from notify.config.shipped import MAIN_FILE
from notify.config.toml_files import read_toml
from notify.local.processes import find_config

# Templates, sequences, API keys, categories, secrets and certificates need no restart.
_PATTERNS: Final = (
    *(MAIN_FILE, CALLBACKS_FILE, "channels/*.toml", "channels/optional/*.toml"),
    *("providers/*.toml", "schedules/*.toml"),
)


class ChangedFiles:
    """Compares the files' values with those at the start, so a new comment is no change."""

    def __init__(self, source: Path) -> None:
        self._source = source
        self._chosen = find_config(os.environ)
        self._in_force = self._last = self._read()

    def warnings(self) -> Iterator[str]:
        """Yields a warning for each change since the last call."""
        remedy = 'is not in force; press Ctrl-C and run "notify up" again'
        if (chosen := find_config(os.environ)) != self._chosen:
            self._chosen = chosen
            yield f"the new configuration {chosen} {remedy}"
        before, self._last = self._last, self._read()
        for path in sorted(before.keys() | self._last.keys()):
            if self._last.get(path) not in (before.get(path), self._in_force.get(path)):
                yield f"{path} has changed, and the change {remedy}"

    def _read(self) -> dict[Path, str]:
        found = {}
        for path in (each for pattern in _PATTERNS for each in self._source.glob(pattern)):
            try:
                found[path] = _values(path, path.read_bytes())
            except (OSError, ValueError):
                found[path] = "unreadable"
        return found


@lru_cache(maxsize=256)
def _values(path: Path, _content: bytes) -> str:
    """Parses a file once for each content."""
    return repr(read_toml(path))
