"""What the archive's database contains, as far as a backup must know."""

from collections.abc import Sequence
from typing import Final

from sqlalchemy import Connection, inspect, literal, select, text

from notify.stores.archive import migrations
from notify.stores.archive.old_tables import kept_tables
from notify.stores.archive.schema import ACTIVITY, BATCHES, DEAD_LETTERS, METADATA, NOTIFICATIONS

# Not the people and suppressions: the archiver copies those from Redis into an empty archive.
_HISTORY: Final = (NOTIFICATIONS, DEAD_LETTERS, BATCHES, ACTIVITY)
_ATTACHED: Final = text("""
WITH ours AS (SELECT CAST(unnest(CAST(:tables AS text[])) AS regclass) AS oid)
SELECT 'trigger ' || tgname FROM pg_trigger JOIN ours ON tgrelid = ours.oid WHERE NOT tgisinternal
UNION SELECT 'policy ' || polname FROM pg_policy JOIN ours ON polrelid = ours.oid
UNION SELECT 'index ' || CAST(indexrelid AS regclass)
FROM pg_index JOIN ours ON indrelid = ours.oid JOIN pg_depend ON objid = indexrelid
WHERE refclassid IN (CAST('pg_opclass' AS regclass), CAST('pg_proc' AS regclass))
""")


def table_names(connection: Connection) -> tuple[set[str], set[str]]:
    """The names of Notify's tables in the current schema, and of its other tables and views."""
    found = inspect(connection)
    schema = found.default_schema_name
    ours = tables = {*found.get_table_names(schema)}
    if migrations.version(connection) == migrations.NEWEST:  # Other versions have other tables.
        ours = tables & {*METADATA.tables, *kept_tables(connection), "alembic_version"}
    views = {*found.get_view_names(schema), *found.get_materialized_view_names(schema)}
    return ours, tables - ours | views


def attached_objects(connection: Connection, tables: Sequence[str]) -> list[str]:
    """Names what an administrator has added to these tables of PostgreSQL, and what may depend on
    a role, a function or an extension."""
    return sorted(connection.scalars(_ATTACHED, {"tables": tables}))


def has_history(connection: Connection) -> bool:
    """Whether the archive has any trace of a notification."""
    names = inspect(connection).get_table_names()
    rows = (
        select(literal(1)).select_from(each).limit(1) for each in _HISTORY if each.name in names
    )
    return any(map(connection.scalar, rows))
