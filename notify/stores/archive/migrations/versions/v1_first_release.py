"""Migration to schema 1, which creates the archive's first tables.

They hold dead letters (notifications that were given up), batches (bulk sends), replays of dead
letters, and the logs of who has viewed or erased personal data.
"""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations.columns import SERIAL, has, sorted_text, where

revision = "1"
down_revision = None


def upgrade() -> None:
    meta = op.create_table(
        "meta",
        sa.Column("name", sa.String(64), primary_key=True),
        sa.Column("value", sa.BigInteger, nullable=False),
    )
    # Early releases update this row to prove that the archive can be written.
    op.bulk_insert(meta, [{"name": "checked_at", "value": 0}])
    _create_dead_letters()
    _create_batches()
    _create_privacy_logs()
    create_batch_rows()
    create_replay_letters()
    create_erasure_keys()


def _create_dead_letters() -> None:
    op.create_table(
        "dead_letters",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=True),
        sa.Column("identity", sorted_text(64), nullable=False, unique=True),
        sa.Column("id", sorted_text(128)),
        sa.Column("generation", sa.Integer, nullable=False),
        sa.Column("attempt", sa.Integer, nullable=False),
        sa.Column("digest", sa.Text),
        sa.Column("channel", sorted_text()),
        sa.Column("priority", sa.Text),
        sa.Column("recipient", sa.Text),
        sa.Column("provider", sorted_text()),
        sa.Column("reason", sorted_text(), nullable=False),
        sa.Column("detail", sa.Text, nullable=False),
        sa.Column("notification", sa.Text),
        sa.Column("attempts", sa.Text, nullable=False),
        sa.Column("labels", sa.Text, nullable=False),
        sa.Column("headers", sa.Text, nullable=False),
        sa.Column("raw", sa.LargeBinary),
        sa.Column("trace", sa.Text),
        sa.Column("first_queued", sa.BigInteger),
        sa.Column("dead_at", sa.BigInteger, nullable=False),
        sa.Column("archived_at", sa.BigInteger, nullable=False),
        sa.Column("count", sa.Integer, nullable=False),
        sa.Column("state", sorted_text(16), nullable=False),
        sa.Column("code", sorted_text()),
        sa.Column("template", sorted_text()),
        sa.Column("batch", sorted_text()),
        sa.Column("schedule", sorted_text()),
        sa.Column("recipient_key", sorted_text(32)),
        sa.Column("words", sa.Text),
        sa.Index("dead_letters_id", "id"),
        sa.Index("dead_letters_dead_at", "dead_at"),
        sa.Index("dead_letters_channel_reason", "channel", "reason", "dead_at"),
        *(
            sa.Index(f"dead_letters_{name}", name, "dead_at")
            for name in ("channel", "reason", "provider", "recipient_key", "state")
        ),
        *(
            sa.Index(f"dead_letters_{name}", name, "dead_at", **where(has(name)))
            for name in ("code", "template", "batch", "schedule")
        ),
        sqlite_autoincrement=True,
    )
    op.create_table(
        "dead_labels",
        sa.Column("name", sorted_text(64), primary_key=True),
        sa.Column("value", sorted_text(256), primary_key=True),
        sa.Column("dead_at", sa.BigInteger, primary_key=True),
        sa.Column("dead_seq", SERIAL, sa.ForeignKey("dead_letters.seq"), primary_key=True),
        sa.Index("dead_labels_dead_seq", "dead_seq"),
        sqlite_with_rowid=False,
    )


def _create_batches() -> None:
    op.create_table(
        "batches",
        sa.Column("name", sa.String(96), primary_key=True),
        sa.Column("state", sa.String(32), nullable=False),
        sa.Column("source", sa.Text, nullable=False),
        sa.Column("corrections", sa.Text),
        sa.Column("fingerprint", sa.Text, nullable=False),
        sa.Column("rate", sa.Double, nullable=False),
        sa.Column("total", sa.BigInteger),
        sa.Column("cursor", sa.BigInteger, nullable=False),
        sa.Column("published", sa.Text, nullable=False),
        sa.Column("rejected", sa.BigInteger, nullable=False),
        sa.Column("failed", sa.Integer, nullable=False),
        sa.Column("repeats", sa.BigInteger, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("owner", sa.Text),
        sa.Column("beat_at", sa.BigInteger),
        sa.Column("created_at", sa.BigInteger, nullable=False),
        sa.Column("changed_at", sa.BigInteger, nullable=False),
        sa.Index("batches_created_at", "created_at"),
    )


def _create_privacy_logs() -> None:
    op.create_table(
        "reveals",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=True),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("what", sa.Text, nullable=False),
        sa.Column("letters", sa.Integer, nullable=False),
        sqlite_autoincrement=True,
    )
    op.create_table(
        "erasures",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=True),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("proof", sa.String(64), nullable=False),
        sa.Column("letters", sa.Integer, nullable=False),
        sa.Column("details", sa.Text, nullable=False),
        sa.Index("erasures_proof", "proof"),
        sqlite_autoincrement=True,
    )


# The following functions are public because ``from_schema_7``, which converts the archives of
# release 0.1 to this schema, creates these tables too.


def create_batch_rows() -> None:
    op.create_table(
        "batch_rows",
        sa.Column("batch", sa.String(96), sa.ForeignKey("batches.name"), primary_key=True),
        sa.Column("number", sa.BigInteger, primary_key=True),
        sa.Column("id", sa.String(128), nullable=False),
        sa.Column("error", sa.Text),
    )


def create_replay_letters() -> None:
    op.create_table(
        "replay_letters",
        sa.Column("batch", sa.String(96), sa.ForeignKey("batches.name"), primary_key=True),
        sa.Column("number", sa.BigInteger, primary_key=True),
        sa.Column("dead_seq", sa.BigInteger, nullable=False),
        sa.Column("id", sa.String(128)),
        sa.Column("generation", sa.Integer),
        sa.Column("result", sa.String(32)),
        sa.Column("other", sa.String(96)),
        sa.Column("note", sa.Text, nullable=False),
        sa.Column("at", sa.BigInteger),
        sa.Index("replay_letters_dead_seq", "dead_seq"),
        sa.Index(
            "replay_letters_taken", "id", "generation", unique=True, **where(has("generation"))
        ),
    )


def create_erasure_keys() -> None:
    op.create_table(
        "erasure_keys",
        sa.Column("name", sa.String(16), primary_key=True),
        sa.Column("value", sa.Text, nullable=False),
    )
