"""Decides what a schedule has to fire now, what it has missed, and what comes next. Pure.

The watermark is a planned instant up to which everything is dealt with, fired or not. It only moves
forwards, so nothing is planned twice. Planning takes no longer after a year's outage than after an
hour's.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import chain, islice
from typing import Final

from notify.schedules.recurrence import TICK
from notify.schedules.schedule import ON_TIME, Schedule

# Limits on the work of one plan. More instants are examined than the largest misfire cap allows.
_MAX_EXAMINED: Final = 1500
MOST_COUNTED: Final = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class FiringPlan:
    """What to do with a schedule now. ``missed`` and ``skipped`` stop at ``MOST_COUNTED`` in
    all."""

    fire: tuple[datetime, ...] = ()
    """The instants to fire, oldest first."""
    passed: datetime | None = None
    """The last instant that is passed over."""
    missed: int = 0
    """Instants passed over because it is too late for them."""
    skipped: int = 0
    """Instants passed over because of the misfire policy or quiet hours."""
    watermark: datetime
    """The watermark once all instants are fired."""
    next_due: datetime | None
    """When there is something to do again; None if the schedule has ended."""


def plan(schedule: Schedule, watermark: datetime, now: datetime) -> FiringPlan:
    """Plans the instants between the watermark and ``now``.

    An instant that is on time always fires. Of those that are late, or were deferred by quiet
    hours, the misfire policy keeps the newest: one, or with "run-all" up to its cap. Lateness
    counts from when an instant was due. A late instant never fires in quiet hours: the quiet policy
    defers or skips it.
    """
    following = schedule.next_after(watermark)
    if following is None or following > now:
        return FiringPlan(watermark=watermark, next_due=following and schedule.due(following))
    quiet = schedule.quiet_hours(now)
    grace = timedelta(seconds=schedule.misfire.grace)

    def too_late(planned: datetime) -> bool:
        expires_at = schedule.expires_at(planned)
        expired = expires_at is not None and expires_at <= now
        return expired or now - schedule.due(planned) > grace

    fire: list[datetime] = []
    passed: datetime | None = None
    all_on_time = True
    catch_ups = 0
    # All instants in the current quiet hours wait for their end, and are not examined.
    newest = quiet[0] if quiet else now + TICK
    for planned in islice(schedule.backwards(newest, watermark), _MAX_EXAMINED):
        late, deferred = now - schedule.due(planned), schedule.quiet_hours(planned) is not None
        if late < timedelta() and not fire:
            # Not due yet. A deferred instant uses up the slot of an older one that was missed.
            catch_ups += deferred
            continue
        if deferred or late.total_seconds() > ON_TIME:
            left_out = quiet is not None and schedule.quiet_policy == "skip"
            if schedule.misfire.policy == "run-all":
                allowed = catch_ups < schedule.misfire.cap
            else:
                allowed = not catch_ups and not fire
            if too_late(planned) or left_out or not allowed:
                passed = planned
                break
            catch_ups, all_on_time = catch_ups + 1, False
        fire.append(planned)
    missed = skipped = 0
    if passed is not None:
        watermark, before = passed, schedule.backwards(passed, watermark)
        for planned in islice(chain([passed], before), MOST_COUNTED):
            is_missed = too_late(planned)
            missed, skipped = missed + is_missed, skipped + (not is_missed)
    if quiet is not None and not all_on_time:
        return FiringPlan(
            passed=passed,
            missed=missed,
            skipped=skipped,
            watermark=watermark,
            next_due=quiet[1],
        )
    if fire:
        watermark = fire[0]
    following = schedule.next_after(watermark)
    return FiringPlan(
        fire=tuple(reversed(fire)),
        passed=passed,
        missed=missed,
        skipped=skipped,
        watermark=watermark,
        next_due=following and schedule.due(following),
    )


def due_times(schedule: Schedule, after: datetime) -> Iterator[datetime]:
    """Yields when the next occurrences are sent. Those in the same quiet hours count as one."""
    last = None
    while planned := schedule.next_after(after):
        if (due := schedule.due(planned)) != last:
            yield due
        quiet = schedule.quiet_hours(planned)
        after, last = quiet[1] - TICK if quiet else planned, due


@dataclass(frozen=True, kw_only=True, slots=True)
class PreviewLine:
    """``due`` is None for a skipped instant. Of several in a row, only the first gets a line."""

    planned: datetime
    due: datetime | None
    note: str


def preview(schedule: Schedule, after: datetime, count: int) -> Iterator[PreviewLine]:
    """Yields the next planned instants, with a note on anything unusual."""
    before, planned = after, schedule.rule_after(after)
    while planned is not None and count > 0:
        blackout = schedule.blackout(planned)
        due = None if blackout else schedule.due(planned)
        note = "; ".join(_notes(schedule, before, planned, due))
        yield PreviewLine(planned=planned, due=due, note=note)
        before, count = planned, count - 1
        planned = schedule.rule_after(blackout[1] - TICK if blackout else planned)


def _notes(
    schedule: Schedule, before: datetime, planned: datetime, due: datetime | None
) -> Iterator[str]:
    local = planned.astimezone(schedule.tz)
    first, second = (local.replace(fold=fold).utcoffset() or timedelta() for fold in (0, 1))
    offset = before.astimezone(schedule.tz).utcoffset() or timedelta()
    change = (local.utcoffset() or timedelta()) - offset
    if first > second:
        yield f"clock goes back: {'second' if local.fold else 'first'} {local:%H:%M} of two"
    elif change:
        direction = "forward" if change > timedelta() else "back"
        yield f"clock went {direction} by {abs(change) // timedelta(minutes=1)} min"
    if due is None:
        yield f"skipped: {'excluded' if local.date() in schedule.exclude else 'quiet hours'}"
    elif due != planned:
        reason = "quiet hours" if schedule.quiet_hours(planned) else "jitter"
        yield f"{reason}: at {schedule.local(due).isoformat(sep=' ', timespec='seconds')}"
