"""Gives a restored archive the ledger's results, where it has no record or an outdated one.

Once the ledger has forgotten their ids, a replay or a repeat would otherwise send them again.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from notify.archiver.health import is_archive_restored
from notify.archiver.mover import move_waiting
from notify.core.lifecycle.callbacks import callback_for, is_reported
from notify.core.lifecycle.heartbeats import HEARTBEAT_ID
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import DEAD_STATES, StatusEvidence, derive_state
from notify.core.time.times import EPOCH
from notify.maintenance.recovery import descriptions
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.stores import Stores
from notify.stores.archive.records.scanning import close_replayed_letters, latest_records
from notify.stores.archive.records.usage_gaps import record_restore
from notify.stores.ledger import LedgerEntry


def copy_results(stores: Stores, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Copies to a restored archive the results that only the ledger has.

    It must precede ``advance_change_counter``, after which nothing shows the restore.
    """
    if not is_archive_restored(stores):
        return
    began = stores.ledger.now()
    if apply:
        record_restore(stores.database, began)
        move_waiting(stores.stream, stores.database)
    for page in latest_records(stores.database, EPOCH):
        unsent = {e.id: e for e in page if e.state in (State.WAITING, *DEAD_STATES)}
        entries = stores.ledger.records(unsent)
        newer = [*filter(None, (_newer(unsent[id], each, stores) for id, each in entries.items()))]
        if apply and newer:
            close_replayed_letters(stores.database, newer)
            stores.records.add(newer)
        yield from (Repair(RepairAction.COPY_RESULT, each.id, each.state) for each in newer)
        examined(len(page))
    for ids in stores.ledger.partitions.scan_ids("n"):
        missing = [*_missing(ids, began, stores)]
        if apply and missing:
            stores.records.add(missing)
        yield from (Repair(RepairAction.COPY_RESULT, each.id, each.state) for each in missing)
        examined(len(ids))


def _missing(ids: list[str], before: datetime, stores: Stores) -> Iterator[NotificationRecord]:
    """Yields records for the results that only the ledger has. Of a sent notification, that knows
    neither the channel nor the recipient."""
    archived = stores.records.get_many(ids)
    unknown = [id for id in ids if not archived[id] and not id.startswith(HEARTBEAT_ID)]
    oldest = before - timedelta(seconds=stores.settings.archive.keep_sent)
    for entry in stores.ledger.records(unknown).values():
        is_erased = entry.step and not entry.details
        if oldest < entry.changed_at < before and not is_erased:
            bare = descriptions.of_entry(entry, None)
            waiting = replace(bare, generation=entry.generation, state=State.WAITING)
            if record := _newer(waiting, entry, stores):
                yield record


def _newer(
    record: NotificationRecord, entry: LedgerEntry, stores: Stores
) -> NotificationRecord | None:
    """Returns the record of the ledger's result, if that follows the archived one."""
    state = derive_state(StatusEvidence(ledger=entry.progress))
    if state is None or state in (State.QUEUED, State.SENDING):
        state = State.WAITING
    is_replay = entry.generation > record.generation
    has_ended = entry.generation == record.generation and record.state is State.WAITING != state
    if not (is_replay or has_ended):
        return None
    attempts = entry.attempts or record.attempts
    result = replace(
        record,
        generation=entry.generation,
        state=state,
        created_at=entry.progress.first_queued or record.created_at,
        changed_at=entry.changed_at,
        sent_at=entry.changed_at if state is State.SENT else None,
        provider=entry.provider or record.provider,
        provider_id=entry.provider_id or None,
        reason=entry.progress.reason or None,
        code=None,
        attempts=tuple(each for each in attempts if each["generation"] == entry.generation),
    )
    # The lost archive has told the application, unless a dead letter is still on its way.
    was_told = is_reported(result) and (
        state not in DEAD_STATES or stores.ledger.record(callback_for(result).id)
    )
    return replace(result, callback=None) if was_told else result
