"""Finds the obsolete tables that remain in an archive which release 0.1 has written.

The upgrade (``maintenance.upgrade.schedules``) reads the schedules and their history from them,
once. After that they serve only for manual queries, and may be dropped. As long as they exist they
hold personal data, so an erasure must cover them, and a copy of the archive must include them.
"""

from typing import Final

from sqlalchemy import BigInteger, Column, Connection, MetaData, String, Table, Text, inspect

_NAMES: Final = ("care_cases", "care_digests", "care_state", "occurrences", "replays", "schedules")


def kept_tables(connection: Connection) -> dict[str, Table]:
    """Returns the obsolete tables that exist here, by name, with portable column types."""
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
