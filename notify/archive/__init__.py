"""The archive: records, dead letters and receipts in SQLite or PostgreSQL. SQL only.

Start with ``store``, which adds, finds, counts and purges dead letters. It builds on ``database``
(connections and transactions), ``schema``, ``columns``, ``letters`` (rows) and ``search``.

``records`` holds the record of every notification. ``receipts`` matches the providers' receipts
with those records, and ``callbacks`` is the outbox of status callbacks. ``erasing`` removes one
person, and ``copying`` moves the archive to another database. ``migrations`` runs Alembic.

The package ``archiver`` fills the archive, and ``batches`` keeps its tables in the same database.
Workers never load this package.
"""

from notify.archive.erasing import Erasure, Mention, PrivacyStore
from notify.archive.letters import ArchivedLetter
from notify.archive.migrations import NEWEST as SCHEMA
from notify.archive.records import ActivityCount, RecordFilter, RecordPage, RecordStore
from notify.archive.search import COUNTABLE, LABEL, SPANS, DeadLetterFilter
from notify.archive.store import DeadLetterStore, Purge, Reveal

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
