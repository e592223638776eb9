"""The record: one row for each generation of every notification, sent and dead alike.

``store`` is the entry point. ``writing`` merges results, ``search`` builds queries, and ``rows``
converts between records and rows.
"""

from notify.stores.archive.records.rows import STATES
from notify.stores.archive.records.search import RecordFilter, RecordPage
from notify.stores.archive.records.store import RecordStore
from notify.stores.archive.records.sums import ActivityCount

__all__ = ["STATES", "ActivityCount", "RecordFilter", "RecordPage", "RecordStore"]
