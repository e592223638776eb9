"""A live view of ``categories.toml``, so that a process follows edits without a restart.

A category, such as "billing" or "newsletter", groups the notifications that a person can switch on
or off together. Its settings say, for example, whether it is required, and so cannot be switched
off. Edits of the file become visible when the process calls ``refresh``.
"""

import logging
import time
from collections.abc import Iterator, Mapping
from typing import Final

from notify.config import Settings
from notify.config.categories import CATEGORIES_FILE, Category
from notify.config.load import load_categories
from notify.runtime.loop import Lock, in_thread
from notify.runtime.telemetry.logs import recurring

log = logging.getLogger(__name__)

_READ_AGAIN_AFTER: Final = 1.0


class Categories(Mapping[str, Category]):
    """The categories by name. Thread-safe. Only ``refresh`` reads the file."""

    def __init__(self, settings: Settings) -> None:
        self._directory = settings.directory
        self._known: Mapping[str, Category] = settings.categories
        self._content: bytes | None = None
        self._read_at = 0.0
        self._reading = Lock()

    def __getitem__(self, name: str) -> Category:
        return self._known[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._known)

    def __len__(self) -> int:
        return len(self._known)

    def refresh(self, wanted: str | None = None) -> None:
        """Reads the file again if the last read is over a second old, or ``wanted`` is unknown."""
        asked_at = time.monotonic()
        is_missing = wanted is not None and wanted not in self._known
        fresh_since = asked_at if is_missing else asked_at - _READ_AGAIN_AFTER
        if self._read_at < fresh_since:
            with self._reading:
                if self._read_at < fresh_since:
                    started = time.monotonic()
                    in_thread(self._read)
                    self._read_at = started

    def _read(self) -> None:
        """Loads the file if its content has changed.

        A file that is missing, empty or invalid removes no category, because it may be half
        written.
        """
        try:
            content = (self._directory / CATEGORIES_FILE).read_bytes()
        except OSError:
            return
        if content == self._content:
            return
        found, problems = load_categories(self._directory)
        if problems:
            log.error("invalid categories ignored", extra=recurring(problems=problems))
        known = {**self._known, **found} if problems or not content else found
        # Keep the old objects if nothing has changed. The API often compares the categories with
        # its settings, which is cheap if the objects are identical.
        if [*known.items()] != [*self._known.items()]:
            self._known = known
        self._content = content
