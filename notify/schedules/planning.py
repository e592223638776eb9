"""Decides what a schedule has to fire now, what it has missed, and what comes next. Pure.

The watermark is a planned instant up to which everything is dealt with, fired or not. It only moves
forwards, so nothing is planned twice. Planning takes no longer after a year's outage than after an
hour's.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import chain, islice
from typing import Final

from notify.core.time.local_time import ALL_ZONES
from notify.core.time.times import EPOCH
from notify.core.workflows.sequences import DEFAULT_GRACE
from notify.schedules.recurrence import TICK
from notify.schedules.schedule import ON_TIME, Schedule
from notify.schedules.storage.entry import Position

# Limits on the work of one plan. More instants are examined than the largest misfire cap allows,
# together with one for each minute from the first zone to the last.
MOST_EXAMINED: Final = 3000
MOST_COUNTED: Final = 100


@dataclass(frozen=True, kw_only=True, slots=True)
class FiringPlan:
    """What to do with a schedule now. ``missed`` and ``skipped`` stop at ``MOST_COUNTED`` in
    all."""

    fire: tuple[datetime, ...] = ()
    """The instants to fire, oldest first."""
    late: dict[datetime, datetime] = field(default_factory=dict)
    """For instants in people's own zones, the time before which a person's is too long ago."""
    passed: datetime | None = None
    """The last instant that is passed over."""
    missed: int = 0
    """Instants passed over because it is too late for them."""
    skipped: int = 0
    """Instants passed over because of the misfire policy or quiet hours."""
    failed: tuple[datetime, ...] = ()
    """Those of both kinds that should have been sent, newest first."""
    watermark: datetime
    """The watermark once all instants are fired."""
    next_due: datetime | None
    """When there is something to do again; None if the schedule has ended."""


class Backlog:
    """The instants up to ``now`` that a schedule has not dealt with.

    What was due by ``uncovered_until`` may have been fired before a restore.
    """

    def __init__(
        self,
        schedule: Schedule,
        position: Position,
        now: datetime,
        uncovered_until: datetime = EPOCH,
    ) -> None:
        self._uncovered_until = uncovered_until
        self._schedule = schedule
        self._now = now
        self._after = position.planned_until(schedule)
        self._kept = position.pending(schedule)
        self._tried = position.tried
        self._grace = timedelta(seconds=schedule.misfire.grace)
        self._cap = schedule.misfire.cap if schedule.misfire.policy == "run-all" else 1
        self._is_for_all_zones = schedule.spans_zones or schedule.local_time is not None

    def instants(self, before: datetime) -> Iterator[datetime]:
        """Yields those before a time, newest first."""
        yield from self._schedule.backwards(before, self._after)
        yield from sorted((each for each in self._kept if each < before), reverse=True)

    def due(self, planned: datetime) -> datetime:
        """Returns the time from which an instant's lateness counts."""
        return self._kept.get(planned) or self._schedule.due(planned)

    def plan(self) -> FiringPlan:
        following = min(self._kept, default=None) or self._schedule.next_after(self._after)
        if following is None or following > self._now:
            return FiringPlan(watermark=self._after, next_due=following and self.due(following))
        return self._plan_for_all_zones() if self._is_for_all_zones else self._plan_for_one_zone()

    def _plan_for_one_zone(self) -> FiringPlan:
        """An instant that is on time always fires. Of those that are late, or were deferred by
        quiet hours, the misfire policy keeps the newest: one, or with "run-all" up to its cap. A
        late instant never fires in quiet hours: the quiet policy defers or skips it.
        """
        schedule, now = self._schedule, self._now
        quiet = schedule.quiet_hours(now)
        fire: list[datetime] = []
        passed: datetime | None = None
        all_on_time = True
        catch_ups = 0
        # All instants in the current quiet hours wait for their end, and are not examined.
        for planned in islice(self.instants(quiet[0] if quiet else now + TICK), MOST_EXAMINED):
            late, deferred = now - self.due(planned), self._is_deferred(planned)
            if late < timedelta() and not fire:
                # Not due yet. A deferred instant uses up the slot of an older one that was missed.
                catch_ups += deferred
                continue
            if deferred or late.total_seconds() > ON_TIME:
                left_out = quiet is not None and schedule.quiet_policy == "skip"
                is_replaced = bool(fire) and schedule.misfire.policy != "run-all"
                if self._is_too_late(planned) or left_out or is_replaced or catch_ups >= self._cap:
                    passed = planned
                    break
                catch_ups, all_on_time = catch_ups + 1, False
            fire.append(planned)
        if quiet is not None and not all_on_time:
            return replace(self._completed([], passed), next_due=quiet[1])
        return self._completed(fire, passed)

    def _plan_for_all_zones(self) -> FiringPlan:
        """An instant fires while the misfire policy would send it in the last zone."""
        fire: list[datetime] = []
        passed: datetime | None = None
        late, now = {}, self._now
        newer = deque[datetime](maxlen=self._cap)
        for planned in islice(self.instants(now + TICK), MOST_EXAMINED):
            if (due := self.due(planned)) > now:
                continue
            allowed = self._grace
            if len(newer) == self._cap:  # From then on, newer instants replace it.
                allowed = min(allowed, newer[0] - due)
            if not allowed:  # They have waited for the same quiet hours.
                continue
            if self._is_too_late(planned) or now - due > ALL_ZONES + allowed:
                passed = planned
                break
            if now - due > self._grace:
                late[planned] = now - allowed
            fire.append(planned)
            newer.append(due)
        return replace(self._completed(fire, passed), late=late)

    def _completed(self, fire: list[datetime], passed: datetime | None) -> FiringPlan:
        """Returns the plan that fires these instants, newest first, and passes over the earlier."""
        older = [*islice(chain([passed], self.instants(passed)), MOST_COUNTED)] if passed else []
        missed = {*filter(self._is_too_late, older)}
        last = fire[0] if fire else passed
        watermark = max(last or self._after, self._after)
        following = min((each for each in self._kept if not last or each > last), default=None)
        following = following or self._schedule.next_after(watermark)
        return FiringPlan(
            fire=tuple(reversed(fire)),
            passed=passed,
            missed=len(missed),
            skipped=len(older) - len(missed),
            failed=tuple(self._failed(older, missed)),
            watermark=watermark,
            next_due=following and self.due(following),
        )

    def _failed(self, passed: list[datetime], missed: set[datetime]) -> Iterator[datetime]:
        """Leaves out what the schedule's own rules skip."""
        newer = deque[datetime](maxlen=self._cap)
        for planned in passed:
            due, had_error = self.due(planned), self._tried is not None and planned <= self._tried
            is_merged = newer.count(due) == self._cap
            is_missed = planned in missed and self._schedule.misfire.policy != "skip"
            if not is_merged and (had_error or is_missed or self._schedule.origin == "once"):
                yield planned
            newer.append(due)

    def _is_deferred(self, planned: datetime) -> bool:
        had_to_wait = planned in self._kept and self._kept[planned] > self._schedule.due(planned)
        return had_to_wait or self._schedule.quiet_hours(planned) is not None

    def _is_too_late(self, planned: datetime) -> bool:
        expires_at = self._schedule.expires_at(planned)
        if self._schedule.is_step:
            if planned <= self._uncovered_until:  # Its long grace would send it a second time.
                return True
            if expires_at:  # A worker skips an expired step, which gives it a record.
                return self._now > expires_at + DEFAULT_GRACE
        limit = self._grace + ALL_ZONES if self._is_for_all_zones else self._grace
        expired = expires_at is not None and expires_at <= self._now
        return expired or self._now - self.due(planned) > limit


def next_due_times(schedule: Schedule, position: Position) -> Iterator[datetime]:
    """Like ``due_times``, from a schedule's position on."""
    pending = position.pending(schedule)
    # In people's own zones, a kept occurrence has its local time, whenever it is published.
    kept = sorted({*(map(schedule.due, pending) if schedule.spans_zones else pending.values())})
    yield from kept
    yield from (e for e in due_times(schedule, position.planned_until(schedule)) if e not in kept)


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
        note = "; ".join(_remarks(schedule, before, planned, due))
        yield PreviewLine(planned=planned, due=due, note=note)
        before, count = planned, count - 1
        planned = schedule.rule_after(blackout[1] - TICK if blackout else planned)


def preview_from(schedule: Schedule, position: Position, count: int) -> list[PreviewLine]:
    """Like ``preview``, from a schedule's position on."""
    lines = [
        PreviewLine(
            planned=at, due=due, note="; ".join(_remarks(schedule, at, at, schedule.due(at)))
        )
        for at, due in sorted(position.pending(schedule).items())[:count]
    ]
    return [*lines, *preview(schedule, position.planned_until(schedule), count - len(lines))]


def _remarks(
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
