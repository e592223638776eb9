"""The first schema: dead letters and batches, as the code declares their tables.

Nothing has been released yet. The first release writes them out here, as later schemas need.
"""

import sqlalchemy as sa
from alembic import op

from notify.archive.schema import META, METADATA

revision = "1"
down_revision = None

_NAMES = (
    *("meta", "dead_letters", "dead_labels", "reveals", "batches", "batch_rows"),
    *("replay_letters", "erasures", "erasure_keys"),
)
TABLES = [METADATA.tables[name] for name in _NAMES]


def upgrade() -> None:
    METADATA.create_all(op.get_bind(), TABLES)
    # ``Store.check`` updates this row to prove that the archive can be written.
    op.get_bind().execute(sa.insert(META).values(name="checked_at", value=0))
