"""Several processes open an SQLite archive that does not exist yet."""

import sqlite3
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

from tests.stores.archive.writers import create


def test_creating_waits_for_another_process_that_has_locked_the_new_file(tmp_path):
    path = tmp_path / "archive.sqlite3"
    with (
        closing(sqlite3.connect(path, isolation_level=None)) as other,
        ThreadPoolExecutor() as pool,
    ):
        other.execute("BEGIN IMMEDIATE")
        creating = pool.submit(create, f"sqlite:///{path}")
        wait([creating], timeout=1)
        other.execute("ROLLBACK")
        creating.result()
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA journal_mode").fetchone() == ("wal",)
