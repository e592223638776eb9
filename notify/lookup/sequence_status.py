"""The state of a sequence, from its plan and from what the stores know of its steps."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Any

from notify.config import Settings
from notify.core.directory.changes import SEQUENCES
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.outcomes import Reason
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import (
    PlannedStep,
    SequenceEnding,
    SequencePlan,
    SequenceState,
    sequence_key,
)
from notify.errors import LedgerUnavailable, NotFound
from notify.intake.sequences.starting import completable_until
from notify.lookup.states import look_up_states
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.changes import current_states
from notify.stores.ledger.cancellations import ID
from notify.stores.sequences import read_plan

ReadRecords = Callable[[Collection[str]], Iterable[NotificationRecord]]
"""Reads the latest archived record of each of these ids."""


class StepReason(StrEnum):
    """Why a step has its state, if that is not the reason of a notification."""

    OVERDUE = "overdue"
    """Its time had passed when the sequence started."""
    ACKNOWLEDGED = "acknowledged"
    NOT_STORED = "not_stored"
    """The start was interrupted, or the step was removed or lost. A repeated request stores it."""
    NO_RECORD = "no_record"
    """It is so old that its record may have been purged."""


@dataclass(frozen=True, kw_only=True, slots=True)
class StepStatus:
    """A step with the state of its run or broadcast, which is None if no store knows that."""

    step: PlannedStep
    id: str
    state: State | None
    reason: str | None = None
    result: Result | None = None

    @property
    def is_open(self) -> bool:
        is_missing = self.reason == StepReason.NOT_STORED
        return is_missing or self.state in (*PENDING_STATES, State.SENDING)

    @property
    def may_still_send(self) -> bool:
        """Whether it is open, or has messages or a topic's runs whose outcome is not known."""
        return self.is_open or (
            self.state is State.ROUTED and self.result in (None, Result.PENDING)
        )

    def to_dict(self) -> dict[str, Any]:
        planned = {key: getattr(self.step, key) for key in ("name", "workflow", "at", "expires_at")}
        return planned | {key: getattr(self, key) for key in ("id", "state", "reason", "result")}


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceStatus:
    """A sequence with its steps, in the order of its file."""

    plan: SequencePlan
    steps: Sequence[StepStatus]
    is_erased: bool = False
    """Whether the first person was erased after the start."""
    cancelled_by_id: Collection[str] = ()
    """The ids of the steps that were cancelled one by one, which cancels no sequence."""

    @property
    def is_beyond_lifting(self) -> bool:
        """Whether the sequence itself was cancelled, or its person was erased."""
        return bool(self.plan.cancelled) or self.is_erased

    @property
    def state(self) -> SequenceState:
        plan = self.plan
        own = [e for e in self.steps if not (e.step.overdue or plan.stopped_by(e.step))]
        own = [each for each in own if each.id not in self.cancelled_by_id]
        is_open = any(each.is_open for each in own)
        last = max(own, key=lambda each: each.step.at, default=None)
        # A label, a recipient or an application may have been cancelled, which the plan lacks.
        was_cut_short = not is_open and last is not None and last.reason == Reason.CANCELLED
        if (ending := plan.acknowledged) and ending.while_cancelled and not is_open:
            was_cut_short = was_cut_short or last is None or last.step.at < ending.at
        if self.is_beyond_lifting or was_cut_short:
            return SequenceState.CANCELLED
        if plan.acknowledged:
            return SequenceState.ACKNOWLEDGED
        return SequenceState.RUNNING if is_open else SequenceState.FINISHED

    def to_dict(self) -> dict[str, Any]:
        """The fields that the API and the commands show as JSON."""
        plan = self.plan
        return {
            "id": plan.id,
            "sequence": plan.sequence,
            "state": self.state,
            "started_at": plan.started_at,
            "acknowledged": plan.acknowledged and _as_shown(plan.acknowledged),
            "declined": plan.declined and _as_shown(plan.declined),
            "steps": [each.to_dict() for each in self.steps],
        }


def _as_shown(ending: SequenceEnding) -> dict[str, Any]:
    return {"at": ending.at, "by": ending.by or None, "how": ending.how, "step": ending.step}


def find_plan(id: str, stores: Stores) -> SequencePlan:
    """Raises ``NotFound``, and ``LedgerUnavailable``, also if Redis may have lost the plan."""
    if plan := stores.sequences.get(id):
        return plan
    if stores.ledger.restore.state().waiting:
        raise LedgerUnavailable("Redis has lost data, and is not restored yet")
    raise NotFound(f"there is no sequence {id}")


def archived_plan(id: str, stores: Stores) -> SequencePlan | None:
    """Reads a plan from the archive, which shows a loss that nobody has noticed yet.

    Raises ``StoreUnavailable``.
    """
    with stores.database.reading() as connection:
        (state,) = current_states(connection, [SEQUENCES + sequence_key(id)])
    return read_plan(state.fields)


def sequence_status(
    plan: SequencePlan, stores: Stores, schedules: Schedules, archived: ReadRecords | None = None
) -> SequenceStatus:
    """Looks up the steps of a plan, with a fixed number of reads for each.

    ``archived`` replaces the query of the archive. Raises ``Unavailable``.
    """
    ids = [plan.step_id(each) for each in plan.steps if not each.overdue]
    found = (
        archived(ids) if archived else (e[-1] for e in stores.records.get_many(ids).values() if e)
    )
    # An older record is of an earlier use of the id.
    records = {each.id: each for each in found if each.changed_at >= plan.started_at}
    states = look_up_states(ids, lambda _: records.values(), stores.ledger, schedules)
    people = stores.people.get_many({plan.person, *(e.person for e in plan.steps if e.person)})
    erased = {key for key, each in people.items() if each.erased_since(plan.started_at)}
    now = site_now()

    def status_of(step: PlannedStep) -> StepStatus:
        id = plan.step_id(step)
        if step.overdue:
            return StepStatus(step=step, id=id, state=State.SKIPPED, reason=StepReason.OVERDUE)
        record = records.get(id)
        state = states[id] or (record.state if record else None)
        if state in (None, State.CANCELLED) and erased & {plan.person, step.person}:
            return StepStatus(step=step, id=id, state=state, reason=Reason.ERASED)
        if state is None:
            return _without_trace(plan, step, now, stores.settings)
        is_archived = record is not None and record.state is state
        reason, result = (record.reason, record.result) if record and is_archived else (None, None)
        if state is State.CANCELLED:
            reason = _cancelled_by(plan, step)
        return StepStatus(step=step, id=id, state=state, reason=reason, result=result)

    steps = [*map(status_of, plan.steps)]
    by_id = _cancelled_by_id(plan, steps, stores)
    return SequenceStatus(
        plan=plan, steps=steps, is_erased=plan.person in erased, cancelled_by_id=by_id
    )


def _cancelled_by_id(plan: SequencePlan, steps: Iterable[StepStatus], stores: Stores) -> set[str]:
    """Also finds the steps of an ending that was interrupted, so that it can be repeated."""
    ids = {f"{ID} {each.id}": each.id for each in steps if each.reason == Reason.CANCELLED}
    found = stores.ledger.cancellations(*ids) if ids and not plan.cancelled else {}
    return {ids[selector] for selector, each in found.items() if each.before >= plan.started_at}


def status_at_start(plan: SequencePlan) -> SequenceStatus:
    """The status of a sequence that has just been stored, without any read."""

    def status_of(step: PlannedStep) -> StepStatus:
        state = State.SCHEDULED if step.at > plan.started_at else State.QUEUED
        return StepStatus(
            step=step,
            id=plan.step_id(step),
            state=State.SKIPPED if step.overdue else state,
            reason=StepReason.OVERDUE if step.overdue else None,
        )

    return SequenceStatus(plan=plan, steps=[*map(status_of, plan.steps)])


def _without_trace(
    plan: SequencePlan, step: PlannedStep, now: datetime, settings: Settings
) -> StepStatus:
    """A step that no store knows was never sent, unless it is old enough to have been purged."""
    id, ending, retention = plan.step_id(step), plan.stopped_by(step), settings.retention(PERSON)
    is_completable = now < completable_until(step, retention)
    if ending and (is_completable or ending.at < step.at):
        return StepStatus(step=step, id=id, state=State.CANCELLED, reason=_cancelled_by(plan, step))
    remembered = timedelta(seconds=min(retention, settings.archive.keep_sent))
    if not is_completable and now < step.at + remembered:
        return StepStatus(
            step=step, id=id, state=State.SKIPPED, reason=Reason.EXPIRED, result=Result.MISSED
        )
    reason = StepReason.NOT_STORED if is_completable else StepReason.NO_RECORD
    return StepStatus(step=step, id=id, state=None, reason=reason)


def _cancelled_by(plan: SequencePlan, step: PlannedStep) -> str:
    is_acknowledged = plan.acknowledged and not step.even_if_acknowledged
    return StepReason.ACKNOWLEDGED if is_acknowledged else Reason.CANCELLED
