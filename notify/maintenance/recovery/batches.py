"""Reports the batches whose rows were in a lost queue. Only their sources have those rows."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from notify.batches.batch import CANCELLED, FINISHED, PRIORITY, RUNNING, Batch
from notify.batches.outcomes import WAITING, count_outcomes
from notify.batches.store import BatchStore
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import Repair, RepairAction
from notify.operations.batches import why_not_rewound

_PAGE: Final = 100


def incomplete_batches(evidence: LossEvidence) -> Iterator[Repair]:
    batches, before = BatchStore(evidence.stores.database), None
    while evidence.queues and (page := batches.latest(_PAGE, before=before)):
        for batch in (each for each in page if _was_queued(each, evidence)):
            # Counting would finish a published batch, and a report must change nothing.
            counts = count_outcomes(replace(batch, state=RUNNING), evidence.stores)
            if waiting := counts.rows[WAITING]:
                yield Repair(
                    RepairAction.CHECK_BATCH, batch.name, _advice(batch, waiting, evidence)
                )
        before = page[-1].created_at


def _advice(batch: Batch, waiting: int, evidence: LossEvidence) -> str:
    lost, since = f"up to {waiting} of its rows are lost", max(evidence.intact_since.values())
    if "path" not in batch.source:
        return lost
    settings = evidence.stores.settings
    is_configured = batch.published.keys() <= settings.channels.keys()
    if is_configured and not why_not_rewound(batch, settings, evidence.now, since):
        return f"{lost}: notify batch resume {batch.name} --from-start"
    return (
        f"{lost} or were sent unrecorded; list them, to compare with the provider's log:"
        f" notify batch show {batch.name} --outcomes -"
    )


def _was_queued(batch: Batch, evidence: LossEvidence) -> bool:
    """Whether a batch may have had rows in a lost queue.

    False for a replay, whose rows have entries in the ledger, and are ended like any others.
    """
    begun, last = batch.created_at or evidence.now, batch.changed_at or evidence.now
    if batch.is_replay or batch.state in (CANCELLED, FINISHED) or last < evidence.horizon:
        return False
    queues = ((channel, each) for channel in batch.published for each in (PRIORITY, "urgent"))
    return any(evidence.queues.cover(*each, begun) for each in queues)
