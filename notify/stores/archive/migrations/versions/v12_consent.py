"""Migration to schema 12, which adds the history of people, preferences and suppressions.

The table starts empty, and the archiver process fills it with the suppressions that Redis already
has. Delivery receipts also gain a flag for events that report an unsubscribe.
"""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations.columns import sorted_text

revision = "12"
down_revision = "11"


def upgrade() -> None:
    op.create_table(
        "consent_changes",
        sa.Column("seq", sa.BigInteger, primary_key=True, autoincrement=False),
        sa.Column("subject", sorted_text(), nullable=False),
        sa.Column("entry", sorted_text(), nullable=False),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("action", sa.Text, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("mode", sa.String(16), nullable=False),
        sa.Column("fields", sa.Text, nullable=False),
        sa.Column("unset", sa.Text, nullable=False),
    )
    op.create_index("consent_changes_subject", "consent_changes", ["subject", "entry"], unique=True)
    op.execute("INSERT INTO meta (name, value) VALUES ('consent', 0)")
    unsubscribe = sa.Column("unsubscribe", sa.Boolean, nullable=False, server_default=sa.false())
    op.add_column("receipts", unsubscribe)
