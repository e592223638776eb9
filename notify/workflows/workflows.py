"""A worker's workflows, which follow edits of their files."""

import time
from pathlib import Path
from typing import Final

from notify.errors import ConfigError, InvalidNotification
from notify.loop import Lock, in_thread
from notify.templates import Template, Templates

_READ_AGAIN_AFTER: Final = 10.0
_MAX_VERSIONS: Final = 1000


class Workflows:
    """Keeps each template in memory, and reads it again if a run was checked against another
    version. An edit therefore needs no restart. Thread-safe."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._loaded: dict[str, Template] = {}
        self._looked_for: dict[tuple[str, str | None], float] = {}
        self._reading = Lock()

    def get(self, name: str, version: str | None) -> Template:
        """Raises ``InvalidNotification`` if there is none, and ``ConfigError`` if it is invalid."""
        template = self._loaded.get(name)
        if template is not None and version == template.version:
            return template
        with self._reading:
            template, now = self._loaded.get(name), time.monotonic()
            if template is not None:
                if version == template.version or now < self._looked_for.get((name, version), 0):
                    return template
                if len(self._looked_for) >= _MAX_VERSIONS:
                    self._looked_for.clear()
                self._looked_for[name, version] = now + _READ_AGAIN_AFTER
            try:
                self._loaded[name] = in_thread(Templates(self._directory).get, name)
            except (ConfigError, InvalidNotification):
                if template is None:  # otherwise its files may be in the middle of an update
                    raise
            return self._loaded[name]
