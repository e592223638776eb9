"""The archiver's jobs that store and delete the items of the in-app inbox.

Workers deliver an in-app notification by publishing an item to a RabbitMQ queue, and one job stores
these items in the SQL database. An item is dropped if, while it was queued, it was deleted, its
notification was withdrawn by the sender, or its recipient's personal data was erased. The other job
deletes the stored items of withdrawn notifications.
"""

import logging
import threading
from collections.abc import Sequence
from typing import Any, Final

from notify.archiver.archiver import Archiver, ArchiverQueue
from notify.archiver.withdrawals import Withdrawals, are_withdrawn
from notify.core.workflows.inbox import NewItem, decode_item
from notify.errors import LedgerUnavailable, MessageError, StoreUnavailable
from notify.runtime.telemetry.jobs import Job, repeating
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from notify.stores.broker.topology import INBOX, archiver_queues
from notify.stores.erasure_check import require_all_erasures

log = logging.getLogger(__name__)

_WITHDRAWAL_SECONDS: Final = 1.0


def _read_item(method: Any, properties: Any, body: bytes) -> NewItem | None:
    """Decodes a message of the inbox's queue. Logs an unreadable one, and returns None for it."""
    try:
        return decode_item(body)
    except MessageError as error:
        log.error("unreadable inbox item dropped", extra=recurring(problem=str(error)))
        return None


_QUEUE: Final = ArchiverQueue(
    name=INBOX, read=_read_item, items="inbox items", consuming="consuming inbox items"
)


def inbox_jobs(stores: Stores, metrics: ArchiverMetrics, stop: threading.Event) -> dict[str, Job]:
    """Returns the job for withdrawals, and the job for the inbox's queue if that is configured."""
    settings, withdrawals = stores.settings, Withdrawals(stores)
    pause = stores.database.write_pause
    jobs = {
        "withdrawals": repeating(
            lambda: withdrawals.step() and not stop.wait(pause), _WITHDRAWAL_SECONDS, stop
        )
    }
    if INBOX not in archiver_queues(settings.queues()):
        return jobs
    archive = InboxArchive(stores, metrics)
    return jobs | {
        "inbox": lambda on_alive: Archiver(
            settings.broker, archive, stop=stop, queue=_QUEUE, on_alive=on_alive
        ).run()
    }


class InboxArchive:
    """Stores batches of inbox items, except those that were deleted or erased while queued."""

    def __init__(self, stores: Stores, metrics: ArchiverMetrics) -> None:
        self._stores = stores
        self._inbox = stores.inbox
        self._people = stores.people
        self._deletions = stores.inbox_deletions
        self._changes = stores.inbox_changes
        self._metrics = metrics

    def create(self) -> None:
        self._inbox.create()

    def add(self, items: Sequence[NewItem | None]) -> int:
        """Stores a batch, and returns how many items were new. Safe to repeat.

        Raises ``StoreUnavailable``, also if Redis is down, because only Redis knows which items
        must be dropped.
        """
        readable = [*filter(None, items)]
        dropped = self._to_drop(readable)
        kept = [each for index, each in enumerate(readable) if index not in dropped]
        new = self._inbox.add(kept) if kept else 0
        # Check again, in case an erasure or a deletion ran meanwhile. Each writes a mark to Redis
        # before it deletes items, so if it missed this batch, its mark is visible by now. Also
        # remove the dropped items, which an interrupted earlier attempt may have stored.
        overtaken = [readable[index] for index in dropped]
        if overtaken := overtaken + [kept[index] for index in self._to_drop(kept)]:
            self._inbox.remove(overtaken)
        self._changes.announce(each.person_key for each in readable)
        for outcome, count in (
            ("stored", new),
            ("duplicate", len(kept) - new),
            *((why, [*dropped.values()].count(why)) for why in ("erased", "deleted")),
            ("unreadable", len(items) - len(readable)),
        ):
            self._metrics.inbox_items.labels(outcome).inc(count)
        return new

    def _to_drop(self, items: Sequence[NewItem]) -> dict[int, str]:
        """Returns "erased" or "deleted" by the index of each item that must not be stored."""
        if not items:
            return {}
        try:
            # This raises while Redis, after a loss of data, may not know of every erasure.
            require_all_erasures(self._stores)
            people = self._people.get_many({each.person_key for each in items})
            deleted = self._deletions.cover(
                [(each.person_key, each.item.id, each.created_at) for each in items]
            )
            withdrawn = are_withdrawn(items, self._stores)
        except LedgerUnavailable as error:
            raise StoreUnavailable(f"erasures cannot be checked: {error}") from error
        dropped = {}
        for index, each in enumerate(items):
            if people[each.person_key].erased_since(each.created_at):
                dropped[index] = "erased"
            elif deleted[index] or withdrawn[index]:
                dropped[index] = "deleted"
        return dropped
