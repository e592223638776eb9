"""The archive: records and dead letters in an SQL database, and the process that puts them there.

Start with ``store``, which adds, finds, counts and purges letters. Below it are ``database``
(transactions), ``schema``, ``letters`` (rows) and ``search`` (queries). ``archiver`` is the
process; it reads RabbitMQ through ``consumer`` and runs ``retention``. ``erasing`` removes one
person, and ``copying`` moves the archive to another database.

``records`` has the record of every notification; ``mover`` brings those of workers from Redis.

``receipts`` matches the providers' receipts with records, and ``settling`` carries out what follows
from them. ``callbacks`` is the outbox for applications. ``jobs`` runs the archiver's threads.

Called by ``batches``, which keeps its tables in the same database, and by ``operations``,
``testing`` and ``cli``. Workers never load it.

Touches SQLite or PostgreSQL, through SQLAlchemy and Alembic. The archiver also consumes the queue
``notify.dead`` with pika, and republishes through ``broker``.
"""

from notify.archive.erasing import Erasure, Mention, PrivacyStore
from notify.archive.letters import ArchivedLetter
from notify.archive.migrations import NEWEST as SCHEMA
from notify.archive.records import ActivityCount, RecordFilter, RecordPage, RecordStore
from notify.archive.search import COUNTABLE, LABEL, SPANS, Filter
from notify.archive.store import Purge, Reveal, Store

__all__ = [
    "COUNTABLE",
    "LABEL",
    "SCHEMA",
    "SPANS",
    "ActivityCount",
    "ArchivedLetter",
    "Erasure",
    "Filter",
    "Mention",
    "PrivacyStore",
    "Purge",
    "RecordFilter",
    "RecordPage",
    "RecordStore",
    "Reveal",
    "Store",
]
