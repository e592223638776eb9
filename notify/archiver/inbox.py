"""The archiver's work for the inbox: stores the items that workers publish."""

import logging
import threading
from collections.abc import Sequence
from typing import Any, Final

from notify.archiver.archiver import Archiver, ArchiverQueue
from notify.archiver.jobs import Job
from notify.broker.topology import INBOX, archiver_queues
from notify.core.inbox import NewItem, decode_item
from notify.errors import LedgerUnavailable, MessageError, StoreUnavailable
from notify.stores import Stores
from notify.telemetry.logs import recurring
from notify.telemetry.metrics import ArchiverMetrics

log = logging.getLogger(__name__)


def _read_item(method: Any, properties: Any, body: bytes) -> NewItem | None:
    """Read a message of the inbox's queue. One that cannot be read is logged, and None."""
    try:
        return decode_item(body)
    except MessageError as error:
        log.error("unreadable inbox item dropped", extra=recurring(problem=str(error)))
        return None


_QUEUE: Final = ArchiverQueue(
    name=INBOX, read=_read_item, items="inbox items", consuming="consuming inbox items"
)


def inbox_jobs(stores: Stores, metrics: ArchiverMetrics, stop: threading.Event) -> dict[str, Job]:
    """Return the job that consumes the inbox's queue, if the site has that queue."""
    settings = stores.settings
    if INBOX not in archiver_queues(settings.queues()):
        return {}
    archive = InboxArchive(stores, metrics)
    return {
        "inbox": lambda on_alive: Archiver(
            settings.broker, archive, stop=stop, queue=_QUEUE, on_alive=on_alive
        ).run()
    }


class InboxArchive:
    """Takes inbox items from the archiver, and drops those of people who were erased since."""

    def __init__(self, stores: Stores, metrics: ArchiverMetrics) -> None:
        self._inbox = stores.inbox
        self._people = stores.people
        self._consent = stores.ledger.consent
        self._metrics = metrics

    def create(self) -> None:
        self._inbox.create()

    def add(self, items: Sequence[NewItem | None]) -> int:
        """Store a batch, and return how many items were new. It may be repeated.

        Raises ``StoreUnavailable``, also without Redis, which alone knows who was erased.
        """
        readable = [*filter(None, items)]
        kept, erased = self._split_erased(readable)
        new = self._inbox.add(kept) if kept else 0
        # An erasure first marks the person and then deletes the items, so one that missed this
        # batch has left its mark by now. ``erased`` may be there from an interrupted attempt.
        if overtaken := [*erased, *self._split_erased(kept)[1]]:
            self._inbox.remove(overtaken)
        for outcome, count in (
            ("stored", new),
            ("duplicate", len(kept) - new),
            ("erased", len(erased)),
            ("unreadable", len(items) - len(readable)),
        ):
            self._metrics.inbox_items.labels(outcome).inc(count)
        return new

    def _split_erased(self, items: Sequence[NewItem]) -> tuple[list[NewItem], list[NewItem]]:
        """Return the items that no erasure covers, and those that one does."""
        try:
            if items and self._consent.state().waiting:
                raise LedgerUnavailable("Redis has lost people, and is not restored yet")
            people = self._people.get_many({each.person_key for each in items})
        except LedgerUnavailable as error:
            raise StoreUnavailable(f"erasures cannot be checked: {error}") from error
        kept: list[NewItem] = []
        erased: list[NewItem] = []
        for each in items:
            covered = people[each.person_key].erased_since(each.created_at)
            (erased if covered else kept).append(each)
        return kept, erased
