"""The first schema: all tables as the code declares them.

Nothing has been released yet. The first release writes them out here, as later schemas need.
"""

import sqlalchemy as sa
from alembic import op

from notify.archive.schema import META, METADATA

revision = "1"
down_revision = None


def upgrade() -> None:
    METADATA.create_all(op.get_bind())
    # ``Store.check`` updates this row to prove that the archive can be written.
    op.get_bind().execute(sa.insert(META).values(name="checked_at", value=0))
