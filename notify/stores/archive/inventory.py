"""Inspects the archive's database before a backup is made.

A PostgreSQL backup must know which tables are Notify's, since the schema may have others, and
whether an administrator has attached objects that a restore would depend on. A backup also checks
whether the archive has any notifications, to notice one that was emptied or replaced.
"""

from collections.abc import Sequence
from typing import Final

from sqlalchemy import Connection, inspect, literal, select, text

from notify.stores.archive import migrations
from notify.stores.archive.old_tables import kept_tables
from notify.stores.archive.schema import ACTIVITY, BATCHES, DEAD_LETTERS, METADATA, NOTIFICATIONS

# The tables that show that an archive has been used. Those of people and suppressions do not,
# because the archiver copies them from Redis into an empty archive.
_HISTORY: Final = (NOTIFICATIONS, DEAD_LETTERS, BATCHES, ACTIVITY)
# Names the triggers and policies on the given tables, and their indexes that depend on an operator
# class or a function that is not built in.
_ATTACHED: Final = text("""
WITH ours AS (SELECT CAST(unnest(CAST(:tables AS text[])) AS regclass) AS oid)
SELECT 'trigger ' || tgname FROM pg_trigger JOIN ours ON tgrelid = ours.oid WHERE NOT tgisinternal
UNION SELECT 'policy ' || polname FROM pg_policy JOIN ours ON polrelid = ours.oid
UNION SELECT 'index ' || CAST(indexrelid AS regclass)
FROM pg_index JOIN ours ON indrelid = ours.oid JOIN pg_depend ON objid = indexrelid
WHERE refclassid IN (CAST('pg_opclass' AS regclass), CAST('pg_proc' AS regclass))
""")


def table_names(connection: Connection) -> tuple[set[str], set[str]]:
    """Returns the names of Notify's tables, and those of the schema's other tables and views."""
    found = inspect(connection)
    schema = found.default_schema_name
    ours = tables = {*found.get_table_names(schema)}
    # The tables of another schema version are not known here, so in that case all tables count as
    # Notify's. ``kept_tables`` are obsolete tables that an upgrade has left in place.
    if migrations.version(connection) == migrations.NEWEST:
        ours = tables & {*METADATA.tables, *kept_tables(connection), "alembic_version"}
    views = {*found.get_view_names(schema), *found.get_materialized_view_names(schema)}
    return ours, tables - ours | views


def attached_objects(connection: Connection, tables: Sequence[str]) -> list[str]:
    """Names the triggers, policies and special indexes on these tables in PostgreSQL.

    Notify creates none of them. Restoring them may need a role, a function or an extension.
    """
    return sorted(connection.scalars(_ATTACHED, {"tables": tables}))


def has_history(connection: Connection) -> bool:
    """Whether the archive has any trace of a notification."""
    names = inspect(connection).get_table_names()
    rows = (
        select(literal(1)).select_from(each).limit(1) for each in _HISTORY if each.name in names
    )
    return any(map(connection.scalar, rows))
