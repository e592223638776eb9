"""Finds the labels for the callback that reports a sequence's ending. Only its steps have them."""

import time
from collections.abc import Mapping
from datetime import datetime
from typing import Final

from notify.archiver.mover import move_waiting
from notify.core.labels import SEQUENCE_LABEL, InternalLabels
from notify.core.lifecycle.callbacks import reported_sequence, with_step_labels
from notify.core.notification import Notification
from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.archive.records import RecordFilter

# After a failure, Redis is not asked for so many seconds, or each callback would wait for it.
_REDIS_PAUSE: Final = 10.0


class SequenceLabels:
    """For one thread. It raises ``StoreUnavailable``, but does without Redis if that is down."""

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._ask_redis_at = 0.0

    def add_to(self, webhook: Notification) -> Notification:
        id, start = reported_sequence(webhook)
        labels = self._archived(id, start)
        if labels is None and time.monotonic() >= self._ask_redis_at:
            try:
                labels = self._in_redis(id, start)
            except LedgerUnavailable:
                self._ask_redis_at = time.monotonic() + _REDIS_PAUSE
        return with_step_labels(webhook, labels or {})

    def _archived(self, id: str, start: datetime) -> Mapping[str, str] | None:
        wanted = RecordFilter(labels={SEQUENCE_LABEL: id}, since=start, limit=1)
        return next((each.labels for each in self._stores.records.find(wanted).records), None)

    def _in_redis(self, id: str, start: datetime) -> Mapping[str, str] | None:
        """Reads the note of a step that is still queued, or else the records that wait in Redis."""
        stores = self._stores
        if (plan := stores.sequences.get(id)) and plan.started_at == start:
            for note in stores.admissions.notes(map(plan.step_id, plan.steps)).values():
                if InternalLabels(note.labels).sequence == id:
                    return note.labels
        move_waiting(stores.stream, stores.database)
        return self._archived(id, start)
