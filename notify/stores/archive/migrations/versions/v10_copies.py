"""Migration to schema 10, which adds a column for an email's cc and bcc to its record."""

import sqlalchemy as sa
from alembic import op

revision = "10"
down_revision = "9"


def upgrade() -> None:
    op.add_column("notifications", sa.Column("copies", sa.Text))
