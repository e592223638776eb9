"""On ``PYTHONPATH``, this appends a byte to the file ``BENCH_SQL`` for each statement of SQLite."""

import os
import sqlite3
from typing import Any

_FILE = os.open(os.environ["BENCH_SQL"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
_connect = sqlite3.connect


def _counting(*arguments: Any, **options: Any) -> Any:
    connection = _connect(*arguments, **options)
    connection.set_trace_callback(lambda _: os.write(_FILE, b"."))
    return connection


sqlite3.connect = sqlite3.dbapi2.connect = _counting
