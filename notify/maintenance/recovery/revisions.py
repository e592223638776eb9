"""Turns ``lost`` into ``unknown`` where new evidence shows that it may have been sent."""

from collections.abc import Iterator
from dataclasses import asdict, replace
from datetime import UTC

from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.maintenance.recovery import descriptions
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.stores.ledger import HistoryEntry, LedgerEntry
from notify.stores.ledger.recovery import FinalState


def revise_lost(evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Changes ``lost`` to ``unknown`` for the notifications that may have been sent after all.

    It must precede ``keep``, after which the restore no longer counts as news.
    """
    stores = evidence.stores
    if not (evidence.restored and (evidence.unnoticed_since or evidence.queues)):
        return
    for size, page in stores.ledger.unsent():
        entries = [entry for entry, _ in page if entry.is_lost and _is_doubtful(entry, evidence)]
        archived, endings = stores.records.get_many([each.id for each in entries]), []
        for entry in entries:
            records = archived[entry.id]
            # The archive may know better. A routed one is an item, and was judged by its digest.
            if not any(
                each.generation > entry.generation or each.sent_at or each.state is State.ROUTED
                for each in records
            ):
                record = descriptions.of_entry(entry, records[-1] if records else None)
                endings.append(_as_unknown(record, entry, evidence))
        ids = stores.ledger.end_recovered(endings) if apply else {e.record.id for e in endings}
        yield from (Repair(RepairAction.END_UNKNOWN, id, "it had ended as lost") for id in ids)
        examined(size)


def _is_doubtful(entry: LedgerEntry, evidence: LossEvidence) -> bool:
    """Whether a notification that has ended as lost may have been sent.

    Either a recovery has judged it without knowing of the restore, or it is from the snapshot of a
    lost host, on which a repeat may have sent it.
    """
    if evidence.stores.ledger.partitions.of(entry.id) not in evidence.restored:
        return False
    if evidence.unnoticed_since and entry.changed_at >= evidence.unnoticed_since:
        return True
    channel, _, priority = entry.queue.partition(".")
    return evidence.queues.cover(channel, priority, entry.changed_at)


def _as_unknown(
    record: NotificationRecord, entry: LedgerEntry, evidence: LossEvidence
) -> FinalState:
    last = HistoryEntry(
        generation=entry.generation,
        attempt=entry.attempt,
        at=evidence.now.astimezone(UTC).isoformat(timespec="milliseconds"),
        provider="",
        outcome="unknown",
        reason=Reason.LEDGER_LOST,
        detail="its message was lost, and Redis has lost data",
    )
    earlier = (each for each in record.attempts if each.get("reason") != Reason.LOST)
    unknown = replace(
        record,
        state=State.UNKNOWN,
        reason=Reason.UNKNOWN_OUTCOME,
        attempts=(*earlier, asdict(last)),
        changed_at=evidence.now,
    )
    kept = evidence.retention(record.channel).total_seconds()
    return FinalState(record=unknown, seen=entry, kept=kept)
