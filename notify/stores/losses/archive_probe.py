"""Reads the archive's counters and newest changes once, without ever blocking for long.

When a worker or the scheduler starts, it compares Redis with the archive (the SQL database) to
notice whether Redis has lost data; see the module ``loss_check``. These processes must also work
while the archive is down, and should not have to load SQLAlchemy. So the probe reads in a
background thread with a timeout, uses ``sqlite3`` directly for SQLite, and can query PostgreSQL
from a child process.
"""

import json
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, field, replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from notify.config.platform import sqlite_file
from notify.core.storage.archive_meta import LAST_CHANGE
from notify.errors import NotifyError
from notify.stores.losses.sync import PAGE

if TYPE_CHECKING:
    import sqlite3

# The seconds to wait for the archive's answer. Sending does not depend on the archive, so an
# unresponsive one must not delay a process's start for longer.
_TIMEOUT: Final = 5.0
_CHILD_TIMEOUT: Final = 30.0
_CHILD: Final = f"from {__name__} import print_progress; print_progress()"
_META: Final = "SELECT name, value FROM meta"
# Selects the newest changes to people, preferences and so on. The archiver copies them from a log
# in Redis, a page at a time, and Redis then notes that they are archived. So at most one page is
# archived but not yet noted, and one more row than a page includes a change that Redis must have
# noted, unless Redis has lost data.
_NEWEST: Final = (
    f"SELECT seq, subject, entry FROM consent_changes ORDER BY seq DESC LIMIT {PAGE + 1}"
)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiveProgress:
    """What the probe has read, or the ``problem`` that kept it from reading.

    ``meta`` has the rows of the archive's table of counters. ``changes`` are the newest rows of its
    change log, each as its number, its key in Redis and its id in Redis's stream.
    """

    meta: Mapping[str, int] = field(default_factory=dict)
    changes: Sequence[tuple[int, str, str]] = ()
    problem: str = ""
    is_missing: bool = False
    """Whether the problem is that no archive has been created there."""
    identity: str = ""
    """A text that identifies the PostgreSQL database. It is empty for SQLite."""


_SILENT: Final = ArchiveProgress(problem=f"the archive did not answer within {_TIMEOUT:g} s")
_MISSING: Final = ArchiveProgress(problem="there is no archive at archive.url", is_missing=True)


class ArchiveProbe:
    """Reads the archive once, in a thread, because a dead disk or server could hang the caller.

    The constructor waits a few seconds for the answer. Without one, ``result`` reports a timeout,
    until a late answer replaces that report.

    With ``in_child``, PostgreSQL is queried by a child process, which keeps its libraries out of
    this process's memory. On a busy host the child is slow to start, so ``meanwhile`` is called
    every second of the wait. The caller can use that to renew a lock.
    """

    def __init__(
        self, url: str, *, in_child: bool = False, meanwhile: Callable[[], object] = lambda: None
    ) -> None:
        self.url = url
        self._in_child = in_child
        self.result = _SILENT
        self._connecting, self._done = threading.Event(), threading.Event()
        threading.Thread(target=self._read, name="archive probe", daemon=True).start()
        # The timeout begins only once the libraries are loaded, which takes longer on a busy host.
        _wait(self._connecting, _CHILD_TIMEOUT, meanwhile)
        _wait(self._done, _TIMEOUT, meanwhile)

    def _read(self) -> None:
        try:
            if file := sqlite_file(self.url):
                self.result = self._read_sqlite(file)
            elif self._in_child:
                self.result = self._read_in_child()
            else:
                _load_libraries()
                self._connecting.set()
                self.result = _read_postgresql(self.url)
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            self.result = ArchiveProgress(problem=f"the archive cannot be read: {error}")
        finally:
            self._connecting.set()
            self._done.set()

    def _read_sqlite(self, file: Path) -> ArchiveProgress:
        self._connecting.set()
        if not file.is_file():
            return _MISSING
        import sqlite3

        try:
            with closing(_open_read_only(file)) as archive:
                exists = "SELECT count(*) FROM sqlite_master WHERE name = '{}'"
                return _query(archive.execute, exists)
        except sqlite3.Error as error:
            return ArchiveProgress(problem=f"{file}: {error}")

    def _read_in_child(self) -> ArchiveProgress:
        command, pipe = (sys.executable, "-P", "-c", _CHILD), subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as child:
            try:
                assert child.stdout is not None
                # The child prints one line once it has loaded its libraries.
                child.stdout.readline()
                self._connecting.set()
                output, _ = child.communicate(self.url.encode(), _CHILD_TIMEOUT)
            finally:
                child.kill()
        if child.returncode:
            raise subprocess.CalledProcessError(child.returncode, "python")
        return ArchiveProgress(**json.loads(output.partition(b"\n")[0]))


def _wait(event: threading.Event, seconds: float, meanwhile: Callable[[], object]) -> None:
    while not event.wait(min(seconds, 1.0)) and (seconds := seconds - 1) > 0:
        meanwhile()


def _open_read_only(file: Path) -> "sqlite3.Connection":
    """Opens an SQLite archive without SQLAlchemy. Raises ``sqlite3.Error``."""
    import sqlite3

    # Without "immutable", reading a closed database would have to create its WAL files.
    mode = "mode=ro" if Path(f"{file}-wal").exists() else "mode=ro&immutable=1"
    return sqlite3.connect(f"{file.absolute().as_uri()}?{mode}", uri=True, timeout=1)


def print_progress() -> None:
    """The child process's program: reads the archive, and prints the result as JSON.

    It gets the URL on standard input, because a command line would expose the password.
    """
    _load_libraries()
    sys.stdout.write("loaded\n")
    sys.stdout.flush()
    values = asdict(_read_postgresql(sys.stdin.buffer.read().decode()))
    sys.stdout.write(json.dumps(values) + "\n")


def _load_libraries() -> None:
    with suppress(ImportError):  # A missing library is reported by the query.
        for name in ("notify.stores.archive.database", "sqlalchemy.dialects.postgresql", "psycopg"):
            import_module(name)


def _read_postgresql(url: str) -> ArchiveProgress:
    from notify.stores.archive.database import Database

    try:
        with closing(Database(url)) as archive:
            with archive.reading() as connection:
                found = _query(connection.exec_driver_sql, "SELECT count(to_regclass('{}'))")
            return replace(found, identity=archive.postgresql_identity())
    except NotifyError as error:
        return ArchiveProgress(problem=str(error))


def _query(execute: Callable[[str], Any], exists: str) -> ArchiveProgress:
    """Reads the progress. ``exists`` is SQL that counts the tables with the name in its ``{}``."""
    if not execute(exists.format("meta")).fetchall()[0][0]:
        return _MISSING
    meta = dict(execute(_META).fetchall())
    changes = execute(_NEWEST).fetchall() if meta.get(LAST_CHANGE) else ()
    return ArchiveProgress(meta=meta, changes=[tuple(row) for row in changes])
