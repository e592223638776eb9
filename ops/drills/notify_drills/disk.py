"""A full disk for the archive that needs no privileges.

    python -m notify_drills.disk PAGES archiver

runs the archiver with a limit on the size of its SQLite database (``PRAGMA max_page_count``):
growing beyond it fails with SQLITE_FULL, as on a full disk. ``SmallDisk`` keeps a table in the
same database that takes up all the room below the limit, or gives it back.
"""

import runpy
import sqlite3.dbapi2
import sys
from contextlib import closing
from pathlib import Path
from typing import Any, Final

# Generous: a dead letter with its attempts and its entries in the indexes.
_PAGES_PER_LETTER: Final = 4
_RECORDS_PER_PAGE: Final = 3
_LEAST_PAGES: Final = 64
# A row of so many bytes has a page of its own.
_ROW: Final = 3900
_BUSY_TIMEOUT: Final = 10.0


class SmallDisk:
    """The room for the archive at ``path``, which exists already."""

    def __init__(self, path: Path, letters: int, records: int = 0) -> None:
        self._path = path
        with closing(self._connect()) as connection:
            connection.execute("CREATE TABLE IF NOT EXISTS ballast (filler BLOB)")
            rows = _LEAST_PAGES + letters * _PAGES_PER_LETTER + records // _RECORDS_PER_PAGE
            connection.execute("BEGIN IMMEDIATE")
            connection.executemany(
                "INSERT INTO ballast VALUES (zeroblob(?))", ((_ROW,) for _ in range(rows))
            )
            connection.execute("COMMIT")
            self.pages = int(connection.execute("PRAGMA page_count").fetchone()[0])
        self.clear()

    def fill(self) -> None:
        """Takes every free page."""
        with closing(self._connect()) as connection:
            connection.execute("BEGIN IMMEDIATE")
            while connection.execute("PRAGMA freelist_count").fetchone()[0]:
                connection.execute("INSERT INTO ballast VALUES (zeroblob(?))", (_ROW,))
            connection.execute("COMMIT")

    def clear(self) -> None:
        """Frees all pages that the archive does not use."""
        with closing(self._connect()) as connection:
            connection.execute("DELETE FROM ballast")

    def _connect(self) -> sqlite3.Connection:
        return sqlite3.connect(self._path, timeout=_BUSY_TIMEOUT, isolation_level=None)


def limit_pages(pages: int) -> None:
    """Limits the database of every SQLite connection that this process opens from now on."""
    connect = sqlite3.dbapi2.connect

    def connect_with_limit(*arguments: Any, **options: Any) -> sqlite3.Connection:
        connection: sqlite3.Connection = connect(*arguments, **options)
        connection.execute(f"PRAGMA max_page_count={pages}")
        return connection

    setattr(sqlite3.dbapi2, "connect", connect_with_limit)  # noqa: B010 - its type is an overload


if __name__ == "__main__":
    limit_pages(int(sys.argv.pop(1)))
    runpy.run_module("notify", run_name="__main__", alter_sys=True)
