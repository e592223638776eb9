"""Copies an archive in SQLite."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Final

from notify.errors import StoreUnavailable

SQLITE_COPY: Final = "archive.sqlite3"


def copy_sqlite(file: Path, folder: Path) -> None:
    """Copies an SQLite archive as of one instant, while others write, and checks the copy.

    The copy has no kept content, which must not outlive its expiry or an erasure.
    Raises ``StoreUnavailable``.
    """
    try:
        with (
            closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as source,
            closing(sqlite3.connect(folder / SQLITE_COPY)) as copy,
        ):
            source.backup(copy)
            # Without a write-ahead log, the copy is a single file.
            copy.execute("PRAGMA journal_mode=DELETE")
            copy.execute("SELECT 1 FROM dead_letters LIMIT 0")
            _remove_content(copy)
            (result,) = copy.execute("PRAGMA quick_check(1)").fetchone()
    except sqlite3.Error as error:
        raise StoreUnavailable(f"{file}: cannot be copied: {error}") from None
    if result != "ok":
        raise StoreUnavailable(f"{file}: is damaged: {result}")


def _remove_content(copy: sqlite3.Connection) -> None:
    if not copy.execute("SELECT 1 FROM sqlite_master WHERE name = 'kept_content'").fetchone():
        return
    if copy.execute("SELECT 1 FROM kept_content LIMIT 1").fetchone():
        with copy:
            copy.execute("DELETE FROM kept_content")
        copy.execute("VACUUM")  # so that no free page has it
