"""Column types and index options that the archive's migrations share.

They repeat some helpers of ``archive.schema`` on purpose: a released migration must always build
the same tables, so these definitions never change.
"""

from typing import Any, Final

import sqlalchemy as sa

# An auto-incrementing key. SQLite increments a column only if it is declared INTEGER.
SERIAL: Final = sa.BigInteger().with_variant(sa.Integer, "sqlite")


def sorted_text(length: int | None = None) -> sa.String:
    """Return a string type that sorts by bytes, whatever the database's locale is."""
    kind = sa.Text if length is None else sa.String
    return kind(length).with_variant(kind(length, collation="C"), "postgresql")


def where(*conditions: sa.ColumnElement[bool]) -> dict[str, Any]:
    """Return the options that limit an index to the rows that meet the conditions."""
    return dict.fromkeys(("sqlite_where", "postgresql_where"), sa.and_(*conditions))


def has(name: str) -> sa.ColumnElement[bool]:
    """Return the condition that a column is not null."""
    return sa.column(name).is_not(None)
