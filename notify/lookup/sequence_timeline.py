"""A sequence as one timeline, for the commands and the console. Functions raise ``Unavailable``."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from notify.core.lifecycle.record import Result, State
from notify.core.outcomes import Reason
from notify.core.time.times import utc
from notify.core.workflows.sequences import (
    PlannedStep,
    SequenceEnding,
    SequencePlan,
)
from notify.lookup.sequence_status import (
    SequenceStatus,
    StepReason,
    StepStatus,
    sequence_status,
)
from notify.lookup.status import look_up_many
from notify.lookup.story import Story
from notify.schedules.store import Schedules
from notify.stores import Stores

_REMARKS: Final[Mapping[str | None, str]] = {
    StepReason.OVERDUE: "its time had passed when the sequence started",
    StepReason.ACKNOWLEDGED: "the sequence was acknowledged",
    StepReason.NOT_STORED: "it was removed, lost or never stored; repeating the request stores it",
    StepReason.NO_RECORD: "its record was purged, or it was never stored",
    Reason.ERASED: "a person was erased",
}


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceEvent:
    """A step, or the start or an ending. Only a step has a ``state``.

    ``id`` is set if the step's run can be looked up, and ``person`` is its recipient's hash.
    """

    at: datetime
    title: str
    state: str = ""
    remark: str = ""
    id: str | None = None
    person: str | None = None


@dataclass(frozen=True, slots=True)
class SequenceTimeline:
    """A sequence's events, including the steps that are yet to come, in the order of time."""

    status: SequenceStatus
    events: Sequence[SequenceEvent]

    def lines(self) -> Iterator[str]:
        plan = self.status.plan
        yield f"{plan.id}: the sequence {plan.sequence} is {self.status.state}"
        for each in self.events:
            outcome = ": ".join(filter(None, (each.title, each.state, each.remark)))
            yield f"  {utc(each.at)}  {outcome}"


def timeline_of(plan: SequencePlan, stores: Stores, schedules: Schedules) -> SequenceTimeline:
    status = sequence_status(plan, stores, schedules)
    begun = (e.id for e in status.steps if e.state not in (None, State.SCHEDULED))
    stories = {each.id: each for each in look_up_many(begun, stores, schedules) if each.state}
    return timeline_from(status, stories)


def timeline_from(status: SequenceStatus, stories: Mapping[str, Story]) -> SequenceTimeline:
    """Builds the timeline. ``stories`` has those of the steps that have begun, by id."""
    plan = status.plan
    events = [SequenceEvent(at=plan.started_at, title="started")]
    events += [_step_event(each, stories.get(each.id)) for each in status.steps]
    cancelled = "declined" if plan.declined else "cancelled"
    for name, ending in (("acknowledged", plan.acknowledged), (cancelled, plan.cancelled)):
        if ending:
            events.append(SequenceEvent(at=ending.at, title=name + _author(plan, ending)))
    return SequenceTimeline(status, sorted(events, key=lambda each: each.at))


def _step_event(status: StepStatus, story: Story | None) -> SequenceEvent:
    step, state = status.step, str(status.state or "not known")
    remark = _REMARKS.get(status.reason, "")
    if status.reason == Reason.EXPIRED and not story:
        remark = "it expired before the interrupted start was repeated"
    elif story and not remark:
        has_result = story.state is State.ROUTED and story.result not in (None, Result.PENDING)
        state = str(story.result) if has_result else state
        remark = _outcome(story)
    return SequenceEvent(
        at=step.at,
        title=f"step {step.name}{_audience(step)}",
        state=state,
        remark=remark,
        id=status.id if story or status.state is State.SCHEDULED else None,
        person=step.person,
    )


def _outcome(story: Story) -> str:
    """Says what became of each channel of a finished run, and otherwise why it has its state."""
    if story.state is State.ROUTED and (used := [each for each in story.run if each.channel]):
        return "; ".join(f"{each.channel} {each.state or each.why}" for each in used)
    return story.skipped_because if story.state is State.SKIPPED else story.remark


def _audience(step: PlannedStep) -> str:
    if step.topic:
        return f" for the topic {step.topic}"
    return f" for the role {step.role}" if step.role else ""


def _author(plan: SequencePlan, ending: SequenceEnding) -> str:
    answered = next((each for each in plan.steps if each.name == ending.step), None)
    if answered:
        return f" by {ending.how}, at step {answered.name}{_audience(answered)}"
    return f" by {ending.by}" if ending.by else ""
