"""The archive's database: its connections, its transactions, and its failures in our words."""

import json
import logging
import os
import sqlite3
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, TypeAlias

from sqlalchemy import (
    JSON,
    URL,
    Connection,
    Engine,
    Table,
    Text,
    cast,
    column,
    create_engine,
    event,
    func,
    insert,
    literal,
    make_url,
    select,
)
from sqlalchemy.dialects import postgresql
from sqlalchemy.exc import DBAPIError, OperationalError, SQLAlchemyError

from notify.archive import migrations
from notify.archive.schema import METADATA
from notify.errors import StoreUnavailable
from notify.telemetry.logs import event as fields

log = logging.getLogger(__name__)

RowValues: TypeAlias = Mapping[str, Any]

# A value of PostgreSQL is at most 1 GB; the largest message that RabbitMQ takes is an eighth.
_AT_ONCE: Final = 64_000_000
_BUSY_SECONDS: Final = 10.0
_WRITES: Final = "notify_writes"
_DRIVER: Final = "postgresql+psycopg"
# A server that is gone without a word is noticed within a minute, not after hours.
_LIVELY: Final = {
    "application_name": "notify",
    "connect_timeout": "10",
    "keepalives_idle": "20",
    "keepalives_interval": "10",
    "keepalives_count": "3",
    "tcp_user_timeout": "50000",
}
# Each for one transaction. Compiling a query that takes milliseconds takes a hundred of them.
_QUICKLY: Final = "SET LOCAL jit = off"
# A lock is waited for as long as one of SQLite.
_SAFELY: Final = f"""
SELECT set_config('lock_timeout', '{_BUSY_SECONDS:.0f}s', true),
       CASE current_setting('synchronous_commit')
           WHEN 'off' THEN set_config('synchronous_commit', 'local', true) END
"""
_PATIENTLY: Final = """
SELECT set_config('lock_timeout', '0', true), set_config('statement_timeout', '0', true),
       set_config('idle_in_transaction_session_timeout', '0', true)
"""

# Classes of PostgreSQL's errors whose first line names tables, roles, files and limits only:
# connections, transactions, logins, names, resources, states, operators, the system.
_HARMLESS: Final = ("08", "25", "28", "3D", "40", "42", "53", "55", "57", "58")
_LONGEST: Final = 300


class Database:
    """The archive's database at an SQLAlchemy URL, whose transactions either read or write.

    Whoever keeps something in it is one: ``Store``, ``People`` and the batches. Safe in threads;
    every method raises ``StoreUnavailable``.
    """

    def __init__(self, url: str) -> None:
        with translated():
            self.url = make_url(url)
            self.dialect = self.url.get_backend_name()
            on = _on_postgresql if self.dialect == "postgresql" else _on_sqlite
            self._engine = on(self.url)
            self._writer = self._engine.execution_options(**{_WRITES: True})

    def create(self) -> None:
        """Makes the tables what they must be; any number of processes may do so at once.

        An archive of an earlier version is migrated, all or nothing.
        """
        with self.reading() as connection:
            if migrations.version(connection) == migrations.NEWEST:
                return
        with self.writing() as connection:
            # A migration of a million letters takes minutes, and so does waiting for who does it.
            disable_timeouts(connection)
            migrations.upgrade(connection)

    @contextmanager
    def reading(self) -> Iterator[Connection]:
        with translated(), self._engine.connect() as connection:
            yield connection

    @contextmanager
    def snapshot(self) -> Iterator[Connection]:
        """Reads what is there now, however long that takes and whatever others write."""
        options = {} if self.dialect == "sqlite" else {"isolation_level": "REPEATABLE READ"}
        with translated(), self._engine.execution_options(**options).connect() as connection:
            disable_timeouts(connection)
            yield connection

    @contextmanager
    def writing(self) -> Iterator[Connection]:
        """Commits at the end, durably, or leaves everything as it was."""
        with translated(), self._writer.begin() as connection:
            yield connection

    def vacuum(self) -> bool:
        """Whether nothing that was deleted is left in the files that are the database's own.

        SQLite overwrites what is deleted (``secure_delete``) but leaves copies of rows that it
        moved from page to page, so that the file is written anew, and its log is emptied. False
        while somebody else writes, or reads from that log, or where there is no room for it.
        PostgreSQL gives the space of old rows back for new ones, which is all that it does: False,
        because old bytes may stay in files and in the WAL.
        """
        if self.dialect != "sqlite":
            # Each statement is a transaction of its own, as VACUUM wants it.
            apart = self._engine.execution_options(isolation_level="AUTOCOMMIT")
            with translated(), apart.connect() as connection:
                for table in METADATA.sorted_tables:
                    connection.exec_driver_sql(f"VACUUM {table.name}")
            return False
        with translated(), self._engine.connect() as connection:
            driver = connection.connection.driver_connection
            assert isinstance(driver, sqlite3.Connection)
            try:
                driver.execute("VACUUM")
                busy, *_ = driver.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
            except sqlite3.OperationalError:
                return False
            return not busy

    def close(self) -> None:
        with translated():
            self._engine.dispose()


def disable_timeouts(connection: Connection) -> None:
    """For this transaction, which is long: whatever PostgreSQL allows others."""
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql(_PATIENTLY)


# Inserting many rows.


def insert_rows(connection: Connection, table: Table, rows: Sequence[RowValues]) -> None:
    """All of them with the same names, in the same order."""
    if connection.dialect.name == "sqlite":
        if rows:
            connection.execute(insert(table), [*rows])
        return
    for statement in postgresql_inserts(table, rows):
        connection.execute(statement)


def postgresql_inserts(table: Table, rows: Sequence[RowValues]) -> Iterator[Any]:
    """For PostgreSQL: statements that insert them, each of which can be added to."""
    for content in _arrays(rows):
        fields = [column(name, table.c[name].type) for name in rows[0]]
        given = func.json_to_recordset(cast(literal(content, Text), JSON))
        source = given.table_valued(*fields).render_derived(with_types=True)
        yield postgresql.insert(table).from_select([*rows[0]], select(*source.c))


def _arrays(rows: Sequence[RowValues]) -> Iterator[str]:
    """Of JSON, none of them too long."""
    some: list[str] = []
    size = 0
    for row in rows:
        some.append(json.dumps(row, default=_hexadecimal))
        size += len(some[-1])
        if size > _AT_ONCE:
            yield f"[{','.join(some)}]"
            some, size = [], 0
    if some:
        yield f"[{','.join(some)}]"


def _hexadecimal(value: Any) -> str:
    """The form that a column of bytes is read from."""
    assert isinstance(value, bytes | memoryview)
    return f"\\x{bytes(value).hex()}"


# Connecting.


def _on_postgresql(url: URL) -> Engine:
    """What the URL says of the connection, TLS for example, has precedence."""
    if "+" not in url.drivername:
        url = url.set(drivername=_DRIVER)
    engine = create_engine(
        url.update_query_dict({**_LIVELY, **url.query}),
        hide_parameters=True,
        pool_pre_ping=True,
        isolation_level="READ COMMITTED",
    )
    event.listen(engine, "begin", _begin_on_postgresql)
    return engine


def _begin_on_postgresql(connection: Connection) -> None:
    """Whatever the server's settings are, a commit of ours survives a power cut."""
    writes = connection.get_execution_options().get(_WRITES)
    connection.exec_driver_sql(_SAFELY if writes else _QUICKLY)


def _on_sqlite(url: URL) -> Engine:
    if url.get_backend_name() != "sqlite":
        raise StoreUnavailable("the archive must be SQLite or PostgreSQL")
    engine = create_engine(url, hide_parameters=True, pool_pre_ping=True)
    if url.database and url.database != ":memory:":
        path = Path(url.database)
        path.parent.mkdir(parents=True, exist_ok=True)
        event.listen(engine, "do_connect", lambda *_: _keep_private(path))
    event.listen(engine, "connect", _configure)
    event.listen(engine, "begin", _begin)
    return engine


def _keep_private(path: Path) -> None:
    """It holds recipients and content: whatever the umask is, nobody beyond its group reads it.

    SQLite gives the files beside it the mode that it has.
    """
    # Made without being opened: to close it would end the locks that other connections of this
    # process have on it (https://www.sqlite.org/howtocorrupt.html, section 2.2).
    with suppress(OSError):
        os.mknod(path, stat.S_IFREG | 0o640)
    # Where this is not possible, SQLite says why.
    with suppress(OSError):
        for each in (path, Path(f"{path}-wal"), Path(f"{path}-shm")):
            if each.exists() and each.stat().st_mode & 0o007:
                each.chmod(each.stat().st_mode & 0o770)
                log.warning("everybody could read it, and no longer can", extra=fields(file=each))


def _configure(connection: sqlite3.Connection, _: Any) -> None:
    """WAL lets readers and a writer work at once; FULL makes a commit survive a power cut."""
    connection.isolation_level = None
    for pragma in (f"busy_timeout={_BUSY_SECONDS * 1000:.0f}", "synchronous=FULL"):
        connection.execute(f"PRAGMA {pragma}")
    connection.execute("PRAGMA foreign_keys=ON")
    # A batch of letters touches thousands of pages, which are written once if all fit, and go from
    # the log into the file less often the longer the log may be (32 MB).
    connection.execute("PRAGMA cache_size=-65536")
    connection.execute("PRAGMA wal_autocheckpoint=8000")
    # What is deleted is overwritten: it is personal data.
    connection.execute("PRAGMA secure_delete=ON")
    if connection.execute("PRAGMA journal_mode").fetchone() != ("wal",):
        connection.execute("PRAGMA journal_mode=WAL")


def _begin(connection: Connection) -> None:
    """A transaction that will write says so at once: one that reads first and then writes
    fails without waiting when another one wrote in between."""
    writes = connection.get_execution_options().get(_WRITES)
    connection.exec_driver_sql("BEGIN IMMEDIATE" if writes else "BEGIN")


# Translating errors.


@contextmanager
def translated() -> Iterator[None]:
    """Every failure of the database as ``StoreUnavailable``."""
    try:
        yield
    except SQLAlchemyError as error:
        raise StoreUnavailable(f"the archive cannot be used: {_describe(error)}") from error
    except sqlite3.Error as error:  # while a connection is set up
        raise StoreUnavailable(f"the archive cannot be used: {error}") from error
    except ImportError as error:
        raise StoreUnavailable(f"the archive needs a Python package: {error.name}") from error
    except OSError as error:
        raise StoreUnavailable(f"the archive cannot be used: {error.strerror}") from error


def _describe(error: SQLAlchemyError) -> str:
    """Describe an error without the values that it may quote, which are personal data."""
    original: Any = error.orig if isinstance(error, DBAPIError) else None
    if original is None:
        return type(error).__name__
    name = type(original).__name__
    if isinstance(original, sqlite3.Error):
        # SQLite never quotes values.
        return str(original).partition("\n")[0] or name
    state = getattr(original, "sqlstate", None)
    if state is not None:
        line = getattr(original.diag, "message_primary", None) if state[:2] in _HARMLESS else None
        return f"{line or name} (SQLSTATE {state})"
    # Without a state the message is from PostgreSQL's client library, which has no connection.
    message = " ".join(str(original).split())[:_LONGEST]
    safe = isinstance(error, OperationalError) or message.startswith("invalid connection option")
    return message if safe and message else name
