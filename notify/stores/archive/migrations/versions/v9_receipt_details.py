"""Schema 9: the address and the SMS part that a receipt is about, and an SMS's number of parts."""

import sqlalchemy as sa
from alembic import op

revision = "9"
down_revision = "8"


def upgrade() -> None:
    op.add_column("notifications", sa.Column("parts", sa.Integer))
    for name in ("recipient_key", "part"):
        op.add_column("receipts", sa.Column(name, sa.Text, nullable=False, server_default=""))
    op.add_column("receipts", sa.Column("parts", sa.Integer))
