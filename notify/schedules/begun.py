"""A topic's occurrences that were published early, for runs that wait for their own zones. Pure.

Such an occurrence keeps its time, content and audience through an edit. If a pause or an exclusion
has stopped it, a *replacement* can go to the people whom it has not reached.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final, Self

from notify.config.cron import first_instant
from notify.core.time.local_time import ALL_ZONES, FIRST_ZONE
from notify.schedules.recurrence import TICK, Recurrence
from notify.schedules.schedule import Schedule

_DAY: Final = timedelta(days=1)
# A replacement for the same local time is planned so much later, because it needs another id.
_NEXT_ID: Final = timedelta(seconds=1)


@dataclass(frozen=True, kw_only=True, slots=True)
class BegunOccurrence:
    """``planned`` and ``due`` are instants in the first zone, and ``at`` is that of publishing."""

    planned: datetime
    due: datetime
    at: datetime
    is_daily: bool
    """Whether its rule planned at most one occurrence a day."""
    stopped_at: datetime | None = None
    """When a pause or an edit has cancelled it."""

    @classmethod
    def of(cls, schedule: Schedule, planned: datetime, at: datetime) -> Self:
        return cls(planned=planned, due=schedule.due(planned), at=at, is_daily=is_daily(schedule))

    @property
    def local_time(self) -> datetime:
        """When each person gets it, by their own clock."""
        return _local(self.due).replace(microsecond=0)

    @property
    def day(self) -> date:
        """The date that it was planned for. Quiet hours may defer it to a later one."""
        return _local(self.planned).date()

    @property
    def ends_at(self) -> datetime:
        """When its time comes in the last zone."""
        return self.due + ALL_ZONES

    def matters_at(self, instant: datetime) -> bool:
        """Whether its date may still be the current one in some zone."""
        return instant < self.ends_at + _DAY

    def is_ruled_out(self, rule: Recurrence) -> bool:
        """Whether a rule excludes its date, or ends before it."""
        local, end = _local(self.planned), rule.bounds[1]
        return self.day in rule.exclude or bool(end and end < first_instant(local, rule.tz))

    def to_row(self) -> list[Any]:
        times = (each.timestamp() for each in (self.planned, self.due, self.at))
        return [*times, self.is_daily, *([self.stopped_at.timestamp()] if self.stopped_at else ())]

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> Self:
        """Raises ``ValueError`` or ``TypeError``."""
        planned, due, at = (datetime.fromtimestamp(each, UTC) for each in row[:3])
        stopped_at = datetime.fromtimestamp(row[4], UTC) if row[4:] else None
        return cls(planned=planned, due=due, at=at, is_daily=any(row[3:4]), stopped_at=stopped_at)


def after_begun(begun: Sequence[BegunOccurrence], rule: Schedule, until: datetime) -> datetime:
    """Moves ``until`` past what a rule would repeat of these occurrences, which are oldest first.

    That is their local times and, if both rules plan at most one occurrence a day, their dates.
    A stopped one leaves its date free, unless a fixed zone would reach those who have had it.
    """
    for each in reversed(begun) if rule.at is None else ():
        if each.stopped_at and rule.spans_zones:
            continue
        local = _local(each.planned)
        if each.is_daily and is_daily(rule):
            following_day = datetime.combine(local.date() + _DAY, time())
            return max(until, first_instant(following_day, rule.tz) - TICK)
        if (instant := first_instant(local, rule.tz)) <= until:
            break
        if rule.plans(instant):
            return instant
    return until


def with_stops(
    begun: Sequence[BegunOccurrence], old: Schedule, new: Schedule, now: datetime
) -> tuple[BegunOccurrence, ...]:
    """Notes which of these occurrences an edit or a pause cancels."""

    def is_stopped(each: BegunOccurrence) -> bool:
        is_ruled_out = each.is_ruled_out(new) and not each.is_ruled_out(old)
        return each.ends_at > now and (is_ruled_out or (new.paused and not old.paused))

    return tuple(replace(e, stopped_at=e.stopped_at or now) if is_stopped(e) else e for e in begun)


def replacements(
    begun: Sequence[BegunOccurrence], old: Schedule, new: Schedule, now: datetime
) -> Iterator[datetime]:
    """Yields the past instants that take the place of stopped occurrences after an edit.

    That is a daily occurrence's new time, or the same time if the edit undoes what ruled it out.
    """
    used = {each.planned for each in begun}
    for each in begun:
        if not each.stopped_at or each.planned + _NEXT_ID in used:
            continue
        found = {each.planned + _NEXT_ID} if each.is_ruled_out(old) else set()
        if each.is_daily and is_daily(new):
            if any(other.day == each.day and not other.stopped_at for other in begun):
                continue
            moved = new.next_after(first_instant(datetime.combine(each.day, time()), new.tz) - TICK)
            if moved and _local(moved).date() == each.day and moved not in used:
                found = {moved}
        for planned in found:
            if planned <= now < new.due(planned) + ALL_ZONES and is_planned(planned, begun, new):
                yield planned


def is_planned(planned: datetime, begun: Sequence[BegunOccurrence], rule: Schedule) -> bool:
    """Whether a rule plans an instant, or the stopped occurrence that it replaces."""
    stopped = {each.planned for each in begun if each.stopped_at and rule.spans_zones}
    while planned - _NEXT_ID in stopped:
        planned -= _NEXT_ID
    return rule.plans(planned)


def reached_until(
    planned: datetime, begun: Sequence[BegunOccurrence], rule: Schedule
) -> datetime | None:
    """If an instant is a replacement: people whose time is before the result may have had the
    occurrence that it replaces."""
    day = _local(planned).date() if is_daily(rule) else None
    limits = (
        each.stopped_at + (rule.due(planned) - each.due)
        for each in begun
        if each.stopped_at and each.planned != planned
        if each.planned + _NEXT_ID == planned or (each.is_daily and each.day == day)
    )
    return max(limits, default=None)


def is_daily(rule: Recurrence) -> bool:
    return (rule.smallest_gap or 0) >= _DAY.total_seconds()


def _local(instant: datetime) -> datetime:
    return instant.astimezone(FIRST_ZONE).replace(tzinfo=None)
