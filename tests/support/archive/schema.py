"""Describes a database's schema, so that two can be compared."""

import re

from sqlalchemy import inspect, text


def describe(connection):
    """Tables, columns, keys and indexes as the database has them, in no particular order."""
    found, tables = inspect(connection), {}
    for name in set(found.get_table_names()) - {"alembic_version"}:
        tables[name] = (
            {each["name"]: repr(each) for each in found.get_columns(name)},
            found.get_pk_constraint(name)["constrained_columns"],
            sorted(
                (each["constrained_columns"], each["referred_table"], each["referred_columns"])
                for each in found.get_foreign_keys(name)
            ),
            sorted(each["column_names"] for each in found.get_unique_constraints(name)),
        )
    if connection.dialect.name == "postgresql":
        query = "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'"
        query += " AND tablename != 'alembic_version'"
        return tables, set(connection.scalars(text(query)))
    stored = connection.execute(text("SELECT type, name, sql FROM sqlite_master")).all()
    options = {
        (name, option)
        for kind, name, sql in stored
        if kind == "table"
        for option in re.findall("AUTOINCREMENT|WITHOUT ROWID", sql)
    }
    return tables, {sql for kind, _, sql in stored if kind == "index" and sql}, options
