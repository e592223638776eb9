"""Creates and upgrades the tables of the archive, Notify's SQL database, with Alembic.

To change a table, add a file ``versions/v<N>_<what>.py`` with ``revision = "<N>"``, and raise
``NEWEST``. The file must spell out its changes and import nothing from the rest of ``archive``,
because later releases will change that code. A released migration never changes, and the only way
to undo it is to restore a backup.

Processes of earlier releases refuse to use an archive with a newer version. So a change that they
can safely ignore, such as a new table, an optional column or an index, goes into the module
``additions`` instead, which leaves the version as it is.

The revisions are 1, 2, 8 and upwards. The numbers in between belong to release 0.1, whose schema 7
is converted to 1 by the module ``from_schema_7``.
"""

from importlib.resources import files
from threading import Lock
from typing import Final

from sqlalchemy import Connection, func, inspect, select, text

from notify.errors import StoreUnavailable

NEWEST: Final = 13
# The last schema version of release 0.1.
_OF_4202B41: Final = 7
_VERSIONS: Final = "alembic_version"
_LOCK: Final = 0x6E6F7469  # the key of an advisory lock; any otherwise unused number will do
# Alembic keeps its context in globals, so only one thread may use it at a time.
_one_at_a_time: Final = Lock()


def version(connection: Connection) -> int | None:
    """Returns the schema version, or None if Notify has not created its tables yet."""
    if _VERSIONS not in inspect(connection).get_table_names():
        return None
    found = connection.execute(text(f"SELECT version_num FROM {_VERSIONS}")).scalar()
    if found is not None and not str(found).isdecimal():
        problem = "the archive's version table was not written by this program"
        raise StoreUnavailable(problem).lasting_if(True)
    return None if found is None else int(found)


def check_version(connection: Connection) -> None:
    """Raises ``StoreUnavailable`` for a schema that is not the one of this program."""
    found = version(connection)
    if found != NEWEST:
        raise StoreUnavailable(
            f"the archive has schema {found}, and this program knows only {NEWEST}"
        ).lasting_if(True)


def migrate(connection: Connection, to: int) -> None:
    """Migrates an older archive to schema ``to``.

    The first process does the work while the others wait. Raises ``StoreUnavailable`` if the
    archive is newer than this program, or if no migration starts at its schema.
    """
    if connection.dialect.name == "postgresql":
        connection.execute(select(func.pg_advisory_xact_lock(_LOCK)))
    found = version(connection) or 0
    if found > NEWEST:
        check_version(connection)
    if found >= to:
        return
    if found not in {0, 1, 2, *range(_OF_4202B41, NEWEST)}:
        problem = f"no migration leads from the archive's schema {found} to {to}"
        raise StoreUnavailable(problem).lasting_if(True)
    # Alembic takes a while to load, and is rarely needed.
    from alembic import command
    from alembic.config import Config

    from notify.stores.archive.migrations import from_schema_7

    config = Config()
    config.set_main_option("script_location", str(files(__name__)).replace("%", "%%"))
    config.attributes["connection"] = connection
    with _one_at_a_time:
        if found == _OF_4202B41:
            from_schema_7.convert(connection)
        command.upgrade(config, str(to))
