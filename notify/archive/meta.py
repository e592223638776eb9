"""Reads and writes the rows that ``core.archive_meta`` names."""

import secrets
from collections.abc import Mapping

from sqlalchemy import Connection, insert, select
from sqlalchemy.dialects import postgresql, sqlite

from notify.archive.database import Database
from notify.archive.schema import META
from notify.core.archive_meta import CHECKPOINT, EARLIER_ARCHIVE, IDENTITY, LAST_CONSENT


def meta_rows(connection: Connection) -> dict[str, int]:
    return {row.name: row.value for row in connection.execute(select(META))}


def read_meta(archive: Database) -> dict[str, int]:
    with archive.reading() as connection:
        return meta_rows(connection)


def raise_meta(archive: Database, values: Mapping[str, int]) -> None:
    """Stores these values in one transaction. A row that is higher stays as it is."""
    dialect = postgresql if archive.dialect == "postgresql" else sqlite
    with archive.writing() as connection:
        for name, value in sorted(values.items()):
            new = dialect.insert(META).values(name=name, value=value)
            connection.execute(
                new.on_conflict_do_update(
                    index_elements=["name"], set_={"value": value}, where=META.c.value < value
                )
            )


def identify(connection: Connection) -> dict[str, int]:
    """Returns the rows, and adds an identity if there is none. It needs the lock on consent."""
    rows = meta_rows(connection)
    if IDENTITY not in rows:
        # Only an earlier release writes either of these before there is an identity.
        is_earlier = rows[LAST_CONSENT] or rows.get(CHECKPOINT)
        rows[IDENTITY] = EARLIER_ARCHIVE if is_earlier else 2 + secrets.randbits(52)
        connection.execute(insert(META).values(name=IDENTITY, value=rows[IDENTITY]))
    return rows
