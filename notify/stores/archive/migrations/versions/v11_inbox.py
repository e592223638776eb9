"""Migration to schema 11, which adds the table of the in-app inbox.

Each of an inbox's three lists (current, unread and archived) gets a partial index.
"""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations.columns import has, sorted_text, where

revision = "11"
down_revision = "10"


def upgrade() -> None:
    op.create_table(
        "inbox_items",
        sa.Column("person_key", sorted_text(32), primary_key=True),
        sa.Column("id", sorted_text(128), primary_key=True),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("read_at", sa.BigInteger),
        sa.Column("archived_at", sa.BigInteger),
        sa.Column("title", sa.Text),
        sa.Column("body", sa.Text),
        sa.Column("link", sa.Text),
        sa.Column("data", sa.Text),
        sa.Column("category", sa.Text),
        sa.Column("run", sa.Text),
    )
    op.create_index("inbox_items_at", "inbox_items", ["at"])
    for name, condition in (
        ("current", sa.column("archived_at").is_(None)),
        ("unread", sa.column("read_at").is_(None)),
        ("archived", has("archived_at")),
    ):
        op.create_index(
            f"inbox_items_{name}", "inbox_items", ["person_key", "at", "id"], **where(condition)
        )
