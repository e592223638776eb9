"""Gives Redis the schedules that only this host's copy has.

A beat may be running, so each is compared with the archive before it is written.
"""

from collections.abc import Iterator, Sequence
from datetime import UTC, timedelta
from typing import BinaryIO

from notify.core.time.times import utc
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.maintenance.recovery.schedules import ScheduleVerdict, due_among, judge_entries
from notify.operations.restore import needs_restore
from notify.schedules import files
from notify.schedules.ending import end_cancelled
from notify.schedules.store import Schedules
from notify.stores.directory.expiring_subjects import KEPT_SECONDS


class ScheduleCopy:
    """The step of a recovery that applies the copy. ``names`` are those that it has dealt with."""

    def __init__(self, evidence: LossEvidence, *, apply: bool, examined: OnExamined) -> None:
        self._stores = evidence.stores
        self._now = evidence.now.astimezone(UTC)
        self._path = files.copy_path(evidence.stores.settings)
        self._is_after_restore = evidence.is_after_restore
        self._apply = apply
        self._examined = examined
        self.names = set[str]()

    def restore(self) -> Iterator[Repair]:
        """Yields the repairs. An unusable copy is reported, and does not prolong the hold."""
        try:
            with self._path.open("rb") as file, Schedules(self._stores.settings) as schedules:
                yield from self._restore(schedules, file)
        except FileNotFoundError:
            return
        except OSError as error:
            yield self._unusable(f"it cannot be read: {error.strerror}")

    def _unusable(self, reason: str) -> Repair:
        return Repair(RepairAction.CHECK_COPY, str(self._path), reason)

    def _restore(self, schedules: Schedules, file: BinaryIO) -> Iterator[Repair]:
        if not (head := files.read_head(file)):
            if self._is_after_restore or files.count_lost(schedules, at_most=1):
                yield self._unusable("it is empty, or its first line is damaged")
            return
        stamp, made_at = head
        if files.knows_copy(schedules, stamp):
            return
        if self._now - made_at > timedelta(seconds=KEPT_SECONDS):
            if files.count_lost(schedules, at_most=1):
                forgotten = "and removals and erasures of that age are forgotten"
                yield self._unusable(f"it is from {utc(made_at)} UTC, {forgotten}")
            return
        purged_until = self._now - timedelta(seconds=self._stores.settings.archive.keep_sent)
        if self._apply and max(made_at, schedules.uncovered_until()) < purged_until:
            schedules.record_uncovered(purged_until)
        is_behind, damaged = needs_restore(self._stores), list[str]()
        on_version = schedules.versions.keep if self._apply else None
        for entries in files.lacking(schedules, file, stamp, damaged.append, on_version):
            new = [each for each in entries if each.name not in self.names]
            verdicts = judge_entries(new, schedules, self._stores, is_behind=is_behind)
            page = [each for each in verdicts if _changes_redis(each)]
            if self._apply:
                page = _write(page, schedules)
            self.names.update(each.entry.name for each in page)
            yield from map(_repair, page)
            yield from due_among([e for e in page if e.entry.score is not None], self._now)
            self._examined(len(entries))
        yield from map(self._unusable, damaged)
        if self._apply:
            files.record_copy(schedules, self._path, stamp)


def _changes_redis(verdict: ScheduleVerdict) -> bool:
    """Whether the entry comes back, or has finished while Redis has an older version of it."""
    entry, repair, _ = verdict
    has_finished = repair is not None and repair.action is RepairAction.DROP_FINISHED
    return entry.score is not None or (has_finished and bool(entry.meta))


def _write(page: Sequence[ScheduleVerdict], schedules: Schedules) -> list[ScheduleVerdict]:
    """Stores the entries, and returns those that nobody has changed meanwhile."""
    done = schedules.write(e.entry.as_cancelled() if e.cancellation else e.entry for e in page)
    written = [each for each, is_done in zip(page, done, strict=True) if is_done]
    schedules.reopen_lost([each.entry for each in written if each.entry.score is not None])
    for entry, _, cancellation in written:
        if cancellation:
            end_cancelled(schedules, [entry], cancellation)
    return written


def _repair(verdict: ScheduleVerdict) -> Repair:
    entry, repair, cancellation = verdict
    if cancellation:
        return Repair(RepairAction.DROP_STOPPED, entry.name, "it was cancelled")
    if repair and entry.score is None:
        return repair
    return Repair(RepairAction.RESTORE_SCHEDULE, entry.name, repair.detail if repair else "")
