"""The order of a recovery's steps, and what no recovery can know."""

from collections.abc import Iterator

from notify.archiver.mover import move_waiting
from notify.broker.topology import INBOX, RECEIPTS
from notify.operations.recovery.archive import advance_change_counter, reconcile_archive
from notify.operations.recovery.batches import incomplete_batches
from notify.operations.recovery.endings import end_stranded, resend_callbacks
from notify.operations.recovery.evidence import LossEvidence, keep
from notify.operations.recovery.facts import restore_facts
from notify.operations.recovery.possibly_lost import PossibleLosses
from notify.operations.recovery.repairs import OnExamined, Repair, RepairAction
from notify.operations.recovery.results import drop_digests, restore_results
from notify.operations.recovery.schedules import due_schedules, reconcile_schedules
from notify.operations.recovery.stale_records import copy_results


def recover(evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Yields each repair once it is made, or what it would be. Raises ``Unavailable``."""
    stores = evidence.stores
    evidence = keep(evidence) if apply else evidence
    has_lost = bool(evidence.queues) or evidence.has_redis_lost
    for repair in _repairs(evidence, apply, examined):
        has_lost = True
        yield repair
    if has_lost:
        yield from incomplete_batches(evidence)
        yield from due_schedules(stores)
    if apply and evidence.queues.times:
        stores.queue_losses.forget(evidence.queues)
    for suspect in PossibleLosses(evidence, examined):
        yield Repair(RepairAction.POSSIBLY_LOST, suspect.id, suspect.queues[0])


def _repairs(evidence: LossEvidence, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """What stops a send comes first, then the results. Only what neither explains is lost."""
    stores = evidence.stores
    yield from copy_results(stores, apply=apply, examined=examined)
    # If all stores come from one backup, none of them shows that the archive is old.
    is_whole_host = evidence.queues and evidence.has_redis_lost
    restored_at = min([evidence.now, *evidence.queues.times.values()]) if is_whole_host else None
    yield from advance_change_counter(
        stores, apply=apply, examined=examined, restored_at=restored_at
    )
    yield from restore_facts(stores, apply=apply, examined=examined)
    if apply and (evidence.queues or evidence.has_redis_lost):
        move_waiting(stores.stream, stores.database)
    yield from reconcile_archive(stores, apply=apply, examined=examined)
    yield from restore_results(evidence, apply=apply, examined=examined)
    yield from reconcile_schedules(stores, apply=apply, examined=examined)
    for step in (drop_digests, end_stranded, resend_callbacks):
        yield from step(evidence, apply=apply, examined=examined)


def caveats(evidence: LossEvidence) -> Iterator[str]:
    """Yields sentences about what may be lost without appearing among the repairs."""
    losses = evidence.queues
    if losses:
        yield (
            "Notify has no note of what Client, a command or a schedule published and no"
            " worker saw. If that was lost, it is not listed; send it again with the same ids."
            " Leave out what was cancelled or erased since, because that would count as new."
        )
    if any(losses.of_queue(each, evidence.horizon) for each in (INBOX, RECEIPTS)):
        yield "Inbox items and receipts that waited for the archiver are lost, and not listed."
    if evidence.has_redis_lost:
        yield (
            "If the archive was restored too, then opt-outs, erasures, cancellations and"
            " revocations of keys since the backup are unknown: repeat them before you start"
            " Notify. What is due at the start may then have been sent already."
        )
