"""Loads the workflow templates for a worker, both the current files and their earlier versions.

A run (one workflow sent to one person) can wait for days, and the template's files may be edited,
broken or removed meanwhile. So each version that a worker sees is stored in Redis, and a run can
fall back to the version with which it was accepted. The router, which carries out workflows, asks
``Workflows`` for the versions to try. The files are read again when they are needed, at most about
once a second, so an edit needs no restart.
"""

import logging
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, TypeVar

from notify.errors import ConfigError, InvalidNotification
from notify.intake.runs import require_workflow
from notify.runtime.loop import Lock, in_thread
from notify.runtime.telemetry.logs import recurring
from notify.stores.template_versions import TemplateVersions
from notify.templates import Template, Templates
from notify.templates.directory import READ_AGAIN_AFTER
from notify.templates.folder import WORKFLOW, read_sources
from notify.templates.packing import pack, unpack, version_of

log = logging.getLogger(__name__)

_K = TypeVar("_K")
_T = TypeVar("_T")
# Seconds after which a version is stored again, because Redis may have lost it.
_STORE_AGAIN_AFTER: Final = 60.0
_MAX_REMEMBERED: Final = 1000
_MAX_EARLIER: Final = 32


@dataclass(slots=True)
class _Folder:
    """The result of the worker's last read of a template's folder.

    With an ``error``, ``template`` is the last valid one, or None if it has been removed.
    """

    template: Template | None = None
    error: ConfigError | InvalidNotification | None = None
    read_at: float = 0.0
    asked_for: set[str | None] = field(default_factory=set)
    """The versions that runs have asked for. Any other version may come from a recent edit, so it
    makes the worker read the folder again at once.
    """


class Workflows:
    """Keeps templates in memory, and each version of them in Redis. An edit needs no restart.

    Thread-safe. Methods raise ``LedgerUnavailable``. ``on_unreadable`` is called with the name of a
    template whenever its files turn out to be invalid. With ``read_only``, nothing is stored, so
    that workers never render a waiting run with a draft from somebody's computer.
    """

    def __init__(
        self,
        directory: Path,
        store: TemplateVersions,
        on_unreadable: Callable[[str], object],
        *,
        read_only: bool = False,
    ) -> None:
        self._read_only = read_only
        self._directory = directory
        self._store = store
        self._on_unreadable = on_unreadable
        self._folders: dict[str, _Folder] = {}
        self._earlier: dict[tuple[str, str], Template] = {}
        self._stored_at: dict[tuple[str, str | None], float] = {}
        self._reading = Lock()

    def versions(self, name: str, accepted: Collection[str | None]) -> Iterator[Template]:
        """Yields the template versions that may render a run, newest first.

        ``accepted`` are the versions that the run was checked against when it was accepted. There
        can be several for a digest, which combines runs. Redis is read only if the caller needs
        more than the current one. If there is no version at all, this raises the
        ``InvalidNotification`` or ``ConfigError`` of the template's folder.
        """
        # First the current files, if they are valid. ``seen`` begins with None, which stands for a
        # run that names no version.
        folder = self._folder(name, accepted)
        last, seen = folder.template, set[str | None]([None])
        if last is not None and folder.error is None:
            seen.add(last.version)
            yield last
        # Then the versions in Redis, where ``history`` lists the template's versions, newest first.
        # Yield the accepted versions that this list lacks, and then the list itself as far as the
        # oldest accepted version.
        if wanted := set(accepted) - seen:
            history = self._store.history(name)
            oldest = max((history.index(each) for each in wanted if each in history), default=-1)
            for version in (*sorted(filter(None, wanted - {*history})), *history[: oldest + 1]):
                if version not in seen and (template := self._earlier_version(name, version)):
                    seen.add(version)
                    yield template
        # Finally, if the files are broken now, the last valid version that this worker has read.
        if last is not None and last.version not in seen:
            yield last
        elif folder.error is not None and len(seen) == 1:
            raise folder.error.with_traceback(None)

    def last_category(self, name: str) -> str | None:
        """Returns the workflow's preference category in the last valid files that this worker read.

        Returns None if the files have been removed, or were never valid.
        """
        folder = self._folders.get(name)
        return require_workflow(folder.template).category if folder and folder.template else None

    def keep(self, version: str, packed: str) -> None:
        """Stores the template files that a queued run carries, if they really are ``version``."""
        if self._is_due(version, None) and in_thread(unpack, packed, version) is not None:
            self._keep(version, packed, None)

    def keep_all(self) -> None:
        """Stores every workflow in Redis, for runs that come without their files. It blocks."""
        found = {n: read_sources(self._directory / n) for n in Templates(self._directory).names()}
        # The files are stored without being compiled. An invalid version is skipped if a run needs
        # it.
        workflows = {name: each for name, each in found.items() if each and WORKFLOW in each}
        if not self._read_only:
            self._store.keep_all((version_of(e), pack(e), name) for name, e in workflows.items())

    def _folder(self, name: str, accepted: Collection[str | None]) -> _Folder:
        """Returns a template's folder, read again if the last read is over a second old.

        It is also read at once if ``accepted`` has a version that is new to this worker.
        """
        folder = self._folders.get(name)
        if folder is None or not _is_fresh(folder, accepted):
            with self._reading:
                folder = self._folders.get(name) or _Folder()
                if not _is_fresh(folder, accepted):
                    self._read(name, folder)
                    if len(folder.asked_for) >= _MAX_REMEMBERED:
                        folder.asked_for.clear()
                    folder.asked_for.update(accepted)
                    _remember(self._folders, name, folder, _MAX_REMEMBERED)
        return folder

    def _read(self, name: str, folder: _Folder) -> None:
        old = folder.template
        try:
            new = old if old and in_thread(old.is_unchanged) else in_thread(self._load, name)
        except InvalidNotification as error:
            # The template has been removed, or has no workflow.
            folder.template, folder.error = None, error
        except ConfigError as error:
            # The files are invalid. Keep the last valid template.
            folder.error = error
            problems = list(error.problems)
            log.error("template cannot be read", extra=recurring(template=name, problems=problems))
            self._on_unreadable(name)
        else:
            if new is not old or self._is_due(new.version, name):
                self._keep(new.version, new.packed, name)
            folder.template, folder.error = new, None
        folder.read_at = time.monotonic()

    def _load(self, name: str) -> Template:
        template = Templates(self._directory).get(name)
        require_workflow(template)
        return template

    def _earlier_version(self, name: str, version: str) -> Template | None:
        def load(packed: str) -> Template | None:
            texts = unpack(packed, version)
            with suppress(ConfigError):
                template = Template(self._directory / name, texts) if texts else None
                return template if template and template.workflow else None
            return None

        with self._reading:
            template = self._earlier.get((name, version))
            if template is None and (packed := self._store.get(version)):
                template = in_thread(load, packed)
                if template is not None:
                    _remember(self._earlier, (name, version), template, _MAX_EARLIER)
            return template

    def _is_due(self, version: str, current_of: str | None) -> bool:
        """Whether to store a version in Redis, because this worker has not done so lately."""
        stored_at = self._stored_at.get((version, current_of))
        return stored_at is None or time.monotonic() > stored_at + _STORE_AGAIN_AFTER

    def _keep(self, version: str, packed: str, current_of: str | None) -> None:
        """Stores a version. ``current_of`` names the template whose current files it is, if any."""
        if not self._read_only:
            self._store.keep(version, packed, current_of=current_of)
        _remember(self._stored_at, (version, current_of), time.monotonic(), _MAX_REMEMBERED)


def _is_fresh(folder: _Folder, accepted: Collection[str | None]) -> bool:
    is_recent = time.monotonic() < folder.read_at + READ_AGAIN_AFTER
    return is_recent and folder.asked_for.issuperset(accepted)


def _remember(cache: dict[_K, _T], key: _K, value: _T, limit: int) -> None:
    if len(cache) >= limit and key not in cache:
        cache.clear()
    cache[key] = value
