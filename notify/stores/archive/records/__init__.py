"""Stores a record of what became of every notification, whether it was sent or has failed.

A record has the state, the times and the failed attempts, but no content. An id has one record for
each *generation*: the first send is generation 1, and sending it again starts the next.

``store`` is the entry point. ``writing`` merges new outcomes into the stored records, ``search``
builds queries, and ``rows`` converts between records and rows.
"""

from notify.stores.archive.records.rows import STATES
from notify.stores.archive.records.search import RecordFilter, RecordPage
from notify.stores.archive.records.store import RecordStore
from notify.stores.archive.records.sums import ActivityCount

__all__ = ["STATES", "ActivityCount", "RecordFilter", "RecordPage", "RecordStore"]
