"""Lets a process that has seen nothing of Redis yet notice that Redis is behind the archive."""

import json
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from notify.config.platform import sqlite_file
from notify.core.archive_meta import COUNTER
from notify.directory.restore.archive_identity import is_another_archive
from notify.directory.restore.sync import PAGE, ChangeSync
from notify.errors import Unavailable
from notify.ledger import Ledger
from notify.stores.archivers import ArchiverNotes, identity_of
from notify.stores.sharing import archive_address

TIMEOUT: Final = 5.0
"""Sending does not depend on the archive, so that delays a start by no more than this."""
CHILD_TIMEOUT: Final = 30.0
_LIBRARIES: Final = ("notify.archive.database", "sqlalchemy.dialects.postgresql", "psycopg")
_CHILD: Final = f"from {__name__} import print_meta; print_meta()"
_META: Final = "SELECT name, value FROM meta"
_LATER: Final = (
    "SELECT subject, entry FROM consent_changes WHERE seq > {:d} ORDER BY seq LIMIT {:d}"
)


def compare_with_archive(ledger: Ledger, meta: Mapping[str, int], noted: int | None = None) -> bool:
    """Begins a hold if Redis is behind the archive, or has ``noted`` another one's identity.

    Returns whether there is a hold. Raises ``LedgerUnavailable``.
    """
    watch = ledger.restore
    watch.note_durable(meta.get(COUNTER, 0))
    if is_another_archive(noted, meta) or (
        ledger.partitions.cluster and ledger.counters.behind(meta)
    ):
        watch.hold()
    watch.check()
    return watch.is_held


def is_wrong_archive(archivers: ArchiverNotes, meta: Mapping[str, int], url: str) -> bool:
    """Whether the site uses another archive, so that this one proves nothing about Redis.

    Raises ``LedgerUnavailable``.
    """
    roll, address = archivers.read(), archive_address(url)
    # Only a file's address tells the archive from its copies.
    others = roll.rivals if sqlite_file(url) else roll.owners
    return roll.needs_recover(meta, address) or bool(others(identity_of(meta), address))


def notice_loss(
    redis: ChangeSync, ledger: Ledger, archive_url: str, archivers: ArchiverNotes
) -> None:
    """Begins the wait for a restore if the archive has changes or results that Redis lacks.

    Sending does not depend on the archive, so one that does not answer is passed over. Raises
    ``LedgerUnavailable``.
    """
    if not sqlite_file(archive_url):
        _load_libraries()
    before = redis.read(limit=1)
    later: list[tuple[str, str]] = []
    meta: dict[str, int] = {}

    def read() -> None:
        with suppress(OSError, Unavailable):
            meta.update(_query(archive_url, _META))
            later.extend(_query(archive_url, _LATER.format(before.position, PAGE + 1)))

    reader = threading.Thread(target=read, name="loss check", daemon=True)
    reader.start()
    reader.join(TIMEOUT)
    archived, rows = {*later}, {**meta}
    if rows and is_wrong_archive(archivers, rows, archive_url):
        archived, rows = set(), {}
    compare_with_archive(ledger, rows, redis.read(limit=1).archive)
    if archived:
        page = redis.read()
        # With another version, an archiver has made a step, and has looked for a loss itself.
        if page.version == before.version and archived - {
            (e.subject, e.entry) for e in page.changes
        }:
            redis.mark_lost()


def read_meta_lightly(url: str, loaded: threading.Event) -> dict[str, int]:
    """Returns the rows of the archive's ``meta``, or none if it cannot be read.

    A child process reads PostgreSQL, so that the caller does not keep its libraries in memory.
    ``TIMEOUT`` counts from when ``loaded`` is set.
    """
    with suppress(OSError, ValueError, subprocess.SubprocessError):
        if not (file := sqlite_file(url)):
            return _read_in_child(url, loaded)
        loaded.set()
        return dict(query_sqlite(file, _META)) if file.is_file() else {}
    loaded.set()
    return {}


def _read_in_child(url: str, loaded: threading.Event) -> dict[str, int]:
    command, pipe = (sys.executable, "-P", "-c", _CHILD), subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as child:
        try:
            assert child.stdout is not None
            child.stdout.readline()
            loaded.set()
            return dict(json.loads(child.communicate(url.encode(), CHILD_TIMEOUT)[0]))
        finally:
            child.kill()


def print_meta() -> None:
    """The child's program. It reads the URL from standard input, because of the password."""
    _load_libraries()
    sys.stdout.write("loaded\n")
    sys.stdout.flush()
    json.dump(_query(sys.stdin.buffer.read().decode(), _META), sys.stdout)


def _load_libraries() -> None:
    """Imports the libraries for PostgreSQL, which on a busy host takes longer than ``TIMEOUT``.

    A missing library is reported by the query.
    """
    with suppress(ImportError):
        for name in _LIBRARIES:
            import_module(name)


def _query(url: str, query: str) -> Sequence[tuple[str, Any]]:
    """Only PostgreSQL needs ``notify.archive``, whose libraries take much memory."""
    if not (file := sqlite_file(url)):
        from notify.archive.database import Database

        with closing(Database(url)) as database, database.reading() as connection:
            return [(row[0], row[1]) for row in connection.exec_driver_sql(query)]
    return query_sqlite(file, query)


def query_sqlite(file: Path, query: str) -> Sequence[Any]:
    """Reads an archive without its libraries. Returns no rows if SQLite cannot read it."""
    import sqlite3

    # Without "immutable", reading a closed database would have to create its WAL files.
    mode = "mode=ro" if Path(f"{file}-wal").exists() else "mode=ro&immutable=1"
    uri = f"{file.absolute().as_uri()}?{mode}"
    with suppress(sqlite3.Error), closing(sqlite3.connect(uri, uri=True, timeout=1)) as archive:
        return archive.execute(query).fetchall()
    return ()
