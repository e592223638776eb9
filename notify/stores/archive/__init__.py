"""The archive: records, dead letters and receipts in SQLite or PostgreSQL. SQL only.

``database`` has the connections and transactions, and ``schema`` the tables.

``letters`` holds the dead letters, and ``records`` the record of every notification. ``receipts``
matches the providers' receipts with those records, and ``callbacks`` is the outbox of status
callbacks. ``erasing`` removes one person, and ``copying`` moves the archive to another database.
``migrations`` runs Alembic.

The package ``archiver`` fills the archive, and ``batches`` keeps its tables in the same database.
Workers never load this package.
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
