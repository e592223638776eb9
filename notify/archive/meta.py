"""Reads and writes the rows that ``core.archive_meta`` names."""

import secrets
from collections.abc import Mapping
from typing import Final

from sqlalchemy import Connection, delete, insert, select, text

from notify.archive.database import Database
from notify.archive.schema import META
from notify.core.archive_meta import CHECKPOINT, EARLIER_ARCHIVE, IDENTITY, LAST_CHANGE

_ROWS: Final = select(META)
# SQLAlchemy would compile its own form of an upsert anew for each call.
_RAISE: Final = text(
    "INSERT INTO meta (name, value) VALUES (:name, :value)"
    " ON CONFLICT (name) DO UPDATE SET value = excluded.value WHERE meta.value < excluded.value"
)


def meta_rows(connection: Connection) -> dict[str, int]:
    return {row.name: row.value for row in connection.execute(_ROWS)}


def read_meta(archive: Database) -> dict[str, int]:
    return {row.name: row.value for row in archive.query(_ROWS)}


def raise_meta(archive: Database, values: Mapping[str, int]) -> None:
    """Stores these values in one transaction. A row that is higher stays as it is."""
    with archive.writing() as connection:
        for name, value in sorted(values.items()):
            connection.execute(_RAISE, {"name": name, "value": value})


def delete_meta(archive: Database, name: str) -> None:
    with archive.writing() as connection:
        connection.execute(delete(META).where(META.c.name == name))


def identify(connection: Connection) -> dict[str, int]:
    """Returns the rows of ``meta``, and adds an identity if there is none.

    It needs the lock on the history of changes.
    """
    rows = meta_rows(connection)
    if IDENTITY not in rows:
        # Only an earlier release writes either of these before there is an identity.
        is_earlier = rows[LAST_CHANGE] or rows.get(CHECKPOINT)
        rows[IDENTITY] = EARLIER_ARCHIVE if is_earlier else 2 + secrets.randbits(52)
        connection.execute(insert(META).values(name=IDENTITY, value=rows[IDENTITY]))
    return rows
