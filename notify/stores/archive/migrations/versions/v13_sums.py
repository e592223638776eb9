"""Migration to schema 13, which adds two tables of counts over time for the console's charts.

One counts notifications by application and state, and the other the providers' failed attempts. The
tables start empty, so this takes no time however large the archive is.
"""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations.columns import sorted_text

revision = "13"
down_revision = "12"


def upgrade() -> None:
    op.create_table(
        "application_activity",
        sa.Column("at", sa.BigInteger, primary_key=True),
        sa.Column("application", sorted_text(32), primary_key=True),
        sa.Column("state", sorted_text(16), primary_key=True),
        sa.Column("count", sa.BigInteger, nullable=False),
        sqlite_with_rowid=False,
    )
    op.create_table(
        "provider_errors",
        sa.Column("at", sa.BigInteger, primary_key=True),
        sa.Column("channel", sorted_text(), primary_key=True),
        sa.Column("provider", sorted_text(), primary_key=True),
        sa.Column("count", sa.BigInteger, nullable=False),
        sqlite_with_rowid=False,
    )
