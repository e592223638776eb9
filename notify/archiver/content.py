"""The archiver's jobs that store copies of sent messages, and delete them again.

If a site keeps the content of its messages, workers publish a copy of what they send to a RabbitMQ
queue. One job stores these copies in the archive (the SQL database). The other deletes a copy when
it has expired, when its recipient's personal data has been erased, or when the archive has no
record of its message.
"""

import logging
import threading
import time
from collections.abc import Sequence
from typing import Any, Final

from notify.archiver.archiver import Archiver, ArchiverOptions, ArchiverQueue
from notify.core.lifecycle.kept_content import KeptCopy, decode_kept
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.errors import LedgerUnavailable, MessageError, StoreUnavailable
from notify.runtime.telemetry.jobs import Job, repeating
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from notify.stores.archive.content import PAGE, ContentHead
from notify.stores.broker.topology import CONTENT
from notify.stores.erased_content import are_erased
from notify.stores.erasure_check import require_all_erasures

log = logging.getLogger(__name__)

_SWEEP_SECONDS: Final = 30.0
_UNUSED_SECONDS: Final = 3600.0
# How long a copy may lack its record, to allow for clock skew and for a commit in progress.
_RECORD_MICROS: Final = 60_000_000
# Batches are small, because one AMQP message holds many copies, and up to a few megabytes.
_OPTIONS: Final = ArchiverOptions(batch_size=8, batch_wait=0.05)


def _read_copies(method: Any, properties: Any, body: bytes) -> list[KeptCopy] | None:
    try:
        return decode_kept(body)
    except MessageError as error:
        log.error("unreadable content dropped", extra=recurring(problem=str(error)))
        return None


_QUEUE: Final = ArchiverQueue(
    name=CONTENT, read=_read_copies, items="copies of content", consuming="consuming content"
)


def content_jobs(stores: Stores, metrics: ArchiverMetrics, stop: threading.Event) -> dict[str, Job]:
    """Returns the job that deletes content and, if the site keeps any, the job that stores it."""
    settings, archive = stores.settings, ContentArchive(stores, metrics)
    pause = stores.database.write_pause
    jobs = {
        "expiry of content": repeating(
            lambda: archive.sweep() and not stop.wait(pause), _SWEEP_SECONDS, stop
        )
    }
    if settings.keeps_content:
        jobs["content"] = lambda on_alive: Archiver(
            settings.broker, archive, stop=stop, queue=_QUEUE, options=_OPTIONS, on_alive=on_alive
        ).run()
    return jobs


class ContentArchive:
    """Stores copies of sent messages unless their recipient was erased, and deletes old copies.

    Several archivers may do this at once.
    """

    def __init__(self, stores: Stores, metrics: ArchiverMetrics) -> None:
        self._stores = stores
        self._metrics = metrics
        self._dropped = metrics.content_dropped
        # The ``seq`` of the last copy that ``sweep`` has checked. A new process starts at 0 and
        # checks the whole table, which may have been restored from a snapshot.
        self._checked = 0
        self._is_counted = False
        # If the site keeps no content and the table is empty, ``sweep`` rests until this time.
        self._unused_until = 0.0
        for reason in ("erased", "no_record", "over_budget", "unreadable"):
            self._dropped.labels(reason)

    def create(self) -> None:
        self._stores.content.create()

    def add(self, batches: Sequence[Sequence[KeptCopy] | None]) -> int:
        """Stores the copies in some AMQP messages, and returns how many were new. Safe to repeat.

        None stands for an unreadable message. Raises ``StoreUnavailable``, also if Redis is down,
        because only Redis knows who has been erased.
        """
        table, copies = self._stores.content, [copy for each in batches for copy in each or ()]
        # Recompute the table's stored total size once, since a restore may have left it wrong.
        if not self._is_counted:
            table.recount()
            self._is_counted = True
        erased = self._erased(copies)
        new = table.add([each for each, gone in zip(copies, erased, strict=True) if not gone])
        # Check again, in case an erasure ran meanwhile. An erasure writes its mark to Redis before
        # it deletes content, so if it missed this batch, its mark is visible by now. Check all
        # copies, because an interrupted earlier attempt may have stored any of them.
        erased = self._erased(copies)
        if covered := [each for each, gone in zip(copies, erased, strict=True) if gone]:
            table.remove(table.numbers_of(covered))
        self._metrics.content_stored.inc(new)
        self._dropped.labels("erased").inc(len(covered))
        self._dropped.labels("unreadable").inc(sum(each is None for each in batches))
        budget = self._stores.settings.archive.content_budget
        self._dropped.labels("over_budget").inc(table.remove_excess(budget))
        return new

    def sweep(self) -> bool:
        """Deletes a page of copies that have expired, belong to erased people or have no record.

        Returns whether there may be more. Raises ``Unavailable``.
        """
        stores, now = self._stores, site_now()
        if time.monotonic() < self._unused_until:
            return False
        if (table := stores.content).is_empty():
            if not stores.settings.keeps_content:
                self._unused_until = time.monotonic() + _UNUSED_SECONDS
            return False
        if table.remove_expired(now) == PAGE:
            return True
        # Records reach the archive through a stream in Redis, and a copy is published after its
        # record is written. So a copy that is older than the stream's oldest entry should have its
        # record in the archive.
        archived_until = micros(min(now, stores.stream.oldest() or now)) - _RECORD_MICROS
        if not (page := table.heads(self._checked, archived_until)):
            return False
        orphans = [head.seq for head, has_record in page if not has_record]
        self._dropped.labels("no_record").inc(table.remove(orphans))
        heads = [head for head, has_record in page if has_record]
        erased = [e.seq for e, gone in zip(heads, self._erased(heads), strict=True) if gone]
        self._dropped.labels("erased").inc(table.remove(erased))
        self._checked = page[-1][0].seq
        return len(page) == PAGE

    def _erased(self, copies: Sequence[KeptCopy | ContentHead]) -> list[bool]:
        if not copies:
            return []
        try:
            # This raises while Redis has lost data and may lack an erasure.
            require_all_erasures(self._stores)
            return are_erased(copies, self._stores)
        except LedgerUnavailable as error:
            raise StoreUnavailable(f"erasures cannot be checked: {error}") from error
