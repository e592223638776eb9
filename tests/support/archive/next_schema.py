"""A migration as the next release might have it. Tests copy this file among the real ones."""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations import NEWEST

revision = str(NEWEST)
down_revision = str(NEWEST - 1)


def upgrade() -> None:
    op.add_column("dead_letters", sa.Column("remark", sa.Text))
