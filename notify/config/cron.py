"""Cron expressions, and the instants at which they fire in a time zone. Pure.

cronsim supplies the local times of an expression, and this module converts them to instants.
(cronsim's own handling of zones loses half hours, and may return an instant in the past.) What
happens at a clock change depends on the fields:

- Every hour (``0 * * * *``, ``*/15 * * * *``): fires at each real interval, and makes up nothing.
- Fixed times (``30 2 * * *``, ``0 */6 * * *``): a skipped time fires once, right after the change;
  a repeated time fires the first time only.
- Minutes with ``*`` in certain hours (``*/5 1-3 * * *``): a repeated time fires both times; skipped
  times fire once, right after the change.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Final

from cronsim import CronSim, CronSimError

from notify.core.time.times import both_offsets

WEEKDAYS: Final = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")
NAIVE: Final = datetime(2024, 1, 1)  # noqa: DTZ001
_SECOND: Final = timedelta(seconds=1)
_MACROS: Final = {
    "@YEARLY": "0 0 1 1 *",
    "@ANNUALLY": "0 0 1 1 *",
    "@MONTHLY": "0 0 1 * *",
    "@WEEKLY": "0 0 * * 0",
    "@DAILY": "0 0 * * *",
    "@MIDNIGHT": "0 0 * * *",
    "@HOURLY": "0 * * * *",
}
_MONTHS: Final = (
    *("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"),
)
_LAST_NAMED: Final = re.compile(rf"\b({'|'.join(WEEKDAYS)})L\b")
_SPANS: Final = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 6, WEEKDAYS))
_UNITS: Final = ("minutes", "hours", "days", "months", "weekdays")
_RANGE: Final = re.compile(r"([0-9A-Z]+)-([0-9A-Z]+)(?:/([0-9]+))?")
_NO_DAY: Final = "fires on no day that exists"


# Many schedules have the same expression, and are asked about the same instant.
@lru_cache(maxsize=8192)
def next_after(expression: str, instant: datetime, tz: tzinfo) -> datetime | None:
    """The first instant after ``instant`` at which the expression fires, in UTC."""
    times, hourly, repeats = _analyse(expression)
    local = _to_local(instant, tz)
    candidates = []
    if not hourly:
        # First occurrences are in the order of their local times, so the first match is right.
        firsts = (first_instant(each, tz) for each in _local_times(times, local))
        candidates.append(next((each for each in firsts if each > instant), None))
    if repeats:
        starts, repeated = [local], _repeated_from(local, tz)
        if repeated and not local.fold:
            # The clock is about to go back: search the repeated times from their start, too.
            starts.append(repeated - _SECOND)
        for start in starts:
            shown = (each for match in _local_times(times, start) for each in instants(match, tz))
            candidates.append(next((each for each in shown if each > instant), None))
    return min(filter(None, candidates), default=None)


def is_hourly(expression: str) -> bool:
    """Whether the expression fires in every hour of its days."""
    return _analyse(expression)[1]


@lru_cache(maxsize=4096)
def smallest_gap(expression: str) -> float:
    """The shortest time between two firings in seconds, ignoring clock changes."""
    sim = CronSim(cron_text(expression), NAIVE)
    times = [60 * hour + minute for hour in sorted(sim.hours) for minute in sorted(sim.minutes)]
    following = [*times[1:], times[0] + 24 * 60]
    return 60.0 * min(b - a for a, b in zip(times, following, strict=True))


def step_problem(expression: str) -> str | None:
    """Describes a step that is longer than its field, such as ``*/90`` for the minutes."""
    if len(fields := expression.split()) != len(_UNITS):
        return None
    for field, unit, (first, last, _) in zip(fields, _UNITS, _SPANS, strict=True):
        size = last - first + 1
        if (step := max(map(int, re.findall(r"/(\d+)", field)), default=0)) > size:
            return (
                f"the step /{step} exceeds the {size} {unit} of its field, so it matches only the"
                " first; for a longer interval, use every or every_days"
            )
    return None


def uneven_step(expression: str) -> str | None:
    """Describes a step that does not divide its whole field, such as ``*/45`` for the minutes."""
    if len(fields := expression.split()) != len(_UNITS):
        return None
    periods = "hour", "day", "month", "year", "week"
    for field, unit, period, (first, last, _) in zip(fields, _UNITS, periods, _SPANS, strict=True):
        match = re.fullmatch(rf"(?:\*|{first}|{first}-{last})/([1-9][0-9]*)", field)
        if match and (last - first + 1) % int(match[1]):
            return (
                f"the step /{match[1]} starts again each {period}, so the intervals are not all"
                f" {match[1]} {unit}; for equal ones, use every or every_days"
            )
    return None


class SixFields(ValueError):
    """An expression has six fields, probably because it begins with seconds."""


@lru_cache(maxsize=4096)
def cron_text(expression: str) -> str:
    """Five fields as cronsim reads them. Raises ``ValueError`` that says what is wrong.

    Days: ``L`` is the last one of the month, ``LW`` the last one from Monday to Friday. Weekdays: 0
    or 7 is Sunday, ``MON#2`` the second Monday, ``FRIL`` the last Friday. A range may wrap
    around (``22-2``, ``FRI-MON``). Of a day and a weekday either is enough.
    """
    text = " ".join(expression.upper().split())
    if len(text) > 256:
        raise ValueError("must have at most 256 characters")
    if text.startswith("@") and text not in _MACROS:
        raise ValueError(f"must be five fields, or one of {', '.join(_MACROS).lower()}")
    fields = _MACROS.get(text, text).split(" ")
    if len(fields) == 6:
        raise SixFields("must have five fields, not six")
    if len(fields) != 5:
        raise ValueError("must have five fields: minute hour day month weekday")
    given = [*fields]
    fields[4] = _LAST_NAMED.sub(lambda match: f"{WEEKDAYS.index(match[1])}L", fields[4])
    text = " ".join(_unwrap_ranges(each, *span) for each, span in zip(fields, _SPANS, strict=True))
    try:
        found = next(CronSim(text, NAIVE), None)
    except CronSimError as error:
        # cronsim names the bad field, and blames the day if the given months lack it.
        name = str(error).removeprefix("Bad ")
        index = ("minute", "hour", "day-of-month", "month", "day-of-week").index(name)
        days = re.split("[-,/]", given[2])
        if index == 2 and all(day.isdecimal() and 1 <= int(day) <= 31 for day in days):
            problem = f"{given[2]!r} in the third field: {_NO_DAY} in those months"
        else:
            problem = f"{given[index]!r} is no {name.replace('-of-', ' of ')}"
        raise ValueError(problem) from None
    if found is None:
        raise ValueError(_NO_DAY)
    return text


@lru_cache(maxsize=4096)
def _analyse(expression: str) -> tuple[str, bool, bool]:
    """Returns the five fields, whether they fire in every hour, and whether a repeated local time
    fires twice."""
    text = cron_text(expression)
    hourly = len(CronSim(text, NAIVE).hours) == 24
    return text, hourly, hourly or text.startswith("*")


def _unwrap_ranges(field: str, first: int, last: int, names: tuple[str, ...]) -> str:
    """Rewrites each range that wraps around, like 22-2 or FRI-MON, as the values that it covers.

    As in Celery, a step counts on across the end: the hours 21-4/2 are 21, 23, 1 and 3.
    """

    def number(text: str) -> int:
        return names.index(text) + first if text in names else int(text)

    def unwrapped(part: str) -> str:
        if not (found := _RANGE.fullmatch(part)):
            return part
        try:
            start, stop, step = number(found[1]), number(found[2]), int(found[3] or 1)
        except ValueError:
            return part  # cronsim reports it
        # Sunday is both 0 and 7.
        highest = last + (names is WEEKDAYS)
        if not (first <= stop < start <= highest and step):
            return part
        return ",".join(map(str, [*range(start, last + 1), *range(first, stop + 1)][::step]))

    return ",".join(map(unwrapped, field.split(",")))


def _local_times(times: str, after: datetime) -> Iterator[datetime]:
    """Yields the matching local times after ``after``, up to the end of the calendar."""
    minute = after.replace(second=0, microsecond=0, fold=0)
    with suppress(OverflowError, ValueError):
        while following := _next_local_time(times, minute):
            yield following
            minute = following


# cronsim parses the fields for every search, and local times are the same in all zones.
@lru_cache(maxsize=8192)
def _next_local_time(times: str, minute: datetime) -> datetime | None:
    return next(CronSim(times, minute), None)


def instants(local: datetime, tz: tzinfo) -> tuple[datetime, ...]:
    """When the clock shows a local time, in UTC: never, once or twice."""
    early, late = both_offsets(local, tz)
    if early == late:
        return (early,)
    return (early, late) if early < late else ()


def first_instant(local: datetime, tz: tzinfo) -> datetime:
    """When the clock shows a local time for the first time, or skips it."""
    early, late = both_offsets(local, tz)
    return early if early <= late else _clock_change(late, early, tz)


def _repeated_from(local: datetime, tz: tzinfo) -> datetime | None:
    """The first of the local times that the clock shows twice, where ``local`` is one of them."""
    early, late = both_offsets(local, tz)
    if early >= late:
        return None
    return _to_local(_clock_change(early, late, tz), tz).replace(fold=0)


def _to_local(instant: datetime, tz: tzinfo) -> datetime:
    return instant.astimezone(tz).replace(tzinfo=None)


def _clock_change(low: datetime, high: datetime, tz: tzinfo) -> datetime:
    """Finds the one clock change between ``low`` and ``high`` by bisection, to the second."""
    before = low.astimezone(tz).utcoffset()
    while high - low > _SECOND:
        middle = low + (high - low) // 2 // _SECOND * _SECOND
        if middle.astimezone(tz).utcoffset() == before:
            low = middle
        else:
            high = middle
    return high
