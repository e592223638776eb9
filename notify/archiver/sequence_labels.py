"""Adds the application's labels to the webhook that reports the end of a sequence.

A sequence is a series of timed notifications (steps), such as reminders. Its labels, the key-value
pairs that the application attached, are stored only with its steps. So before the archiver
publishes the webhook, it looks for a step: first in the SQL archive, and then in Redis.
"""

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

# Seconds for which Redis is skipped after a failure, so that not every webhook waits for it.
_REDIS_PAUSE: Final = 10.0


class SequenceLabels:
    """Looks up the labels of sequences. Not thread-safe.

    Raises ``StoreUnavailable`` if the archive is down. If only Redis is down, the webhook goes
    without the labels that the archive lacks.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._ask_redis_at = 0.0

    def add_to(self, webhook: Notification) -> Notification:
        """Returns the webhook with the labels of the sequence that it reports, if any are found."""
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
        """Returns the labels of a step that is still queued, or whose record waits in Redis.

        To find the latter, it moves the waiting records to the archive.
        """
        stores = self._stores
        if (plan := stores.sequences.get(id)) and plan.started_at == start:
            # Redis keeps a note, with the labels, of each accepted step until a worker takes it.
            for note in stores.admissions.notes(map(plan.step_id, plan.steps)).values():
                if InternalLabels(note.labels).sequence == id:
                    return note.labels
        move_waiting(stores.stream, stores.database)
        return self._archived(id, start)
