"""The tables of release 0.1 that have no successor, and stay in an archive that it wrote.

``maintenance.upgrade.schedules`` reads the schedules and their history from them, once. After
that they are only there to be looked at with SQL, and may be dropped. Until then they hold personal
data, so an erasure must reach them, and a copy of the archive must include them.
"""

from typing import Final

from sqlalchemy import BigInteger, Column, Connection, MetaData, String, Table, Text, inspect

_NAMES: Final = ("care_cases", "care_digests", "care_state", "occurrences", "replays", "schedules")


def kept_tables(connection: Connection) -> dict[str, Table]:
    """Returns those that this archive has, by name, in types that both databases know."""
    found, metadata = inspect(connection), MetaData()
    tables = {}
    for name in sorted({*_NAMES} & {*found.get_table_names()}):
        key = found.get_pk_constraint(name)["constrained_columns"]
        columns = (
            Column(
                each["name"],
                Text() if isinstance(each["type"], String) else BigInteger(),
                primary_key=each["name"] in key,
                autoincrement=False,
            )
            for each in found.get_columns(name)
        )
        tables[name] = Table(name, metadata, *columns)
    return tables
