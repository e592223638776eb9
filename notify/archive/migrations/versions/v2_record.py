"""The record of every notification, and the other tables that the web process brought."""

import sqlalchemy as sa
from alembic import op

from notify.archive.letters import from_row, indexed
from notify.archive.migrations.versions.v1_first_release import TABLES as EARLIER_TABLES
from notify.archive.records import record_of_letter, save_records
from notify.archive.schema import FACETS, META, METADATA

revision = "2"
down_revision = "1"

TABLES = [table for table in METADATA.sorted_tables if table not in EARLIER_TABLES]


def upgrade() -> None:
    connection = op.get_bind()
    METADATA.create_all(connection, TABLES)
    letters = sa.Table("dead_letters", sa.MetaData(), autoload_with=connection)
    _cut_wide_values(connection, letters)
    FACETS.create(connection, checkfirst=True)
    connection.execute(sa.insert(META).values(name="changes", value=0))
    # The letters that are there get their records, so that a search finds them.
    page, last = sa.select(letters).order_by(letters.c.seq).limit(500), 0
    while rows := connection.execute(page.where(letters.c.seq > last)).all():
        records = (record_of_letter(from_row(row._asdict()).letter) for row in rows)
        save_records(connection, filter(None, records))
        last = rows[-1].seq


def _cut_wide_values(connection: sa.Connection, letters: sa.Table) -> None:
    """The first release cut these by characters, of up to four bytes: too much for ``FACETS``."""
    changed = False
    for column in letters.c["channel", "reason", "provider", "template", "code", "batch"]:
        long = sa.select(column).where(sa.func.length(column) > 64).distinct()
        for text in connection.scalars(long).all():
            if (cut := indexed(text)) != text:
                connection.execute(sa.update(letters).where(column == text).values({column: cut}))
                changed = True
    if changed and connection.dialect.name == "postgresql":
        # The old versions of these rows would be indexed too, unless the table is written anew.
        op.alter_column(letters.name, "attempt", type_=sa.Integer, postgresql_using="attempt + 0")


def downgrade() -> None:
    FACETS.drop(op.get_bind(), checkfirst=True)
    # The earlier release could neither purge these tables nor erase a person from them.
    METADATA.drop_all(op.get_bind(), TABLES)
    op.get_bind().execute(sa.delete(META).where(META.c.name == "changes"))
