"""Migration to schema 9, which says more exactly what a provider's delivery receipt is about.

A receipt gains the hash of the address that it concerns, and the part of a long SMS. Both a receipt
and a notification's record gain the SMS's number of parts.
"""

import sqlalchemy as sa
from alembic import op

revision = "9"
down_revision = "8"


def upgrade() -> None:
    op.add_column("notifications", sa.Column("parts", sa.Integer))
    for name in ("recipient_key", "part"):
        op.add_column("receipts", sa.Column(name, sa.Text, nullable=False, server_default=""))
    op.add_column("receipts", sa.Column("parts", sa.Integer))
