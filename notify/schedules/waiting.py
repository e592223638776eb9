"""Finds the occurrences of a recurring schedule that were published, and are not sent yet."""

from datetime import timedelta
from typing import Final

from notify.config import Settings
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.time.clock import site_now
from notify.schedules.storage.entry import Entry
from notify.stores.ledger import Ledger, LedgerEntry
from notify.stores.ledger.cancellations import ID

_LONGEST_QUIET: Final = timedelta(days=1)


def waiting_occurrences(entry: Entry, ledger: Ledger, settings: Settings) -> list[str]:
    """Returns the ids in the entry's history of which something may still be sent, newest first.

    Redis does not list a topic's runs, so its latest occurrence always counts, and so do all that
    quiet hours may still hold. A file's occurrences are batches, which have states of their own.
    Raises ``LedgerUnavailable``.
    """
    schedule = entry.schedule
    if schedule is None or schedule.origin == "once" or schedule.for_many:
        return []
    remembered = site_now() - timedelta(seconds=settings.retention(schedule.channel or ""))
    fired = {each.id: each.at or each.planned for each in entry.position.history if each.id}
    ids = [id for id, at in fired.items() if at > remembered]
    messages = ledger.messages_so_far(ids)
    records = ledger.records([*ids, *(id for each in messages.values() for id in each)])
    cancelled = ledger.cancellations(*(f"{ID} {id}" for id in ids)) if ids else {}

    def may_wait(id: str) -> bool:
        if any(_is_pending(records.get(each)) for each in (id, *messages.get(id, ()))):
            return True
        if records[id].state != State.ROUTED:
            return False
        if schedule.topic:
            return id == ids[0] or site_now() - fired[id] < _LONGEST_QUIET
        joined = ledger.digests.membership(id)
        return joined is not None and not joined.digest.closed_at

    return [id for id in ids if f"{ID} {id}" not in cancelled and may_wait(id)]


def _is_pending(record: LedgerEntry | None) -> bool:
    """Without a record, it is still in its queue."""
    return record is None or record.progress.state in (*PENDING_STATES, State.SENDING)
