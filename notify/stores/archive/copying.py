"""Copies the archive to another database, for example from SQLite to PostgreSQL.

The copy reads one snapshot of the source and writes in one transaction of the target, so an
interrupted copy leaves no data behind and can be started again. Rows keep their numbers. The
numbers of deleted rows are not reused either, because operators refer to dead letters by number and
may have written one down.
"""

from collections.abc import Callable
from typing import Final, TypeAlias

from sqlalchemy import Connection, Table, delete, func, inspect, select, text

from notify.errors import InvalidInput, StoreUnavailable
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, disable_timeouts, insert_rows, translated
from notify.stores.archive.migrations import additions, check_version, version
from notify.stores.archive.old_tables import kept_tables
from notify.stores.archive.schema import META, METADATA

OnProgress: TypeAlias = Callable[[str, int], None]
"""Called with the name of a table and the number of rows that were just copied."""

_PAGE_SIZE: Final = 500


def copy_archive(source: Database, target: Database, on_progress: OnProgress) -> dict[str, int]:
    """Copies all tables, and returns the verified number of rows in each.

    Rows that others write meanwhile are not copied. Raises ``InvalidInput`` unless the target is
    empty.
    """
    check_target(target)
    target.create()
    with source.snapshot() as reading, target.writing() as writing:
        disable_timeouts(writing)
        # Refuse a source whose schema this release does not know fully: data would be left behind.
        check_version(reading)
        additions.check_all_known(reading)
        _check_empty(writing)
        # Make the target ready for the source's rows. ``create`` has written rows to ``meta``,
        # which the source's replace. It has not made the obsolete tables from release 0.1, which a
        # source may have kept.
        writing.execute(delete(META))
        for table in kept_tables(reading).values():
            table.create(writing, checkfirst=True)
        # Copy the rows and the counters of row numbers, and check the totals before the commit.
        copied = {
            table.name: _copy_table(reading, writing, table, on_progress)
            for table in _tables(reading)
        }
        for table in _tables(reading):
            _copy_sequence(reading, writing, table)
        counted = _count_rows(writing)
        if incomplete := [name for name, number in copied.items() if counted[name] != number]:
            names = ", ".join(incomplete)
            raise StoreUnavailable(f"not all of {names} arrived; nothing was changed")
    return copied


def count_rows(database: Database) -> dict[str, int]:
    """Counts the rows of each table, in the order in which the tables are copied."""
    with database.snapshot() as connection:
        check_version(connection)
        return _count_rows(connection)


def check_target(database: Database) -> None:
    """Raises ``InvalidInput`` unless the database has no tables, or only empty ones."""
    try:
        with database.snapshot() as connection:
            if version(connection) is not None:
                check_version(connection)
                _check_empty(connection)
    except StoreUnavailable as error:
        raise StoreUnavailable(f"the target: {error}") from error


def _tables(connection: Connection) -> list[Table]:
    """Returns those of Notify's tables that exist in this database.

    An archive that an earlier release has made may lack tables that were added later.
    """
    names = inspect(connection).get_table_names()
    own = (each for each in METADATA.sorted_tables if each.name in names)
    return [*own, *kept_tables(connection).values()]


def _count_rows(connection: Connection) -> dict[str, int]:
    return {
        table.name: int(connection.execute(select(func.count()).select_from(table)).scalar_one())
        for table in _tables(connection)
    }


def _check_empty(connection: Connection) -> None:
    """Raises ``InvalidInput`` if any table except ``meta`` has rows."""
    found = _count_rows(connection)
    full = [f"{rows} in {name}" for name, rows in found.items() if rows and name != META.name]
    if full:
        raise InvalidInput(f"the target is not empty, and was not changed: {', '.join(full)}")


def _copy_table(
    reading: Connection, writing: Connection, table: Table, on_progress: OnProgress
) -> int:
    copied = 0
    query = select(table).order_by(*table.primary_key.columns)
    with reading.execute(query, execution_options={"yield_per": _PAGE_SIZE}) as found:
        for page in found.mappings().partitions():
            # SQLite may hold texts that PostgreSQL rejects.
            rows = [{name: clean(value) for name, value in row.items()} for row in page]
            try:
                with translated():
                    insert_rows(writing, table, rows)
            except StoreUnavailable as error:
                position = f"{table.name}, rows {copied + 1} to {copied + len(rows)}"
                raise StoreUnavailable(f"{position}: {error}; nothing was copied") from error
            copied += len(rows)
            on_progress(table.name, len(rows))
    return copied


def _copy_sequence(reading: Connection, writing: Connection, table: Table) -> None:
    """Makes the target continue the row numbers of a table where the source stopped."""
    column = table.autoincrement_column
    if column is None or not table.dialect_options["sqlite"]["autoincrement"]:
        return
    names = {"table": table.name, "column": column.name}
    if reading.dialect.name == "sqlite":
        query = text("SELECT seq FROM sqlite_sequence WHERE name = :table")
    else:
        query = text("SELECT pg_sequence_last_value(pg_get_serial_sequence(:table, :column))")
    last = reading.scalar(query, names)
    if not last:
        return
    if writing.dialect.name == "sqlite":
        writing.execute(text("DELETE FROM sqlite_sequence WHERE name = :table"), names)
        change = text("INSERT INTO sqlite_sequence (name, seq) VALUES (:table, :last)")
    else:
        change = text("SELECT setval(pg_get_serial_sequence(:table, :column), :last)")
    writing.execute(change, {**names, "last": last})
