"""Archives with the schemas of earlier releases."""

from sqlalchemy import MetaData, func, insert, select, update

from notify.stores.archive import migrations
from notify.stores.archive.database import Database


def rebuild_as(archive: Database, schema: int) -> None:
    """Replaces the tables by those of an older schema, with the rows and columns that they hold."""
    with archive.writing() as connection:
        newest, older = MetaData(), MetaData()
        newest.reflect(connection)
        rows = {
            name: connection.execute(select(table)).mappings().all()
            for name, table in newest.tables.items()
        }
        newest.drop_all(connection)
        migrations.migrate(connection, schema)
        older.reflect(connection)
        for table in older.sorted_tables:
            for row in rows[table.name]:
                values = {column.name: row[column.name] for column in table.c}
                if table.name == "meta":
                    connection.execute(update(table).where(table.c.name == row["name"]), values)
                elif table.name != "alembic_version":
                    connection.execute(insert(table), values)
        if archive.dialect == "postgresql":
            serial = func.pg_get_serial_sequence("dead_letters", "seq")
            highest = func.max(older.tables["dead_letters"].c.seq)
            connection.execute(select(func.setval(serial, highest)))
