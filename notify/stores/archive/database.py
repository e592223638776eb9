"""Opens connections and transactions to the archive, Notify's database in SQLite or PostgreSQL.

Every SQL store builds on ``Database``. It hides the differences between the two databases, and sets
them up so that commits are durable and a dead server is noticed. It turns the drivers' errors into
``StoreUnavailable``, without the personal data that they may quote. The module also has helpers
that read and write many rows with one statement.
"""

import json
import logging
import os
import re
import sqlite3
import stat
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, TypeAlias

from sqlalchemy import (
    JSON,
    URL,
    BigInteger,
    ColumnElement,
    Engine,
    ExceptionContext,
    Executable,
    Integer,
    Select,
    Table,
    TableValuedAlias,
    Text,
    any_,
    cast,
    column,
    create_engine,
    event,
    func,
    literal,
    make_url,
    select,
    update,
)
from sqlalchemy import Connection as Connection
from sqlalchemy.dialects import postgresql
from sqlalchemy.exc import DBAPIError, OperationalError, SQLAlchemyError
from tenacity import retry, retry_if_exception, stop_after_delay, wait_random

from notify.core.lifecycle.settlement import SharingProviders, no_sharing
from notify.core.time import lifetimes
from notify.errors import QueryTimeout, StoreUnavailable
from notify.runtime.telemetry.logs import event as fields
from notify.runtime.telemetry.rotation import rotating
from notify.runtime.telemetry.tls_files import tls_files
from notify.stores.archive import migrations
from notify.stores.archive.migrations import additions
from notify.stores.archive.old_tables import kept_tables
from notify.stores.archive.schema import METADATA
from notify.stores.archive.sqlalchemy_internals import write_hints
from notify.stores.archive.sqlite_replacement import follow_replacement
from notify.stores.archive.subscriptions import Subscriptions

log = logging.getLogger(__name__)

RowValues: TypeAlias = Mapping[str, Any]

# Rows are sent as JSON arrays, each of which ends with the row that takes it past this size. That
# stays below PostgreSQL's limit of 1 GB for a value, since the largest message that RabbitMQ
# accepts is an eighth of that.
_MAX_JSON_BYTES: Final = 64_000_000
_MAX_PARAMETERS: Final = 2000
_MAX_LOG_BYTES: Final = 48 * 1024 * 1024
_BUSY_SECONDS: Final = 10.0
# A process keeps five connections open, and opens up to this many more under load. The API, the
# console and its background replays all use one pool.
_MAX_OVERFLOW: Final = 40
# The names of two execution options, which tell the listeners for "begin" what a connection is for:
# a write transaction, or one query that needs no transaction.
_WRITES: Final = "notify_writes"
_SINGLE: Final = "notify_single_statement"
_DRIVER: Final = "postgresql+psycopg"
# With these options, a server that vanishes silently is noticed within a minute, not after hours.
_CONNECTION_OPTIONS: Final = {
    "application_name": "notify",
    "connect_timeout": "10",
    "keepalives_idle": "20",
    "keepalives_interval": "10",
    "keepalives_count": "3",
    "tcp_user_timeout": "50000",
}
# The following settings last for one transaction. By default, the server keeps the locks of a host
# that died within a transaction for two hours. With these it notices within 25 s.
_NOTICE_A_DEAD_CLIENT: Final = """
set_config('tcp_keepalives_idle', '10', true), set_config('tcp_keepalives_interval', '5', true),
set_config('tcp_keepalives_count', '3', true)
"""
# JIT compilation would add 100 ms to queries that take a few.
_READ_SETTINGS: Final = f"SELECT set_config('jit', 'off', true), {_NOTICE_A_DEAD_CLIENT}"
# Writers wait for a lock as long as on SQLite, and always commit synchronously. A stuck writer
# blocks all others, so the server also ends its session if a response stays unacknowledged for 25
# s, or if its transaction is idle for two minutes. The latter catches a frozen process, and a dead
# host behind PgBouncer, whose connections still look alive.
_WRITE_SETTINGS: Final = f"""
SELECT set_config('lock_timeout', '{_BUSY_SECONDS:.0f}s', true), {_NOTICE_A_DEAD_CLIENT},
       set_config('tcp_user_timeout', '25s', true),
       set_config('idle_in_transaction_session_timeout', '2min', true),
       CASE current_setting('synchronous_commit')
           WHEN 'off' THEN set_config('synchronous_commit', 'local', true) END
"""
_NO_TIMEOUTS: Final = """
SELECT set_config('lock_timeout', '0', true), set_config('statement_timeout', '0', true),
       set_config('idle_in_transaction_session_timeout', '0', true)
"""

# The SQLSTATE classes whose messages are safe to show, because their first line names only tables,
# roles, files and limits. They are errors of connections, transactions, logins, names, resources,
# object states, operator intervention and the system.
_SAFE_SQLSTATES: Final = ("08", "25", "28", "3D", "40", "42", "53", "55", "57", "58")
_READ_ONLY_SQLSTATE: Final = "25006"
_MAX_MESSAGE: Final = 300
# A failed connection has no SQLSTATE, so only its text tells a refusal from an outage.
_REFUSED: Final = re.compile(
    r"authentication failed|no password supplied|pg_hba\.conf|does not exist|permission denied"
    r"|not permitted to log in|certificate|does not support SSL|invalid \w+ value"
)

_TIME_LIMIT: Final[ContextVar[float | None]] = ContextVar("time_limit", default=None)
# SQLite checks the time limit after this many steps of its virtual machine: every few milliseconds.
_STEPS_PER_CHECK: Final = 100_000


class Database:
    """The archive's database at an SQLAlchemy URL; each transaction either reads or writes.

    SQL stores such as ``RecordStore`` and ``DeadLetterStore`` are subclasses. It is thread-safe,
    and every method raises ``StoreUnavailable``.
    """

    def __init__(self, source: "str | Database") -> None:
        """Takes a URL, or another ``Database`` whose connections this one then shares."""
        with translated():
            self.url: URL = source.url if isinstance(source, Database) else make_url(source)
            self.dialect = self.url.get_backend_name()
            if isinstance(source, Database):
                self._engine: Engine = source._engine
            elif self.dialect == "postgresql":
                self._engine = _postgresql_engine(source)
            else:
                self._engine = _sqlite_engine(self.url)
            self._writer = self._engine.execution_options(**{_WRITES: True})
            self._single = self._engine.execution_options(**{_SINGLE: True})
        # Two parts of the configuration that the stores need when they save results.
        # ``subscriptions`` says which events each application wants as a webhook. ``sharing`` names
        # the providers that use the same vendor account, whose delivery receipts may arrive at one
        # URL.
        self.subscriptions: Subscriptions = (
            source.subscriptions if isinstance(source, Database) else Subscriptions()
        )
        self.sharing: SharingProviders = (
            source.sharing if isinstance(source, Database) else no_sharing
        )
        self._listeners: list[Callable[[StoreUnavailable], None]] = (
            source._listeners if isinstance(source, Database) else []
        )
        self._write_listeners: list[Callable[[], None]] = (
            source._write_listeners if isinstance(source, Database) else []
        )

    @property
    def write_pause(self) -> float:
        """The seconds that a job with a backlog should wait between its write transactions.

        SQLite does not queue writers. Waiting writers poll for the lock ten times a second, and
        would never get it without such a pause.
        """
        return 0.1 if self.dialect == "sqlite" else 0.0

    def on_failure(self, listener: Callable[[StoreUnavailable], None]) -> None:
        """Calls ``listener`` after each failed access by any store on these connections."""
        self._listeners.append(listener)

    def on_write(self, listener: Callable[[], None]) -> None:
        """Calls ``listener`` after each write transaction by any store on these connections."""
        self._write_listeners.append(listener)

    def create(self) -> None:
        """Creates or migrates the tables in one transaction.

        Many processes may call this at once.
        """
        with self.reading() as connection:
            is_newest = migrations.version(connection) == migrations.NEWEST
            if is_newest and additions.are_complete(connection):
                return
        with self.writing() as connection:
            # Migrating a million rows takes minutes, and other processes must wait that long.
            disable_timeouts(connection)
            migrations.migrate(connection, migrations.NEWEST)
            additions.add_missing(connection)

    def postgresql_identity(self) -> str:
        """Returns a text that identifies this database, whichever address or replica is used."""
        names = "current_database(), current_schema()"
        query = f"SELECT system_identifier, {names} FROM pg_control_system()"
        allowed = "SELECT has_function_privilege('pg_control_system()', 'EXECUTE')"
        with self.reading() as connection:
            if not connection.exec_driver_sql(allowed).scalar():
                query = f"SELECT oid, {names} FROM pg_database WHERE datname = current_database()"
            return str(tuple(connection.exec_driver_sql(query).one()))

    @contextmanager
    def reading(self) -> Iterator[Connection]:
        """Opens a read transaction. Within ``time_limit`` it may raise ``QueryTimeout``."""
        with self._access(), self._engine.connect() as connection, _limited(connection):
            yield connection

    def pages(
        self, query: Select[Any], key: ColumnElement[int], size: int
    ) -> Iterator[Sequence[Any]]:
        """Yields a query's rows in pages. No transaction is open while the caller has a page.

        ``key`` is a selected column of unique positive numbers, and gives the order.
        """
        after = 0
        while True:
            with self.reading() as connection:
                rows = connection.execute(query.where(key > after).order_by(key).limit(size)).all()
            if rows:
                yield rows
            if len(rows) < size:
                return
            after = getattr(rows[-1], key.name)

    def query(self, statement: Executable) -> Sequence[Any]:
        """Runs one quick query and returns its rows. On SQLite it opens no transaction.

        On PostgreSQL it does, because beginning a transaction tells us the server's process id.
        That is needed to distinguish a server that waits for a lock from one that has vanished.
        """
        with self._access(), self._single.connect() as connection:
            return connection.execute(statement).all()

    @contextmanager
    def snapshot(self) -> Iterator[Connection]:
        """Opens a read transaction that has no time limit and does not see later writes."""
        options = {} if self.dialect == "sqlite" else {"isolation_level": "REPEATABLE READ"}
        with self._access(), self._engine.execution_options(**options).connect() as connection:
            disable_timeouts(connection)
            yield connection

    @contextmanager
    def writing(self) -> Iterator[Connection]:
        """Opens a write transaction, which commits durably at the end or rolls back."""
        try:
            with self._access(), self._writer.begin() as connection:
                yield connection
        finally:  # A commit may have succeeded although its response was lost.
            for listener in self._write_listeners:
                listener()

    def vacuum(self) -> bool:
        """Removes deleted data from the database's files, and returns whether all of it is gone.

        SQLite overwrites deleted rows (``secure_delete``) but leaves copies of rows that it moved
        between pages, so we rewrite the file and empty its log. That fails while another process
        writes or reads from the log, and if the disk has no room. PostgreSQL only frees the space
        for reuse: old bytes may stay in its files and WAL, so the result is always False.
        """
        if self.dialect != "sqlite":
            # VACUUM cannot run inside a transaction.
            autocommit = self._engine.execution_options(isolation_level="AUTOCOMMIT")
            with translated(), autocommit.connect() as connection:
                disable_timeouts(connection)
                for name in (*METADATA.tables, *kept_tables(connection)):
                    connection.exec_driver_sql(f"VACUUM {name}")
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

    @contextmanager
    def _access(self) -> Iterator[None]:
        try:
            with translated():
                yield
        except StoreUnavailable as error:
            for listener in self._listeners:
                listener(error)
            raise


@contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """Limits each read transaction in this context to ``seconds``, whichever store opens it."""
    token = _TIME_LIMIT.set(seconds)
    try:
        yield
    finally:
        _TIME_LIMIT.reset(token)


@contextmanager
def _limited(connection: Connection) -> Iterator[None]:
    """Makes the database itself stop a query at the context's time limit, if there is one."""
    seconds = _TIME_LIMIT.get()
    if seconds is None:
        yield
        return
    driver, deadline = connection.connection.driver_connection, time.monotonic() + seconds
    try:
        if isinstance(driver, sqlite3.Connection):
            driver.set_progress_handler(lambda: time.monotonic() > deadline, _STEPS_PER_CHECK)
        else:
            connection.exec_driver_sql(f"SET LOCAL statement_timeout = {seconds * 1000:.0f}")
        yield
    except OperationalError as error:
        interrupted = getattr(error.orig, "sqlite_errorcode", None) == sqlite3.SQLITE_INTERRUPT
        if interrupted or getattr(error.orig, "sqlstate", None) == "57014":  # query_canceled
            raise QueryTimeout(f"the archive did not answer within {seconds:g} s") from error
        raise
    finally:
        if isinstance(driver, sqlite3.Connection) and not connection.invalidated:
            driver.set_progress_handler(None, 0)


def disable_timeouts(connection: Connection) -> None:
    """Lifts the time limits of PostgreSQL and of its client for the current transaction."""
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql(_NO_TIMEOUTS)
        driver: Any = connection.connection.driver_connection
        # The connection is a ``WatchedConnection``, Notify's subclass of psycopg's, which gives up
        # on a server that stays silent. ``is_patient`` makes it wait instead.
        driver.is_patient = True


def avoid_sorting(connection: Connection) -> None:
    """Makes PostgreSQL prefer an index that has a query's order, until the transaction ends."""
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql(
            "SELECT set_config('enable_sort', 'off', true),"
            " set_config('enable_incremental_sort', 'off', true)"
        )


def chunks(values: Collection[Any]) -> list[list[Any]]:
    """Splits the values into lists that stay within a statement's limit on parameters."""
    listed = list(values)
    return [listed[n : n + _MAX_PARAMETERS] for n in range(0, len(listed), _MAX_PARAMETERS)]


def among(
    connection: Connection, keys: ColumnElement[Any], values: Collection[str] | Collection[int]
) -> ColumnElement[bool]:
    """Like ``keys.in_(values)``, but with one parameter, which is much cheaper for thousands."""
    return among_json(connection.dialect.name, keys, literal(json.dumps([*values]), Text))


def among_json(
    dialect: str, keys: ColumnElement[Any], array: ColumnElement[str]
) -> ColumnElement[bool]:
    """Like ``among``, for a JSON array that can be a parameter of a reused statement."""
    if dialect == "sqlite":
        return keys.in_(select(func.json_each(array).table_valued("value")))
    element: ColumnElement[Any] = func.json_array_elements_text(cast(array, JSON))
    if isinstance(keys.type, Integer):
        element = cast(element, BigInteger)
    # With ``= ANY(array)``, PostgreSQL uses the index, however it estimates the table's size.
    return keys == any_(func.array(select(element).scalar_subquery()))


# Writing many rows.


def insert_rows(connection: Connection, table: Table, rows: Sequence[RowValues]) -> None:
    """Inserts rows that all have the same columns in the same order."""
    if connection.dialect.name == "sqlite":
        if rows:
            # Bypass SQLAlchemy, whose handling of the parameters takes as long as the insert.
            names = ", ".join(f'"{name}"' for name in rows[0])
            places = ", ".join("?" * len(rows[0]))
            statement = f'INSERT INTO "{table.name}" ({names}) VALUES ({places})'
            values = map(itemgetter(*rows[0]), rows)
            connection.exec_driver_sql(statement, [*(values if len(rows[0]) > 1 else zip(values))])
        return
    for statement in postgresql_inserts(table, rows):
        connection.execute(statement)


def postgresql_inserts(table: Table, rows: Sequence[RowValues]) -> Iterator[Any]:
    """Yields INSERT statements for the rows, to which the caller may add clauses.

    The rows travel as one JSON value, because binding five hundred rows of parameters would cost
    the client more than everything else.
    """
    for content in _json_arrays(rows):
        source = _json_table(table, rows[0], content)
        yield postgresql.insert(table).from_select([*rows[0]], select(*source.c))


def update_rows(connection: Connection, table: Table, rows: Sequence[RowValues]) -> None:
    """Like ``insert_rows``, for rows that exist. Their first column is the key that finds them."""
    if not rows:
        return
    key, *names = rows[0]
    if connection.dialect.name == "sqlite":
        assignments = ", ".join(f'"{name}" = ?' for name in names)
        statement = f'UPDATE "{table.name}" SET {assignments} WHERE "{key}" = ?'
        connection.exec_driver_sql(statement, [*map(itemgetter(*names, key), rows)])
        return
    for content in _json_arrays(rows):
        source = _json_table(table, rows[0], content)
        change = update(table).values({name: source.c[name] for name in names})
        connection.execute(change.where(table.c[key] == source.c[key]))


def _json_table(table: Table, names: Iterable[str], content: str) -> TableValuedAlias:
    fields = [column(name, table.c[name].type) for name in names]
    records = func.json_to_recordset(cast(literal(content, Text), JSON))
    return records.table_valued(*fields).render_derived(with_types=True)


def _json_arrays(rows: Sequence[RowValues]) -> Iterator[str]:
    """Encodes the rows as JSON arrays of a limited size."""
    encode = json.JSONEncoder(separators=(",", ":"), default=_hexadecimal).encode
    encoded: list[str] = []
    size = 0
    for row in rows:
        encoded.append(encode(row))
        size += len(encoded[-1])
        if size > _MAX_JSON_BYTES:
            yield f"[{','.join(encoded)}]"
            encoded, size = [], 0
    if encoded:
        yield f"[{','.join(encoded)}]"


def _hexadecimal(value: Any) -> str:
    """Encodes bytes in PostgreSQL's input format for ``bytea``."""
    assert isinstance(value, bytes | memoryview)
    return f"\\x{bytes(value).hex()}"


# Connecting.


def _postgresql_engine(configured: str) -> Engine:
    """Creates the engine. Connection options in the URL, such as those for TLS, override ours."""
    url = make_url(configured)
    if "+" not in url.drivername:
        url = url.set(drivername=_DRIVER)
    engine = create_engine(
        url.update_query_dict({**_CONNECTION_OPTIONS, **url.query}),
        hide_parameters=True,
        pool_pre_ping=True,
        pool_recycle=lifetimes.LIFETIME,
        max_overflow=_MAX_OVERFLOW,
        isolation_level="READ COMMITTED",
        # psycopg would prepare repeated statements in the server's session. Behind PgBouncer in
        # transaction mode, the next transaction may get another session.
        connect_args={"prepare_threshold": None},
    )
    event.listen(engine, "do_connect", lambda _, __, *given: _connect(configured, *given))
    event.listen(engine, "checkin", _forget_transaction)
    event.listen(engine, "begin", _begin_on_postgresql)
    event.listen(engine, "handle_error", _reconnect_if_read_only)
    return engine


def _connect(url: str, arguments: Sequence[Any], options: Mapping[str, Any]) -> Any:
    """Opens a connection to PostgreSQL. libpq reads the certificates' files anew for each."""
    # The import is late, so that a site with SQLite does not load psycopg.
    from notify.stores.archive.psycopg_internals import WatchedConnection, may_be_refusal

    files = tls_files(**{key: options.get(key) for key in ("sslrootcert", "sslcert", "sslkey")})

    # ``current`` is the URL with the present password, whose file may have changed since the start.
    def log_in(current: str) -> WatchedConnection:
        rotated = {} if current == url else {"password": make_url(current).password}
        return files.call(
            lambda paths: WatchedConnection.connect(*arguments, **{**options, **rotated, **paths}),
            may_be_refusal,
        )

    connection = rotating(url).call(log_in, may_be_refusal)
    # If the server falls silent, the connection opens another one, and asks there whether its
    # server process (``backend``) is still working.
    connection.another = lambda: _connect(url, arguments, options)
    return connection


def _forget_transaction(driver: Any, _: Any) -> None:
    """Resets the state of a ``WatchedConnection`` when it returns to the pool."""
    if driver is not None:
        driver.backend, driver.is_patient = None, False


def _reconnect_if_read_only(context: ExceptionContext) -> None:
    """Discards all pooled connections after an error that says that the database is read-only.

    Such connections pass the pool's ping, but stay read-only after the cause has gone: they keep
    their server, its settings, or the mode in which they opened the file.
    """
    error = context.original_exception
    read_only_file = getattr(error, "sqlite_errorname", "").startswith("SQLITE_READONLY")
    if read_only_file or getattr(error, "sqlstate", None) == _READ_ONLY_SQLSTATE:
        context.is_disconnect = True


def _begin_on_postgresql(connection: Connection) -> None:
    """Applies the settings for a read or a write transaction, and saves the server's process id.

    The settings for a write make its commit synchronous, even if the server's default is not.
    """
    writes = connection.get_execution_options().get(_WRITES)
    driver: Any = connection.connection.driver_connection
    settings = _WRITE_SETTINGS if writes else _READ_SETTINGS
    driver.backend = connection.exec_driver_sql(f"{settings}, pg_backend_pid()").one()[-1]


def _sqlite_engine(url: URL) -> Engine:
    if url.get_backend_name() != "sqlite":
        raise StoreUnavailable("the archive must be SQLite or PostgreSQL")
    path = Path(url.database) if url.database and url.database != ":memory:" else None
    # A database in memory has one connection per thread, and no pool to size.
    pool = {"max_overflow": _MAX_OVERFLOW} if path else {}
    engine = create_engine(url, hide_parameters=True, **pool)
    # Make SQLAlchemy write index hints for SQLite too.
    write_hints(engine)
    if path:
        path.parent.mkdir(parents=True, exist_ok=True)
        # Reconnect if the file is replaced, as by the restore of a backup.
        follow_replacement(engine, path)
        event.listen(engine, "do_connect", lambda *_: _keep_private(path))
    event.listen(engine, "connect", _configure_sqlite)
    event.listen(engine, "begin", _begin_on_sqlite)
    event.listen(engine, "handle_error", _reconnect_if_read_only)
    return engine


def _keep_private(path: Path) -> None:
    """Makes the file unreadable outside its group, whatever the umask: it holds personal data.

    SQLite gives its auxiliary files the mode of the main file.
    """
    # Create the file without opening it. Closing it would release the locks of this process's other
    # connections (https://www.sqlite.org/howtocorrupt.html, section 2.2).
    with suppress(OSError):
        os.mknod(path, stat.S_IFREG | 0o640)
    # If the file is inaccessible, SQLite reports that with a better message.
    with suppress(OSError):
        for each in (path, Path(f"{path}-wal"), Path(f"{path}-shm")):
            if each.exists() and each.stat().st_mode & 0o007:
                each.chmod(each.stat().st_mode & 0o770)
                log.warning("everybody could read it, and no longer can", extra=fields(file=each))


def _configure_sqlite(connection: sqlite3.Connection, _: Any) -> None:
    """Sets the pragmas of a new SQLite connection.

    WAL lets readers and a writer work at once; FULL makes a commit survive a power cut.
    """
    connection.isolation_level = None
    for pragma in (f"busy_timeout={_BUSY_SECONDS * 1000:.0f}", "synchronous=FULL"):
        connection.execute(f"PRAGMA {pragma}")
    connection.execute("PRAGMA foreign_keys=ON")
    # A batch touches thousands of pages. With a large cache each page is written only once, and a
    # long write-ahead log (32 MB) needs fewer checkpoints.
    connection.execute("PRAGMA cache_size=-65536")
    connection.execute("PRAGMA wal_autocheckpoint=8000")
    # The log grows while a reader is open, and would otherwise keep that size.
    connection.execute(f"PRAGMA journal_size_limit={_MAX_LOG_BYTES}")
    # Overwrite deleted rows, because they hold personal data.
    connection.execute("PRAGMA secure_delete=ON")
    _use_wal(connection)


def _is_busy(error: BaseException) -> bool:
    return getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_BUSY


@retry(
    retry=retry_if_exception(_is_busy),
    stop=stop_after_delay(_BUSY_SECONDS),
    wait=wait_random(0.01, 0.05),
    reraise=True,
)
def _use_wal(connection: sqlite3.Connection) -> None:
    """Switches the file to write-ahead logging.

    SQLite ignores ``busy_timeout`` here if another process is switching a new file too.
    """
    if connection.execute("PRAGMA journal_mode").fetchone() != ("wal",):
        connection.execute("PRAGMA journal_mode=WAL")


def _begin_on_sqlite(connection: Connection) -> None:
    """Begins a transaction, and takes the write lock at once if it is a write transaction.

    Otherwise a transaction that reads first would fail at its first write, without waiting, if
    another one had written in between.
    """
    options = connection.get_execution_options()
    if not options.get(_SINGLE):
        connection.exec_driver_sql("BEGIN IMMEDIATE" if options.get(_WRITES) else "BEGIN")


# Translating errors.


@contextmanager
def translated() -> Iterator[None]:
    """Turns every failure of the database into ``StoreUnavailable``."""
    try:
        yield
    except SQLAlchemyError as error:
        raise _unusable(_describe(error), error) from error
    except sqlite3.Error as error:  # while a connection is set up
        raise _unusable(str(error), error) from error
    except ImportError as error:
        problem = f"the archive needs a Python package: {error.name}"
        raise StoreUnavailable(problem).lasting_if(True) from error
    except OSError as error:
        raise _unusable(error.strerror or "", error) from error


def _unusable(problem: str, error: Exception) -> StoreUnavailable:
    """Builds the ``StoreUnavailable`` for an error, marked as temporary or lasting.

    Only a server that is away or read-only, and a locked file, are worth waiting for.
    """
    original = error.orig if isinstance(error, DBAPIError) else error
    if isinstance(original, sqlite3.Error):
        passing = "locked" in problem
    elif getattr(original, "sqlstate", None) == _READ_ONLY_SQLSTATE:
        passing = True
    else:
        passing = isinstance(error, OperationalError) and not _REFUSED.search(problem)
    return StoreUnavailable(f"the archive cannot be used: {problem}").lasting_if(not passing)


def _describe(error: SQLAlchemyError) -> str:
    """Describes an error without the values that it may quote, which are personal data."""
    original: Any = error.orig if isinstance(error, DBAPIError) else None
    if original is None:
        return type(error).__name__
    name = type(original).__name__
    if isinstance(original, sqlite3.Error):
        # SQLite never quotes values.
        return str(original).partition("\n")[0] or name
    state = getattr(original, "sqlstate", None)
    if state is not None:
        line = (
            getattr(original.diag, "message_primary", None)
            if state[:2] in _SAFE_SQLSTATES
            else None
        )
        return f"{line or name} (SQLSTATE {state})"
    # Without a state the message is from PostgreSQL's client library, which has no connection.
    message = " ".join(str(original).split())[:_MAX_MESSAGE]
    safe = isinstance(error, OperationalError) or message.startswith("invalid connection option")
    return message if safe and message else name
