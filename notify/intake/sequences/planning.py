"""Computes when each step of a sequence is due, and when it expires. No I/O.

A sequence is a series of timed notifications that one request starts. Each step's time is an offset
from an *anchor*: the start of the sequence, or a date or time in one of the request's variables,
such as an appointment. A step that comes ``before`` its anchor is a *reminder*.

A step is *overdue*, and is never sent, if it was due more than a few minutes before the start, or
is a reminder of something that is already over. Other steps may get an expiry, so that a delayed
one is not sent after it has become pointless.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import Final, NamedTuple

from notify.config.sequences import SequenceStep
from notify.core.time.times import local_instants
from notify.core.workflows.sequences import MAX_SPAN, PlannedStep
from notify.errors import InvalidNotification
from notify.intake.request import JUST_PASSED

# The most that a schedule's ``expires_after`` may be.
_LONGEST_LIFETIME: Final = timedelta(days=366)


class StepFacts(NamedTuple):
    """A step from the sequence's file, with what planning needs of its recipient and template."""

    step: SequenceStep
    person: str | None = None
    """The hash of the recipient's id; None for a topic."""
    zone: tzinfo | None = None
    lifetime: timedelta | None = None
    """The template's ``expires_after``."""
    is_digested: bool = False
    """Whether the step will be collected into a digest (a summary). It then has no expiry."""


def plan_steps(
    steps: Sequence[StepFacts], anchors: Mapping[str, date | datetime], start: datetime
) -> tuple[PlannedStep, ...]:
    """Returns each step's due time and expiry, in the order of the sequence's file.

    ``anchors`` has the value of each variable that a step names in its setting ``of``. Raises
    ``InvalidNotification``.
    """
    planned = [_plan(each, anchors, start) for each in steps]
    # Let a step expire when a later step supersedes it. Exempt are a step that is sent at once (not
    # ``is_timed``), one that must be sent even after the recipient has acknowledged the sequence,
    # and one that goes into a digest.
    for number, (facts, step) in enumerate(zip(steps, planned, strict=True)):
        gives_way = facts.step.is_timed and not (step.even_if_acknowledged or facts.is_digested)
        if gives_way and not step.overdue:
            planned[number] = replace(step, expires_at=_expiry_among(planned, step))
    return tuple(planned)


def _plan(facts: StepFacts, anchors: Mapping[str, date | datetime], start: datetime) -> PlannedStep:
    """Plans one step, without regard to the others."""
    step = facts.step
    anchor = anchors[step.of] if step.of else start
    zone = facts.zone or (anchor.tzinfo if isinstance(anchor, datetime) else None) or UTC
    due = _due(step, anchor, zone)
    if due > start + MAX_SPAN:
        field = f"variables.{step.of}" if step.of else "sequence"
        problem = f"makes the step {step.name} due more than {MAX_SPAN.days} days from now"
        raise InvalidNotification(field, problem)
    # Only a reminder has a deadline. A step that is due before the start is moved to the start,
    # unless it is overdue.
    deadline = _deadline(anchor, zone) if step.before is not None else None
    at = max(due, start)
    is_overdue = due < start - JUST_PASSED or (deadline is not None and deadline <= at)
    # The step expires at its deadline or after its template's lifetime, whichever is earlier.
    limits = [each for each in (deadline, facts.lifetime and at + facts.lifetime) if each]
    expires = limits and not (facts.is_digested or is_overdue)
    return PlannedStep(
        name=step.name,
        workflow=step.workflow,
        at=_with_offset(due if is_overdue else at, zone),
        expires_at=min(*limits, at + _LONGEST_LIFETIME) if expires else None,
        person=facts.person,
        role=step.role,
        topic=step.topic,
        priority=step.priority,
        even_if_acknowledged=step.even_if_acknowledged,
        # A step that keeps order waits for its recipient's earlier steps. A reminder does not.
        keeps_order=step.before is None,
        overdue=is_overdue,
    )


def _due(step: SequenceStep, anchor: date | datetime, zone: tzinfo) -> datetime:
    """Returns when a step is due: at its offset from the anchor.

    If the step has a time of day (``time``), the offset is in calendar days, and the step is due at
    that local time.
    """
    offset = timedelta(seconds=step.offset)
    if step.time is not None:
        day = anchor.astimezone(zone).date() if isinstance(anchor, datetime) else anchor
        return _instant(day + offset, step.time, zone)
    if not isinstance(anchor, datetime):
        problem = f"is a date, but the step {step.name} has no time; give a date and time"
        raise InvalidNotification(f"variables.{step.of}", problem)
    return anchor.astimezone(UTC) + offset


def _deadline(anchor: date | datetime, zone: tzinfo) -> datetime:
    """Returns when a reminder becomes too late: at the anchor's time, or at the end of its day."""
    if isinstance(anchor, datetime):
        return anchor.astimezone(UTC)
    return _instant(anchor + timedelta(days=1), time(), zone)


def _expiry_among(steps: Sequence[PlannedStep], own: PlannedStep) -> datetime | None:
    """Returns the expiry of the step ``own``, brought forward if the next step supersedes it.

    Only the next step for the same recipient counts. Any step supersedes a reminder. Other steps
    are superseded only by a step with the same workflow.
    """
    later = [e for e in steps if e.recipient == own.recipient and e.at > own.at and not e.overdue]
    next_at = min((each.at for each in later), default=None)
    # ``keeps_order`` is false exactly for a reminder.
    replaced = [
        min(each.at, own.at + _LONGEST_LIFETIME).astimezone(UTC)
        for each in later
        if each.at == next_at and (each.workflow == own.workflow or not own.keeps_order)
    ]
    return min(filter(None, (own.expires_at, *replaced)), default=None)


def _instant(day: date, time_of_day: time, zone: tzinfo) -> datetime:
    return local_instants(datetime.combine(day, time_of_day), zone)[0]


def _with_offset(instant: datetime, zone: tzinfo) -> datetime:
    """Gives an instant its zone's fixed UTC offset, so that it is compared and stored exactly."""
    return instant.astimezone(timezone(instant.astimezone(zone).utcoffset() or timedelta()))
