"""Additions to schema 13, which leave its version as it is.

Release f1eb9325 refuses every other version, and keeps running during an upgrade. It does not
notice these additions, so a rollback leaves them in place. Like a migration, a released addition
never changes.
"""

from typing import Final

from sqlalchemy import Connection, inspect

# Each has its table, the name of the index that shows that it was made, and its statement.
_ADDITIONS: Final = (
    ("inbox_items", "inbox_items_id", "CREATE INDEX inbox_items_id ON inbox_items (id)"),
)


def missing(connection: Connection) -> list[str]:
    """Return the statements of the additions that this database lacks, in order."""
    found = inspect(connection)
    return [sql for table, index, sql in _ADDITIONS if not found.has_index(table, index)]


def add_missing(connection: Connection) -> None:
    """Make the additions. The caller must hold the lock of ``migrate``."""
    for statement in missing(connection):
        connection.exec_driver_sql(statement)
