"""The templates below a directory: finds them, and follows their edits."""

import logging
import re
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from notify.config.toml_files import parse_toml
from notify.errors import ConfigError, InvalidNotification
from notify.runtime.telemetry.logs import recurring
from notify.templates.folder import DECLARATION, entries, read_sources, read_text

if TYPE_CHECKING:
    from notify.templates.template import Template

log = logging.getLogger(__name__)

READ_AGAIN_AFTER: Final = 1.0
"""Seconds until the API or a worker notices an edit."""
TEMPLATE_NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,63}")


class Templates:
    """The templates below a directory. Each is read once, on first use."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._loaded: dict[str, Template] = {}

    def names(self) -> list[str]:
        """Returns the names of all templates, valid or not."""
        found = entries(self._directory)
        return [path.name for path in found if path.is_dir() and TEMPLATE_NAME.fullmatch(path.name)]

    def get(self, name: str) -> "Template":
        """Returns a template. It is never read again, so a process uses one version of it.

        Raises ``InvalidNotification`` if it does not exist, and ``ConfigError`` if it is invalid.
        """
        if name not in self._loaded:
            if not (TEMPLATE_NAME.fullmatch(name) and (self._directory / name).is_dir()):
                known = ", ".join(self.names()) or "none"
                raise InvalidNotification("template", f"there is no such template; known: {known}")
            self.replace(name, None)
        return self._loaded[name]

    def is_secret(self, name: str) -> bool:
        """Whether the version in use is marked as secret, or else the files of an invalid one."""
        try:
            return bool(self.get(name).secret)
        except (ConfigError, InvalidNotification):
            return is_marked_secret(self._directory, name)

    def replace(self, name: str, texts: Mapping[str, str] | None) -> None:
        """Makes ``get`` return the version with these files, or with those in its folder.

        Raises ``ConfigError``.
        """
        # Jinja takes 5 MB, and many processes and commands never render anything.
        from notify.templates.template import Template

        self._loaded[name] = Template(self._directory / name, texts)

    def with_template(self, template: "Template") -> "Templates":
        """Returns the same templates, except for the one of this name."""
        other = Templates(self._directory)
        other._loaded = self._loaded | {template.name: template}
        return other


class FollowedTemplates(Templates):
    """Follows edits, and keeps the last valid version of a template whose files are invalid.

    Thread-safe. ``get`` reads files, so it must not run on an event loop.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._fresh_until: dict[str, float] = {}
        self._sources: dict[str, dict[str, str] | None] = {}
        self._reading = threading.Lock()
        self.problems: dict[str, Sequence[str]] = {}
        """Why the current files of a template are not in use."""

    def get(self, name: str) -> "Template":
        if self._is_stale(name):
            with self._reading:
                if self._is_stale(name):  # Another thread may have read it meanwhile.
                    self._read(name)
                    self._fresh_until[name] = time.monotonic() + READ_AGAIN_AFTER
        return self._loaded[name]

    def read_all(self) -> None:
        for name in self.names():
            self.remember(name)

    def remember(self, name: str) -> None:
        """Keeps a version to fall back on. A template is compiled only if it has been edited."""
        sources = read_sources(self._directory / name)
        if self._sources.setdefault(name, sources) != sources:
            with suppress(ConfigError, InvalidNotification):
                self.get(name)

    def reloaded(self, directory: Path) -> Self:
        """Returns templates that are read again at once, with the same versions to fall back on."""
        new = type(self)(directory)
        if directory == self._directory:
            new._loaded, new._sources = dict(self._loaded), dict(self._sources)
        return new

    def _is_stale(self, name: str) -> bool:
        return time.monotonic() >= self._fresh_until.get(name, 0)

    def _read(self, name: str) -> None:
        last = self._loaded.get(name)
        try:
            if last is None or not last.is_unchanged():
                self._loaded[name] = Templates(self._directory).get(name)
            self.problems.pop(name, None)
        except ConfigError as error:
            if last is None and (sources := self._sources.get(name)):
                with suppress(ConfigError):
                    self.replace(name, sources)
            if name not in self._loaded:
                raise
            self.problems[name] = problems = list(error.problems)
            log.error("template cannot be read", extra=recurring(template=name, problems=problems))


def is_marked_secret(directory: Path, name: object) -> bool:
    """Whether a template's ``template.toml`` says now that it is secret. Reads only that file.

    A file that cannot be read counts as marked, so that a typing error reveals nothing.
    """
    # Any publisher can write the name.
    if not (isinstance(name, str) and TEMPLATE_NAME.fullmatch(name)):
        return False
    path = directory / name / DECLARATION
    try:
        return path.exists() and parse_toml(read_text(path)).get("secret", False) is not False
    except (OSError, ValueError):
        return True
