"""Defines the tables and indexes of the archive, Notify's database in SQLite or PostgreSQL.

Queries are built from these definitions, but the package ``migrations`` creates the tables. Times
are microseconds since 1970 in UTC, and structured values are JSON in ASCII. Columns that end in
``_key`` are hashes of an address or of a person's id.

The main tables are ``notifications``, with a *record* of what became of each notification, and
``dead_letters``, with the full content of those that Notify has given up on. A *generation* numbers
the sends under one id. The next begins when a dead letter is sent again (a *replay*), or when an
undelivered message goes to another provider (a *second try*). A *run* is one workflow sent to one
person, and a *digest* combines several runs, its *items*, into one.
"""

from collections.abc import Iterator
from typing import Final

from sqlalchemy import (
    BigInteger,
    Boolean,
    ClauseElement,
    Column,
    ColumnElement,
    Double,
    ForeignKey,
    Index,
    Integer,
    LargeBinary,
    MetaData,
    String,
    Table,
    Text,
    and_,
    column,
    false,
    text,
)

METADATA: Final = MetaData()
# SQLite numbers rows only in a column that is declared INTEGER.
SERIAL: Final = BigInteger().with_variant(Integer, "sqlite")


def _indexed_text(length: int | None = None) -> String:
    """Returns a string type that sorts by bytes, whatever the database's locale is."""
    kind = Text if length is None else String
    return kind(length).with_variant(kind(length, collation="C"), "postgresql")


def _sparse_index(name: str) -> Index:
    """Returns a partial index, which costs nothing for letters without a value in the column."""
    has_value = column(name).is_not(None)
    return Index(
        f"dead_letters_{name}", name, "dead_at", sqlite_where=has_value, postgresql_where=has_value
    )


# Named integers: counters, the positions of background jobs, and the archive's identity.
META: Final = Table(
    "meta",
    METADATA,
    Column("name", String(64), primary_key=True),
    Column("value", BigInteger, nullable=False),
)

DEAD_LETTERS: Final = Table(
    "dead_letters",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=True),
    # A hash that the duplicates of one letter share.
    Column("identity", _indexed_text(64), nullable=False, unique=True),
    Column("id", _indexed_text(128)),
    Column("generation", Integer, nullable=False),
    Column("attempt", Integer, nullable=False),
    Column("digest", Text),  # the letter's ``content_hash``
    Column("channel", _indexed_text()),
    Column("priority", Text),
    Column("recipient", Text),
    Column("provider", _indexed_text()),
    Column("reason", _indexed_text(), nullable=False),
    Column("detail", Text, nullable=False),
    Column("notification", Text),
    Column("attempts", Text, nullable=False),
    Column("labels", Text, nullable=False),
    Column("headers", Text, nullable=False),
    Column("raw", LargeBinary),
    Column("trace", Text),
    Column("first_queued", BigInteger),
    Column("dead_at", BigInteger, nullable=False),
    Column("archived_at", BigInteger, nullable=False),
    # How often an identical message without an id was seen.
    Column("count", Integer, nullable=False),
    Column("state", _indexed_text(16), nullable=False),
    # The remaining columns are derived for searching: see the package ``letters``.
    Column("code", _indexed_text()),
    Column("template", _indexed_text()),
    Column("batch", _indexed_text()),
    Column("schedule", _indexed_text()),
    Column("recipient_key", _indexed_text(32)),
    # The case-folded text in which a text search looks.
    Column("words", Text),
    Index("dead_letters_id", "id"),
    Index("dead_letters_dead_at", "dead_at"),
    Index("dead_letters_channel", "channel", "dead_at"),
    Index("dead_letters_reason", "reason", "dead_at"),
    Index("dead_letters_channel_reason", "channel", "reason", "dead_at"),
    Index("dead_letters_provider", "provider", "dead_at"),
    Index("dead_letters_recipient_key", "recipient_key", "dead_at"),
    Index("dead_letters_state", "state", "dead_at"),
    *(_sparse_index(name) for name in ("code", "template", "batch", "schedule")),
    sqlite_autoincrement=True,
)

# A covering index with the columns by which letters are filtered and counted, so that a search for
# several common values need not read the table.
FACETS: Final = Index(
    "dead_letters_facets",
    *DEAD_LETTERS.c["dead_at", "seq", "state", "channel", "reason", "provider"],
    *DEAD_LETTERS.c["template", "code", "batch", "schedule"],
)

# Each label repeats its letter's ``dead_at``, so that a list by label needs no sorting.
LABELS: Final = Table(
    "dead_labels",
    METADATA,
    Column("name", _indexed_text(64), primary_key=True),
    Column("value", _indexed_text(256), primary_key=True),
    Column("dead_at", BigInteger, primary_key=True),
    Column("dead_seq", SERIAL, ForeignKey("dead_letters.seq"), primary_key=True),
    Index("dead_labels_dead_seq", "dead_seq"),
    sqlite_with_rowid=False,
)


def _list_index(*first: str) -> Index:
    """Returns an index for lists of the records that have a value in the columns ``first``."""
    listed = and_(column("latest", Boolean), *(column(name).is_not(None) for name in first))
    names = (*first, "state", "channel", "created_at", "seq")
    return Index(f"notifications_{names[0]}", *names, sqlite_where=listed, postgresql_where=listed)


def _partial_index(name: str, where: ClauseElement, *columns: str) -> Index:
    return Index(name, *columns, sqlite_where=where, postgresql_where=where)


# The channel "person" is that of runs. The calls of ``replace`` test whether the run's history in
# ``attempts`` mentions that it joined a digest or was withdrawn from one.
UNLINKED: Final = text(
    "channel = 'person' AND latest AND digest IS NULL"
    """ AND replace(replace(attempts, '"digest"', ''), '"withdrawn"', '') != attempts"""
)
"""The condition for a digest's item that release 0.4 or earlier stored without the digest's id."""
AWAITS_SECOND_TRY: Final = text("second_try_until IS NOT NULL AND state = 'undelivered' AND latest")
"""The condition for an undelivered message whose second try may still follow."""

# The records: one row for each generation of a notification. They hold no content, and the
# recipient only masked and hashed.
_HAS_PROVIDER_ID: Final = column("provider_id").is_not(None)
_HAS_APPLICATION: Final = column("application").is_not(None)
NOTIFICATIONS: Final = Table(
    "notifications",
    METADATA,
    # The numbers of the row's first and last change, from a counter that all records share.
    Column("seq", SERIAL, primary_key=True, autoincrement=False),
    Column("change", BigInteger, nullable=False),
    Column("created_at", BigInteger, nullable=False),
    Column("changed_at", BigInteger, nullable=False),
    Column("sent_at", BigInteger),
    Column("generation", Integer, nullable=False),
    # Whether no replay or second try has followed this generation.
    Column("latest", Boolean, nullable=False),
    Column("id", _indexed_text(128), nullable=False),
    # The part of the id before its first colon.
    Column("application", _indexed_text(128)),
    Column("state", _indexed_text(16), nullable=False),
    Column("channel", _indexed_text(), nullable=False),
    Column("priority", Text, nullable=False),
    Column("recipient", Text, nullable=False),
    Column("recipient_key", _indexed_text(32), nullable=False),
    Column("template", _indexed_text()),
    Column("callback", Text),
    Column("provider", _indexed_text()),
    Column("provider_id", _indexed_text()),
    Column("reason", Text),
    Column("code", Text),
    Column("labels", Text, nullable=False),
    Column("attempts", Text, nullable=False),
    Column("parts", Integer),
    # An email's cc and bcc, each masked and with its hash.
    Column("copies", Text),
    # The traceparent header for its callbacks.
    Column("trace", Text),
    # True if its callbacks use the bulk queue although its priority is normal.
    Column("moved", Boolean),
    # The message's sender and destination, if its provider sends delivery receipts.
    Column("route", Text),
    # For the usage report: the text's number of SMS segments, and the number's calling code.
    Column("segments", Integer),
    Column("country", Text),
    # Until when a receipt that says "undelivered" causes a second try.
    Column("second_try_until", BigInteger),
    # True if a second try has opened this generation.
    Column("is_second_try", Boolean),
    # The time of the first click on a link in the message.
    Column("clicked_at", BigInteger),
    # Only a digest's item has these; see ``records.digest_items``. They are the digest's id, the
    # hashes of the labels of the digest's messages and of the item's broadcast, and the channels of
    # the messages that were rendered without the item.
    Column("digest", Text),
    Column("digest_label", BigInteger),
    Column("digest_broadcast", BigInteger),
    Column("digest_missed", Text),
    # Only a run has these; see ``records.results``. They are whether it reached its person, the
    # cause if not, the ids of the failures that need attention, the hash of its broadcast's label,
    # and the number of the change that announced the result.
    Column("result", Text),
    Column("result_cause", Text),
    Column("result_concerns", Text),
    Column("result_broadcast", BigInteger),
    Column("result_change", BigInteger),
    _partial_index(
        "notifications_result_broadcast",
        column("result_broadcast").is_not(None),
        *("result_broadcast", "result", "seq", "result_cause"),
    ),
    _partial_index(
        "notifications_result_concerns",
        column("result_concerns").is_not(None),
        *("result_broadcast", "seq"),
    ),
    _partial_index(
        "notifications_result",
        column("result").is_not(None),
        *("result", "state", "channel", "created_at", "seq"),
    ),
    _partial_index("notifications_digest", column("digest").is_not(None), "digest", "created_at"),
    _partial_index(
        "notifications_digest_broadcast",
        column("digest_broadcast").is_not(None),
        *("digest_broadcast", "digest", "digest_label", "digest_missed", "state"),
    ),
    _partial_index(
        "notifications_clicked",
        column("clicked_at").is_not(None),
        *("state", "channel", "latest", "created_at", "seq"),
    ),
    _partial_index("notifications_unlinked", UNLINKED, "changed_at"),
    _partial_index("notifications_second_try", AWAITS_SECOND_TRY, "id"),
    Index("notifications_id", "id", "generation", unique=True),
    Index("notifications_recipient_key", "recipient_key", "created_at"),
    Index(
        "notifications_provider_id",
        "provider_id",
        sqlite_where=_HAS_PROVIDER_ID,
        postgresql_where=_HAS_PROVIDER_ID,
    ),
    # The remaining indexes get new entries only at the ends of their ranges, which is cheap.
    Index("notifications_change", "change"),
    Index(
        "notifications_application_change",
        "application",
        "change",
        sqlite_where=_HAS_APPLICATION,
        postgresql_where=_HAS_APPLICATION,
    ),
    _list_index(),
    *(_list_index(name) for name in ("provider", "application", "template")),
)

# Lists the latest generations by label, in the same order as ``_list_index``. ``label`` is a hash
# of the label's name and value.
NOTIFICATION_LABELS: Final = Table(
    "notification_labels",
    METADATA,
    Column("label", BigInteger, primary_key=True),
    Column("state", _indexed_text(16), primary_key=True),
    Column("channel", _indexed_text(), primary_key=True),
    Column("created_at", BigInteger, primary_key=True),
    Column("seq", BigInteger, primary_key=True),
    Index("notification_labels_seq", "seq", "label"),
    sqlite_with_rowid=False,
)

# Sums for each quarter of an hour, so that charts need not read the records.
ACTIVITY: Final = Table(
    "activity",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    Column("channel", _indexed_text(), primary_key=True),
    Column("provider", _indexed_text(), primary_key=True),
    Column("state", _indexed_text(16), primary_key=True),
    Column("count", BigInteger, nullable=False),
    Column("seconds", Double, nullable=False),
)
APPLICATION_ACTIVITY: Final = Table(
    "application_activity",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    Column("application", _indexed_text(32), primary_key=True),
    Column("state", _indexed_text(16), primary_key=True),
    Column("count", BigInteger, nullable=False),
    sqlite_with_rowid=False,
)
PROVIDER_ERRORS: Final = Table(
    "provider_errors",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    Column("channel", _indexed_text(), primary_key=True),
    Column("provider", _indexed_text(), primary_key=True),
    Column("count", BigInteger, nullable=False),
    sqlite_with_rowid=False,
)
# Sent messages and what their receipts say. ``at`` is the quarter hour in which the messages were
# sent, even if a receipt came later.
DELIVERY_SUMS: Final = Table(
    "delivery_sums",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    Column("channel", Text, primary_key=True),
    Column("provider", Text, primary_key=True),
    Column("template", Text, primary_key=True),
    Column("sent", BigInteger, nullable=False),
    Column("delivered", BigInteger, nullable=False),
    Column("undelivered", BigInteger, nullable=False),
    Column("complaints", BigInteger, nullable=False),
    Column("rejected", BigInteger, nullable=False, server_default="0"),
)

# The sums for the usage report; see ``records.usage``. ``at`` is the start of a day in UTC.
USAGE_SUMS: Final = Table(
    "usage_sums",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    *(
        Column(name, Text, primary_key=True)
        for name in ("application", "tenant", "channel", "provider", "country")
    ),
    *(Column(name, BigInteger, nullable=False) for name in ("messages", "segments", "estimated")),
)
# The records that were not yet sent when the job that counts usage read them. Each is counted if a
# later change shows it as sent.
USAGE_UNSENT: Final = Table(
    "usage_unsent", METADATA, Column("seq", BigInteger, primary_key=True, autoincrement=False)
)
# The names of all applications that this job has ever known. An id's prefix counts as an
# application in the sums only if it is such a name.
USAGE_APPLICATIONS: Final = Table(
    "usage_applications", METADATA, Column("name", Text, primary_key=True)
)
# The days for which the usage report may be incomplete, each with the cause.
USAGE_GAPS: Final = Table(
    "usage_gaps",
    METADATA,
    Column("at", BigInteger, primary_key=True),
    Column("cause", Text, primary_key=True),
)


def _receipts_index(flag: str, *names: str) -> Index:
    """Returns an index of the few receipts that have this flag."""
    where = and_(column(flag, Boolean))
    return Index(f"receipts_{flag}_{names[0]}", *names, sqlite_where=where, postgresql_where=where)


# One row for each receipt: an event from a provider, such as "delivered". ``identity`` is a hash
# that its repeats share. A receipt is *unmatched* until the record of its message has been found.
RECEIPTS: Final = Table(
    "receipts",
    METADATA,
    Column("identity", _indexed_text(32), primary_key=True),
    # While the receipt is unmatched, these two are what the provider has reported. Afterwards they
    # identify its record.
    Column("id", _indexed_text()),
    Column("generation", Integer),
    Column("channel", Text, nullable=False),
    Column("provider", Text, nullable=False),
    Column("provider_id", _indexed_text()),
    Column("state", String(16), nullable=False),
    Column("code", Text, nullable=False),
    Column("reason", Text, nullable=False),
    Column("detail", Text, nullable=False),
    # Whether to stop sending to the address.
    Column("suppress", Boolean, nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("received_at", BigInteger, nullable=False),
    Column("unmatched", Boolean, nullable=False),
    # Whether it has waited for its record so long that it counts as being for an unknown message.
    Column("stray", Boolean, nullable=False),
    # Whether its effects in Redis, on the send's state or the suppression list, are still pending.
    Column("due", Boolean, nullable=False),
    Column("recipient_key", Text, nullable=False, server_default=""),
    # Which part of a long SMS the event is about, and the number of parts.
    Column("part", Text, nullable=False, server_default=""),
    Column("parts", Integer),
    # Whether it is clearly an unsubscribe, which blocks fewer messages than a complaint.
    Column("unsubscribe", Boolean, nullable=False, server_default=false()),
    # Whether the message was blocked on purpose, so that no other provider may be tried.
    Column("unwanted", Boolean, nullable=False, server_default=false()),
    Column("tenant", Text, nullable=False, server_default=""),
    Index("receipts_id", "id"),
    _receipts_index("unmatched", "provider_id"),
    _receipts_index("unmatched", "stray", "received_at"),
    _receipts_index("due", "received_at"),
)

# The outbox of callbacks, the webhooks that tell an application what became of its notification.
# ``id`` and ``generation`` are those of the record that has changed.
_UNPUBLISHED: Final = column("published_at").is_(None)
CALLBACKS: Final = Table(
    "callbacks",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=True),
    Column("id", _indexed_text(128), nullable=False),
    Column("generation", Integer, nullable=False),
    Column("name", _indexed_text(), nullable=False),
    Column("channel", Text, nullable=False),
    Column("state", String(16), nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("webhook", Text, nullable=False),
    Column("published_at", BigInteger),
    Index("callbacks_id", "id"),
    Index(
        "callbacks_waiting", "name", "seq", sqlite_where=_UNPUBLISHED, postgresql_where=_UNPUBLISHED
    ),
    sqlite_autoincrement=True,
)

# The outbox for runs' results. ``state`` is the result, and ``seq`` is the number of that change.
RESULT_CALLBACKS: Final = Table(
    "result_callbacks",
    METADATA,
    Column("seq", BigInteger, primary_key=True, autoincrement=False),
    Column("id", Text, nullable=False),
    Column("generation", Integer, nullable=False),
    Column("name", Text, nullable=False),
    Column("channel", Text, nullable=False),
    Column("state", Text, nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("webhook", Text, nullable=False),
    Column("published_at", BigInteger),
    Index("result_callbacks_id", "id"),
    Index(
        "result_callbacks_waiting",
        "name",
        "seq",
        sqlite_where=_UNPUBLISHED,
        postgresql_where=_UNPUBLISHED,
    ),
)


def _inbox_indexes(name: str, where: ColumnElement[bool]) -> Iterator[Index]:
    """Yields the two indexes for one list of an inbox: one with all items, and one by tenant.

    Both hold each person's items in the order in which they are listed.
    """
    for suffix, columns, condition in (
        ("", ("person_key", "at", "id"), where),
        ("_tenant", ("person_key", "tenant", "at", "id"), where & column("tenant").is_not(None)),
    ):
        yield Index(
            f"inbox_items_{name}{suffix}",
            *columns,
            sqlite_where=condition,
            postgresql_where=condition,
        )


# The in-app inbox. ``person_key`` is the hash of the person's id, ``id`` is the notification's,
# and ``at`` is when it was sent. An archived item always has a ``read_at`` too.
INBOX_ITEMS: Final = Table(
    "inbox_items",
    METADATA,
    Column("person_key", _indexed_text(32), primary_key=True),
    Column("id", _indexed_text(128), primary_key=True),
    Column("at", BigInteger, nullable=False),
    Column("read_at", BigInteger),
    Column("archived_at", BigInteger),
    Column("title", Text),
    Column("body", Text),
    Column("link", Text),
    Column("data", Text),
    Column("category", Text),
    # The id of the workflow run that sent the item.
    Column("run", Text),
    Column("tenant", Text),
    Index("inbox_items_at", "at"),
    Index("inbox_items_id", "id"),
    *_inbox_indexes("current", column("archived_at").is_(None)),
    *_inbox_indexes("unread", column("read_at").is_(None)),
    *_inbox_indexes("archived", column("archived_at").is_not(None)),
)

# The content of sent messages; the module ``core.lifecycle.kept_content`` explains the columns.
# ``seq`` is the time at which a row was stored, made unique. ``content`` comes last, so that SQLite
# need not read past it.
KEPT_CONTENT: Final = Table(
    "kept_content",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=False),
    Column("id", _indexed_text(), nullable=False),
    Column("generation", Integer, nullable=False),
    Column("accepted_at", BigInteger, nullable=False),
    Column("created_at", BigInteger, nullable=False),
    Column("expires_at", BigInteger, nullable=False),
    Column("size", Integer, nullable=False),
    Column("recipient_key", Text, nullable=False),
    Column("person_key", Text),
    Column("others", Text),
    Column("content", LargeBinary, nullable=False),
    Index("kept_content_id", "id", "generation", "accepted_at", unique=True),
    Index("kept_content_expires_at", "expires_at", "size"),
    Index("kept_content_recipient_key", "recipient_key"),
    _partial_index("kept_content_person_key", column("person_key").is_not(None), "person_key"),
    _partial_index("kept_content_others", column("others").is_not(None), "seq"),
)

# The change log: the changes to people, suppressions and other data that Redis must not lose.
# The table's name is narrower than its contents, which go beyond consent. The module
# ``core.directory.changes`` explains the columns. ``seq`` comes from the row "consent" of ``meta``,
# so it follows the order of the commits.
CHANGE_LOG: Final = Table(
    "consent_changes",
    METADATA,
    Column("seq", BigInteger, primary_key=True, autoincrement=False),
    Column("subject", _indexed_text(), nullable=False),
    Column("entry", _indexed_text(), nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("action", Text, nullable=False),
    Column("actor", Text, nullable=False),
    Column("mode", String(16), nullable=False),
    Column("fields", Text, nullable=False),
    Column("unset", Text, nullable=False),
    Index("consent_changes_subject", "subject", "entry", unique=True),
)

# Who looked at personal data.
REVEALS: Final = Table(
    "reveals",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=True),
    Column("at", BigInteger, nullable=False),
    Column("actor", Text, nullable=False),
    Column("what", Text, nullable=False),
    Column("letters", Integer, nullable=False),
    sqlite_autoincrement=True,
)

# Who changed what in the console. Each row is written before its change.
ACTIONS: Final = Table(
    "actions",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=True),
    Column("at", BigInteger, nullable=False),
    Column("actor", Text, nullable=False),
    Column("action", Text, nullable=False),
    Column("subject", _indexed_text(), nullable=False),
    Column("detail", Text, nullable=False),
    Index("actions_at", "at"),
    Index("actions_subject", "subject"),
    sqlite_autoincrement=True,
)

# The progress of each batch, a job that sends a notification for each row of a source such as a
# file. A replay of dead letters is a batch too.
BATCHES: Final = Table(
    "batches",
    METADATA,
    Column("name", String(96), primary_key=True),
    Column("state", String(32), nullable=False),
    # The source of its rows, as JSON that may be shown to people.
    Column("source", Text, nullable=False),
    # The corrected recipient or text of a replay, kept until the replay ends.
    Column("corrections", Text),
    # A hash by which the same source is recognized again.
    Column("fingerprint", Text, nullable=False),
    Column("rate", Double, nullable=False),
    Column("total", BigInteger),
    # Every row up to this number has been dealt with. The next columns count the rows that were
    # published (by channel), were invalid, could not be published, and may have been published
    # twice.
    Column("cursor", BigInteger, nullable=False),
    Column("published", Text, nullable=False),
    Column("rejected", BigInteger, nullable=False),
    Column("failed", Integer, nullable=False),
    Column("repeats", BigInteger, nullable=False),
    Column("actor", Text, nullable=False),
    # The process that runs the batch, and its last sign of life.
    Column("owner", Text),
    Column("beat_at", BigInteger),
    Column("created_at", BigInteger, nullable=False),
    Column("changed_at", BigInteger, nullable=False),
    Index("batches_created_at", "created_at"),
)

# The rows of a batch that have an id of their own, or an error that kept them unpublished.
BATCH_ROWS: Final = Table(
    "batch_rows",
    METADATA,
    Column("batch", String(96), ForeignKey("batches.name"), primary_key=True),
    Column("number", BigInteger, primary_key=True),
    Column("id", String(128), nullable=False),
    Column("error", Text),
)

# The dead letters that a replay sends, as chosen when it began. The unique index lets only one
# replay take each generation of an id.
_TAKEN: Final = column("generation").is_not(None)
REPLAY_LETTERS: Final = Table(
    "replay_letters",
    METADATA,
    Column("batch", String(96), ForeignKey("batches.name"), primary_key=True),
    Column("number", BigInteger, primary_key=True),
    # This is no foreign key, because the letter may be purged later.
    Column("dead_seq", BigInteger, nullable=False),
    Column("id", String(128)),
    Column("generation", Integer),
    Column("result", String(32)),
    # The name of another replay that took the letter first.
    Column("other", String(96)),
    Column("note", Text, nullable=False),
    Column("at", BigInteger),
    Index("replay_letters_dead_seq", "dead_seq"),
    Index(
        "replay_letters_taken",
        "id",
        "generation",
        unique=True,
        sqlite_where=_TAKEN,
        postgresql_where=_TAKEN,
    ),
)

# One row for each erasure of a person's data. ``proof`` is a slow, salted hash of who was erased,
# so only somebody who can name the person can find the row; see the module ``erasing``.
ERASURES: Final = Table(
    "erasures",
    METADATA,
    Column("seq", SERIAL, primary_key=True, autoincrement=True),
    Column("at", BigInteger, nullable=False),
    Column("actor", Text, nullable=False),
    Column("proof", String(64), nullable=False),
    Column("letters", Integer, nullable=False),
    Column("details", Text, nullable=False),
    Index("erasures_proof", "proof"),
    sqlite_autoincrement=True,
)
# The salts of those hashes.
ERASURE_KEYS: Final = Table(
    "erasure_keys",
    METADATA,
    Column("name", String(16), primary_key=True),
    Column("value", Text, nullable=False),
)
