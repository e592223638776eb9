"""The archive: Notify's long-term storage, in SQLite or PostgreSQL. This package has only SQL.

``database`` has the connections and transactions, ``schema`` defines the tables, and ``migrations``
creates and upgrades them with Alembic.

``records`` stores a record of what became of every notification, and ``letters`` stores the dead
letters, which are the notifications that Notify has given up on. ``receipts`` matches the
providers' delivery reports with the records, and ``callbacks`` is the outbox of the webhooks that
report a status to an application. ``erasing`` removes one person's data, and ``copying`` copies the
archive to another database.

The package ``archiver`` fills the archive, and ``batches`` keeps its tables in the same database.
Workers, which send the notifications, never load this package.
"""

from notify.stores.archive.erasing import Erasure, Mention, PrivacyStore
from notify.stores.archive.letters.rows import ArchivedLetter
from notify.stores.archive.letters.search import COUNTABLE, LABEL, SPANS, DeadLetterFilter
from notify.stores.archive.letters.store import DeadLetterStore, Purge, Reveal
from notify.stores.archive.migrations import NEWEST as SCHEMA
from notify.stores.archive.records import ActivityCount, RecordFilter, RecordPage, RecordStore

__all__ = [
    "COUNTABLE",
    "LABEL",
    "SCHEMA",
    "SPANS",
    "ActivityCount",
    "ArchivedLetter",
    "DeadLetterFilter",
    "DeadLetterStore",
    "Erasure",
    "Mention",
    "PrivacyStore",
    "Purge",
    "RecordFilter",
    "RecordPage",
    "RecordStore",
    "Reveal",
]
