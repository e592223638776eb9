"""Schema 10: the copies (cc and bcc) of an email's record."""

import sqlalchemy as sa
from alembic import op

revision = "10"
down_revision = "9"


def upgrade() -> None:
    op.add_column("notifications", sa.Column("copies", sa.Text))
