"""Gives a ledger that has lost keys the results that the archive has.

A repeated request, or a restored run, then sends nothing a second time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from notify.core.lifecycle.logged_send_at import lost_send_time
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import CLOSED_STATES, DEAD_STATES
from notify.core.outcomes import Reason
from notify.core.time.times import EPOCH
from notify.core.workflows.runs import PERSON
from notify.maintenance.recovery.endings import mark_ancestors
from notify.maintenance.recovery.evidence import LossEvidence, is_behind
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.schedules.store import Schedules
from notify.stores.archive.letters.rows import REPLAYED
from notify.stores.archive.records.scanning import latest_records, letter_summaries
from notify.stores.cancellations import not_cancelled
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.recovery import FinalState


def restore_results(
    evidence: LossEvidence, *, apply: bool, examined: OnExamined
) -> Iterator[Repair]:
    stores = evidence.stores
    if max(evidence.intact_since.values()) < evidence.horizon:
        return
    for page in latest_records(stores.database, evidence.horizon):
        doubtful = [
            each
            for each in page
            if not evidence.knows_all_since(each.id, each.sent_at or each.changed_at)
            and evidence.seconds_left(each) > 0
        ]
        while doubtful:
            lacking = [*_lacking(doubtful, evidence)]
            written = {each.record.id for each in lacking}
            if apply:
                mark_ancestors([each for each in lacking if not each.has_letter], evidence)
                written = stores.ledger.end_recovered(lacking)
            for record in (each.record for each in lacking if each.record.id in written):
                yield Repair(RepairAction.RESTORE_RESULT, record.id, record.state)
            # A running worker may have changed an entry since it was read.
            seen = {e.record.id: e.seen for e in lacking if e.record.id not in written}
            entries = stores.ledger.records(seen) if seen else {}
            doubtful = [e for e in doubtful if e.id in seen and entries.get(e.id) != seen[e.id]]
        examined(len(page))


def _lacking(records: Sequence[NotificationRecord], evidence: LossEvidence) -> Iterator[FinalState]:
    stores, ids = evidence.stores, [each.id for each in records]
    entries, notes = stores.ledger.records(ids), stores.ledger.admissions(ids)
    letters = letter_summaries(stores.database, ids)
    # Without an attempt, it has never had an entry, unless it is a send_at that is still cancelled.
    untried = [each for each in records if each.state in DEAD_STATES and not each.attempts]
    unclaimed = {each.id for each in not_cancelled(untried, stores)}
    # A lost send_at has no entry either while it is scheduled again.
    if lost := [each.id for each in records if lost_send_time(each.attempts)]:
        with Schedules(stores.settings) as schedules:
            unclaimed |= {each.name for each in schedules.read(lost) if each.definition}
    for record in records:
        entry, note = entries.get(record.id), notes.get(record.id)
        letter = letters.get((record.id, record.generation))
        is_refuted = entry is not None and _is_refuted(entry, record)
        if not (is_refuted or is_behind(entry, record)) or record.id in unclaimed:
            continue
        has_moved_on = entry and evidence.knows_all_since(record.id, entry.changed_at)
        is_replayed = letter and letter.state == REPLAYED
        if (has_moved_on and not is_refuted) or is_replayed:  # its message decides
            continue
        if record.state is State.UNDELIVERED and record.sent_at is None:  # it has a dead letter
            record = replace(record, state=State.UNKNOWN, reason=Reason.UNKNOWN_OUTCOME)
        yield FinalState(
            record=record,
            seen=entry,
            kept=evidence.seconds_left(record),
            content_hash=source.content_hash if (source := letter or note) else "",
            request_hash=note.request_hash if note else "",
            is_archived=True,
            has_letter=letter is not None,
        )


def _is_refuted(entry: LedgerEntry, record: NotificationRecord) -> bool:
    """Whether the ledger has given up on something whose result the archive has."""
    has_result = record.sent_at is not None or record.state in CLOSED_STATES
    # On a cluster, a worker learns of a hold after its claim, and then gives that back.
    is_released = entry.state == State.SENDING and entry.lease_until == EPOCH
    is_guess = is_released or entry.is_lost or entry.state == State.UNKNOWN
    return has_result and is_guess and entry.generation <= record.generation


def drop_digests(evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Closes the restored digests that have been sent since, and deletes erased people's."""
    stores, since = evidence.stores, evidence.home_intact_since
    retention = evidence.retention(PERSON).total_seconds()
    for page in stores.digests.scan():
        restored = [each for each in page if each.opened_at < since]
        records = stores.records.get_many([each.id for each in restored])
        people = stores.people.get_many({each.person for each in restored})
        for digest in restored:
            ended = [e for e in records[digest.id] if e.state in CLOSED_STATES]
            if people[digest.person].erased_since(digest.opened_at):
                if apply:
                    stores.digests.erase(digest.person, only=digest.id)
                yield Repair(RepairAction.DROP_STOPPED, digest.id, "its person was erased")
            elif digest.closed_at is None and ended and ended[-1].changed_at < since:
                if apply:
                    stores.digests.close(digest.id, retention=retention)
                yield Repair(RepairAction.DROP_FINISHED, digest.id, ended[-1].state)
        examined(len(page))
