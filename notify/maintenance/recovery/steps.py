"""The order of a recovery's steps, and what no recovery can know."""

import os
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path

from notify.archiver.changes import ChangeKeeper
from notify.archiver.mover import move_waiting
from notify.archiver.restores import advance_counters
from notify.core.time.times import utc
from notify.errors import LedgerUnavailable
from notify.maintenance.recovery.archive import advance_change_counter, reconcile_archive
from notify.maintenance.recovery.batches import incomplete_batches
from notify.maintenance.recovery.endings import end_stranded, resend_callbacks
from notify.maintenance.recovery.evidence import LossEvidence, gather_of_redis, keep
from notify.maintenance.recovery.lost_changes import restore_erasure_notes, restore_lost_changes
from notify.maintenance.recovery.lost_send_ats import end_lost_send_ats
from notify.maintenance.recovery.possibly_lost import PossibleLosses
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.maintenance.recovery.results import drop_digests, restore_results
from notify.maintenance.recovery.revisions import revise_lost
from notify.maintenance.recovery.schedule_copy import ScheduleCopy
from notify.maintenance.recovery.schedules import (
    due_schedules,
    reconcile_schedules,
    record_uncovered,
)
from notify.maintenance.recovery.stale_records import copy_results
from notify.schedules.files import copy_path, read_head
from notify.stores import Stores
from notify.stores.broker.topology import INBOX, RECEIPTS, REPLIES, work_queue
from notify.stores.directory.loss_watch import HOLD_REMEDY


def recover(evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Yields each repair once it is made, or what it would be. Raises ``Unavailable``."""
    stores = evidence.stores
    yield from revise_lost(evidence, apply=apply, examined=examined)
    if apply:
        record_uncovered(evidence)
        evidence = keep(evidence)
    # A loss during this recovery needs another one.
    last_loss = stores.ledger.health().intact_since or evidence.now
    has_lost = bool(evidence.queues) or evidence.has_redis_lost
    copy = ScheduleCopy(evidence, apply=apply, examined=examined)
    for repair in _repairs(evidence, copy, apply, examined):
        has_lost = True
        yield repair
    if has_lost:
        yield from incomplete_batches(evidence)
        yield from due_schedules(stores, without=copy.names)
    if apply and has_lost:
        _end_hold(evidence)
        with suppress(LedgerUnavailable):  # The archiver tries again.
            advance_counters(stores)
    yield from restore_erasure_notes(evidence, apply=apply, examined=examined)
    if apply and evidence.queues.times:
        stores.queue_losses.forget(evidence.queues)
    if apply and evidence.is_after_restore:
        stores.ledger.restore.review_losses(last_loss)
    for suspect in PossibleLosses(evidence, examined):
        yield Repair(RepairAction.POSSIBLY_LOST, suspect.id, suspect.queues[0])


def restore_redis(stores: Stores, examined: OnExamined) -> None:
    """The archiver's part of a recovery, which ends the hold of an unmarked copy.

    It ends no notification, and does not need RabbitMQ. Raises ``Unavailable``.
    """
    evidence = gather_of_redis(stores)
    if evidence.wait.is_marked or not evidence.wait.is_held:
        return
    record_uncovered(evidence)
    evidence = keep(evidence)
    repairs = chain(
        restore_lost_changes(stores, apply=True, examined=examined),
        restore_results(evidence, apply=True, examined=examined),
        reconcile_schedules(stores, apply=True, examined=examined),
        drop_digests(evidence, apply=True, examined=examined),
    )
    deque(repairs, maxlen=0)
    _end_hold(evidence)
    deque(restore_erasure_notes(evidence, apply=True, examined=examined), maxlen=0)


def _end_hold(evidence: LossEvidence) -> None:
    stores = evidence.stores
    if not evidence.wait.is_held:
        return
    if not stores.ledger.restore.end_hold(evidence.wait):
        raise LedgerUnavailable(f"a store was replaced during the recovery; run: {HOLD_REMEDY}")
    ChangeKeeper(stores.change_sync, stores.database, archiver=False).catch_up()


def _repairs(
    evidence: LossEvidence, copy: ScheduleCopy, apply: bool, examined: OnExamined
) -> Iterator[Repair]:
    """Runs the steps of a recovery in order, and yields their repairs.

    What stops a send comes first, then the results. Only what neither explains is lost.
    """
    stores = evidence.stores
    yield from copy_results(stores, apply=apply, examined=examined)
    # If all stores come from one backup, none of them shows that the archive is old.
    is_whole_host = evidence.queues and evidence.has_redis_lost
    restored_at = min([evidence.now, *evidence.queues.times.values()]) if is_whole_host else None
    yield from advance_change_counter(
        stores, apply=apply, examined=examined, restored_at=restored_at
    )
    yield from restore_lost_changes(stores, apply=apply, examined=examined)
    if apply and (evidence.queues or evidence.has_redis_lost):
        move_waiting(stores.stream, stores.database)
    yield from reconcile_archive(stores, apply=apply, examined=examined)
    yield from restore_results(evidence, apply=apply, examined=examined)
    yield from copy.restore()
    yield from reconcile_schedules(stores, apply=apply, examined=examined, without=copy.names)
    yield from end_lost_send_ats(evidence, apply=apply, examined=examined, restored=copy.names)
    for step in (drop_digests, end_stranded, resend_callbacks):
        yield from step(evidence, apply=apply, examined=examined)


def caveats(evidence: LossEvidence) -> Iterator[str]:
    """Yields sentences about what may be lost without appearing among the repairs."""
    losses = evidence.queues
    if evidence.has_waited:
        yield (
            "Redis was in use with another archive. This recovery makes this host's archive the"
            " site's, and lets its archiver start. What only the other one has is not copied."
        )
    if losses:
        yield (
            "Notify has no note of what Client, a command or a schedule published and no"
            " worker saw. If that was lost, it is not listed; send it again with the same ids."
            " Leave out what was cancelled or erased since, because that would count as new."
        )
    if losses and not evidence.has_redis_lost:
        yield (
            "Nothing shows that Redis was restored. If it was, from a provider's snapshot or a"
            " backup of 0.5 or earlier, add --redis-restored before any request is repeated."
        )
    if any(losses.of_queue(each, evidence.horizon) for each in (INBOX, RECEIPTS)):
        yield "Inbox items and receipts that waited for the archiver are lost, and not listed."
    carriers = (REPLIES, work_queue("webhook", "normal"))
    if evidence.stores.settings.forwards_replies and any(
        losses.of_queue(each, evidence.horizon) for each in carriers
    ):
        yield (
            "SMS replies that had not reached the application are lost, and may not be listed."
            " Look them up at the provider."
        )
    path = copy_path(evidence.stores.settings)
    if evidence.is_after_restore and os.access(path, os.F_OK):
        yield (
            "Schedules that were added, edited or resumed after the last"
            f" export{_time_of_copy(path)} may be lost, and are not listed. Neither is a send_at"
            " that the archive did not have. Have the applications repeat those requests, with the"
            " same ids."
        )
    elif evidence.is_after_restore:
        yield (
            f"No copy of the schedules was found at {path}, so none was restored. If you use"
            " schedules or send_at, repeat this command on each host with a beat, or put the"
            f" backup's {path.name} there first. A copy brings back a send_at that has ended as"
            " lost, but none that has ended as unknown."
        )
    if evidence.has_redis_lost:
        yield (
            "If the archive was restored too, then opt-outs, erasures, cancellations and"
            " revocations of keys since the backup are unknown: repeat them before you start"
            " Notify. What is due at the start may then have been sent already."
        )


def _time_of_copy(path: Path) -> str:
    with suppress(OSError), path.open("rb") as file:
        if head := read_head(file):
            return f", at {utc(head[1])} UTC,"
    return ""
