"""Migration to schema 2, which adds a record of the outcome of every notification.

It also adds the tables for the providers' delivery receipts, the outbox of status callbacks, and
the audit log of actions in the console.
"""

import sqlalchemy as sa
from alembic import op

from notify.stores.archive.migrations.columns import SERIAL, has, sorted_text, where
from notify.stores.archive.migrations.records_of_letters import add_records

revision = "2"
down_revision = "1"

_FACETS = (
    *("dead_at", "seq", "state", "channel", "reason", "provider"),
    *("template", "code", "batch", "schedule"),
)
_MAX_INDEXED_BYTES = 256


def upgrade() -> None:
    connection = op.get_bind()
    _create_records()
    _create_receipts()
    _create_callbacks()
    _create_actions()
    _cut_wide_values(connection)
    op.create_index("dead_letters_facets", "dead_letters", _FACETS)
    # The existing dead letters get records too, so that a search of the records finds them.
    last_change = add_records(connection)
    meta = sa.table("meta", sa.column("name"), sa.column("value"))
    connection.execute(sa.insert(meta).values(name="changes", value=last_change))


def _create_records() -> None:
    latest = sa.column("latest", sa.Boolean)
    listed = ("state", "channel", "created_at", "seq")
    op.create_table(
        "notifications",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=False),
        sa.Column("change", sa.BigInteger, nullable=False),
        sa.Column("created_at", sa.BigInteger, nullable=False),
        sa.Column("changed_at", sa.BigInteger, nullable=False),
        sa.Column("sent_at", sa.BigInteger),
        sa.Column("generation", sa.Integer, nullable=False),
        sa.Column("latest", sa.Boolean, nullable=False),
        sa.Column("id", sorted_text(128), nullable=False),
        sa.Column("application", sorted_text(128)),
        sa.Column("state", sorted_text(16), nullable=False),
        sa.Column("channel", sorted_text(), nullable=False),
        sa.Column("priority", sa.Text, nullable=False),
        sa.Column("recipient", sa.Text, nullable=False),
        sa.Column("recipient_key", sorted_text(32), nullable=False),
        sa.Column("template", sorted_text()),
        sa.Column("callback", sa.Text),
        sa.Column("provider", sorted_text()),
        sa.Column("provider_id", sorted_text()),
        sa.Column("reason", sa.Text),
        sa.Column("code", sa.Text),
        sa.Column("labels", sa.Text, nullable=False),
        sa.Column("attempts", sa.Text, nullable=False),
        sa.Index("notifications_id", "id", "generation", unique=True),
        sa.Index("notifications_recipient_key", "recipient_key", "created_at"),
        sa.Index("notifications_provider_id", "provider_id", **where(has("provider_id"))),
        sa.Index("notifications_change", "change"),
        sa.Index(
            "notifications_application_change", "application", "change", **where(has("application"))
        ),
        sa.Index("notifications_state", *listed, **where(latest)),
        *(
            sa.Index(f"notifications_{name}", name, *listed, **where(latest, has(name)))
            for name in ("provider", "application", "template")
        ),
    )
    op.create_table(
        "notification_labels",
        sa.Column("label", sa.BigInteger, primary_key=True),
        sa.Column("state", sorted_text(16), primary_key=True),
        sa.Column("channel", sorted_text(), primary_key=True),
        sa.Column("created_at", sa.BigInteger, primary_key=True),
        sa.Column("seq", sa.BigInteger, primary_key=True),
        sa.Index("notification_labels_seq", "seq", "label"),
        sqlite_with_rowid=False,
    )
    op.create_table(
        "activity",
        sa.Column("at", sa.BigInteger, primary_key=True),
        sa.Column("channel", sorted_text(), primary_key=True),
        sa.Column("provider", sorted_text(), primary_key=True),
        sa.Column("state", sorted_text(16), primary_key=True),
        sa.Column("count", sa.BigInteger, nullable=False),
        sa.Column("seconds", sa.Double, nullable=False),
    )


def _create_receipts() -> None:
    unmatched, due = (where(sa.column(name, sa.Boolean)) for name in ("unmatched", "due"))
    op.create_table(
        "receipts",
        sa.Column("identity", sorted_text(32), primary_key=True),
        sa.Column("id", sorted_text()),
        sa.Column("generation", sa.Integer),
        sa.Column("channel", sa.Text, nullable=False),
        sa.Column("provider", sa.Text, nullable=False),
        sa.Column("provider_id", sorted_text()),
        sa.Column("state", sa.String(16), nullable=False),
        sa.Column("code", sa.Text, nullable=False),
        sa.Column("reason", sa.Text, nullable=False),
        sa.Column("detail", sa.Text, nullable=False),
        sa.Column("suppress", sa.Boolean, nullable=False),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("received_at", sa.BigInteger, nullable=False),
        sa.Column("unmatched", sa.Boolean, nullable=False),
        sa.Column("stray", sa.Boolean, nullable=False),
        sa.Column("due", sa.Boolean, nullable=False),
        sa.Index("receipts_id", "id"),
        sa.Index("receipts_unmatched_provider_id", "provider_id", **unmatched),
        sa.Index("receipts_unmatched_stray", "stray", "received_at", **unmatched),
        sa.Index("receipts_due_received_at", "received_at", **due),
    )


def _create_callbacks() -> None:
    op.create_table(
        "callbacks",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=True),
        sa.Column("id", sorted_text(128), nullable=False),
        sa.Column("generation", sa.Integer, nullable=False),
        sa.Column("name", sorted_text(), nullable=False),
        sa.Column("channel", sa.Text, nullable=False),
        sa.Column("state", sa.String(16), nullable=False),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("webhook", sa.Text, nullable=False),
        sa.Column("published_at", sa.BigInteger),
        sa.Index("callbacks_id", "id"),
        sa.Index("callbacks_waiting", "name", "seq", **where(sa.column("published_at").is_(None))),
        sqlite_autoincrement=True,
    )


def _create_actions() -> None:
    op.create_table(
        "actions",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=True),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("action", sa.Text, nullable=False),
        sa.Column("subject", sorted_text(), nullable=False),
        sa.Column("detail", sa.Text, nullable=False),
        sa.Index("actions_at", "at"),
        sa.Index("actions_subject", "subject"),
        sqlite_autoincrement=True,
    )


def _cut_wide_values(connection: sa.Connection) -> None:
    """Cuts the dead letters' indexed values to 256 bytes, so that they fit the new index.

    Schema 1 limited them by characters, each of which can take up to four bytes.
    """
    names = ("channel", "reason", "provider", "template", "code", "batch")
    letters = sa.table("dead_letters", *map(sa.column, names))
    changed = False
    for column in letters.c:
        long = sa.select(column).where(sa.func.length(column) > _MAX_INDEXED_BYTES // 4).distinct()
        for text in connection.scalars(long).all():
            if (cut := text.encode()[:_MAX_INDEXED_BYTES].decode(errors="ignore")) != text:
                connection.execute(sa.update(letters).where(column == text).values({column: cut}))
                changed = True
    if changed and connection.dialect.name == "postgresql":
        # PostgreSQL would also index the rows' old, uncut versions. This change of type, which
        # alters nothing, makes it rewrite the table without them.
        op.alter_column(letters.name, "attempt", type_=sa.Integer, postgresql_using="attempt + 0")
