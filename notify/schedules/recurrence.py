"""When something recurs, in local time: cron, intervals, days, single instants, quiet hours."""

import re
from collections.abc import Iterator, Mapping
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from itertools import islice
from typing import Annotated, Any, Final, Literal, Self

from cronsim import CronSim
from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ValidationInfo,
    field_serializer,
    field_validator,
    model_validator,
)

from notify.config import cron
from notify.config.types import Strict, Whole, parse_duration
from notify.config.zonenames import remark, zone
from notify.core.directory.quiet_hours import TIME_OF_DAY, parse_quiet_hours, quiet_period
from notify.core.time.local_time import FIRST_ZONE, PERSONS_ZONE
from notify.core.time.times import EPOCH, local_instants
from notify.errors import FieldProblem

TICK: Final = timedelta(microseconds=1)
RULES: Final = ("cron", "every", "every_days", "at")
"""The alternative ways to say when."""
_DAY: Final = timedelta(days=1)
_EARLIEST: Final = datetime(1000, 1, 1, tzinfo=UTC)
_UNITS: Final = ((86400, "day"), (3600, "hour"), (60, "minute"), (1, "second"))
# Blackouts may follow one another. A rule that meets this many in a row counts as ended.
_MAX_BLACKOUTS: Final = 2000
_MAX_DATES: Final = 1000
_MAX_PER_SPAN: Final = 16

_NO_ZONE: Final = "has no UTC offset, so zone must be given: like Europe/Berlin, or UTC"


def _check_zone(name: str) -> str:
    _named_zone(name)
    return name


def _named_zone(name: str | None) -> tzinfo:
    return FIRST_ZONE if name == PERSONS_ZONE else zone("UTC" if name is None else name)


def _check_cron(text: str, info: ValidationInfo) -> str:
    text = " ".join(text.split())  # before it becomes the key of a cache
    try:
        cron.cron_text(text)
    except cron.SixFields as error:
        is_applications = (info.context or {}).get("origin") == "api"
        hint = "leave out the seconds" if is_applications else 'for seconds, say every = "10s"'
        raise ValueError(f"{error}; {hint}") from None
    return text


def _parse_interval(value: Any) -> int:
    seconds = parse_duration(value)
    if not 1 <= seconds <= 366 * 86400:
        raise ValueError("must be at least one second and at most a year")
    if seconds != int(seconds):
        raise ValueError("must be whole seconds")
    return int(seconds)


def _parse_time_of_day(value: Any) -> str:
    """Accepts "9:00", "09:00:00" and TOML's local times, and returns "09:00"."""
    text = value.isoformat() if isinstance(value, time) else value
    match = re.fullmatch(rf"{TIME_OF_DAY}(?::00)?", text.strip()) if isinstance(text, str) else None
    if match is None or match[1] == "24":
        raise ValueError('must be a time of day from "00:00" to "23:59"')
    return f"{int(match[1]):02}:{match[2]}"


def _parse_dates(value: Any) -> tuple[date, ...]:
    if not isinstance(value, list | tuple | set | frozenset) or len(value) > _MAX_DATES:
        raise ValueError(f"must be a list of at most {_MAX_DATES} dates like 2027-12-24")
    days = [_parse_date(each) for each in value]
    if None in days:
        raise ValueError(f"number {days.index(None) + 1} must be a date like 2027-12-24")
    return tuple(sorted({day for day in days if day is not None}))


class Recurrence(Strict):
    """A rule with exactly one of ``cron``, ``every`` (seconds), ``every_days`` and ``at``.

    Cron expressions, dates and quiet hours are in ``zone``, by default UTC. Nothing is planned
    before ``start``, after ``end``, or on the dates in ``exclude``. ``every`` counts real seconds
    from ``start``, or from 1970-01-01T00:00Z, so it never drifts. ``every_days`` counts calendar
    days from the day of ``start``, and fires at the local ``time``. ``at`` fires once. An instant
    in ``quiet`` hours is due when they end or, with the ``quiet_policy`` "skip", is not planned.

    Instants are stored in UTC; one given without an offset is read in ``zone``. ``start`` and
    ``end`` may also be dates, both inclusive.

    With the zone "person", the rule is planned in ``person_zone``, which the store keeps up to
    date. Without one, as for a topic, it is planned in the first zone of the world. ``start`` and
    ``end`` are then local times, held as instants of that first zone; ``bounds`` converts them.
    """

    zone: Annotated[str, AfterValidator(_check_zone)] | None = None
    person_zone: Annotated[str, AfterValidator(_check_zone)] | None = None
    cron: Annotated[str, AfterValidator(_check_cron)] | None = None
    every: Annotated[int, BeforeValidator(_parse_interval)] | None = None
    every_days: Whole | None = Field(default=None, ge=1, le=366)
    time: Annotated[str, BeforeValidator(_parse_time_of_day)] | None = None
    at: datetime | None = None
    # ``exclude_defaults`` does not apply to a field that has a serializer.
    start: datetime | None = Field(default=None, exclude_if=lambda value: value is None)
    end: datetime | None = Field(default=None, exclude_if=lambda value: value is None)
    exclude: Annotated[tuple[date, ...], BeforeValidator(_parse_dates)] = ()
    quiet: Annotated[tuple[str, ...], BeforeValidator(parse_quiet_hours)] = ()
    quiet_policy: Literal["defer", "skip"] = "defer"

    @field_validator("at", "start", "end", mode="before")
    @classmethod
    def _resolve(cls, value: Any, info: ValidationInfo) -> datetime | None:
        if value is None:
            return None
        name, day = info.data.get("zone"), _parse_date(value)
        tz = _named_zone(name)
        if day is not None and info.field_name != "at":
            if name is None:
                raise ValueError(_NO_ZONE)
            if not 1000 <= day.year < 9000:
                raise ValueError("must be between the years 1000 and 9000")
            instant = _bound(day, tz, last=info.field_name == "end")
        else:
            instant = _parse_instant(value, name, tz)
        if not 1000 <= instant.year < 9000:
            raise ValueError("must be between the years 1000 and 9000")
        if instant.microsecond and info.field_name != "at":
            raise ValueError("must be a whole second")
        return instant

    @field_serializer("start", "end", when_used="json-unless-none")
    def _keep_local(self, instant: datetime) -> datetime:
        return _in_first_zone(instant) if self.zone == PERSONS_ZONE else instant

    @model_validator(mode="after")
    def _check_combination(self) -> Self:
        if sum(getattr(self, rule) is not None for rule in RULES) != 1:
            raise FieldProblem(RULES, "exactly one of them must be given")
        if self.zone == PERSONS_ZONE and (self.every or self.at):
            raise FieldProblem("zone", "person needs cron or every_days")
        if self.every_days is None and self.time is not None:
            raise FieldProblem("time", "applies only to every_days")
        missing = [key for key in ("time", "start", "zone") if getattr(self, key) is None]
        if self.every_days is not None and missing:
            example = 'time "09:00", start 2027-03-01 and zone Europe/Berlin'
            raise FieldProblem(missing, f"must be given with every_days, like {example}")
        if self.at is not None and (self.start or self.end or self.exclude):
            raise FieldProblem(
                ("start", "end", "exclude"), "have no meaning with at, which fires once"
            )
        if "quiet_policy" in self.model_fields_set and not self.quiet:
            raise FieldProblem("quiet_policy", "needs quiet hours")
        return self

    @property
    def tz(self) -> tzinfo:
        return _named_zone(self.person_zone or self.zone)

    @property
    def zone_name(self) -> str | None:
        """The IANA name of ``tz``, if a single zone was chosen."""
        return self.person_zone if self.zone == PERSONS_ZONE else self.zone

    @property
    def spans_zones(self) -> bool:
        """Whether a planned instant stands for the same local time in every zone."""
        return self.zone == PERSONS_ZONE and self.person_zone is None

    @property
    def bounds(self) -> tuple[datetime | None, datetime | None]:
        """The instants of ``start`` and ``end``."""
        if self.person_zone is None:
            return self.start, self.end
        start, end = (
            each and cron.first_instant(_in_first_zone(each), self.tz)
            for each in (self.start, self.end)
        )
        return start, end

    def local(self, instant: datetime) -> datetime:
        """An instant on the rule's clock. It has no offset if the rule ``spans_zones``."""
        return _in_first_zone(instant) if self.spans_zones else instant.astimezone(self.tz)

    @property
    def smallest_gap(self) -> float | None:
        """The least seconds between two instants, ignoring clock changes; None with ``at``."""
        if self.every_days is not None:
            return self.every_days * _DAY.total_seconds()
        return self.every if self.cron is None else cron.smallest_gap(self.cron)

    @property
    def has_times_of_day(self) -> bool:
        """Whether it recurs at certain local hours, which a change of the zone's rules moves."""
        has_hours = self.every_days or (self.cron and not cron.is_hourly(self.cron))
        return bool(has_hours) and not self.spans_zones

    def days(self) -> dict[str, str]:
        """The dates of ``start`` and ``end``, if these are the bounds of local days."""
        found = {}
        for key, instant in (("start", self.start), ("end", self.end)):
            if instant and self.zone not in (None, PERSONS_ZONE):
                day = instant.astimezone(self.tz).date()
                if instant == _bound(day, self.tz, last=key == "end"):
                    found[key] = day.isoformat()
        return found

    def with_days(self, days: Mapping[str, str]) -> Self:
        """A copy with the result of ``days``, as instants by the zone's current rules."""
        bounds = {
            key: _bound(date.fromisoformat(days[key]), self.tz, last=key == "end")
            for key in days.keys() & ("start", "end")
        }
        return self.model_copy(update=bounds)

    def next_after(self, instant: datetime) -> datetime | None:
        """The first planned instant after this one, in UTC; None where nothing follows."""
        for _ in range(_MAX_BLACKOUTS):
            planned = self.rule_after(instant)
            blackout = None if planned is None else self.blackout(planned)
            if blackout is None:
                return planned
            instant = blackout[1] - TICK
        return None

    def plans(self, instant: datetime) -> bool:
        return self.rule_after(instant - TICK) == instant and self.blackout(instant) is None

    def between(self, after: datetime, until: datetime) -> Iterator[datetime]:
        """Yields the planned instants after ``after``, up to and including ``until``."""
        planned = self.next_after(after)
        while planned is not None and planned <= until:
            yield planned
            planned = self.next_after(planned)

    def backwards(self, before: datetime, after: datetime = _EARLIEST) -> Iterator[datetime]:
        """Yields the planned instants strictly between ``after`` and ``before``, newest first."""
        # Rules can only be searched forwards, so step back span by span. A span grows while it
        # finds little, and is halved if it reaches far into a busy period.
        span, until = timedelta(seconds=self.smallest_gap or 1), before - TICK
        while until > after:
            since = until - span if until - after > span else after
            planned = list(islice(self.between(since, until), _MAX_PER_SPAN + 1))
            if len(planned) > _MAX_PER_SPAN:
                span = (until - since) / 2
                continue
            yield from reversed(planned)
            until = since
            if len(planned) <= _MAX_PER_SPAN // 2:
                span *= 2

    def last_before(self, instant: datetime) -> datetime | None:
        """The last planned instant before this one, in UTC; None where nothing precedes."""
        return next(self.backwards(instant), None)

    def quiet_hours(self, instant: datetime) -> tuple[datetime, datetime] | None:
        """The start and end of the quiet hours around an instant; None outside quiet hours."""
        return quiet_period(self.quiet, self.tz, instant)

    def blackout(self, instant: datetime) -> tuple[datetime, datetime] | None:
        """The start and end of the excluded day or skipped quiet hours around an instant, if
        any."""
        if self.exclude:
            day = instant.astimezone(self.tz).date()
            if day in self.exclude:
                return _midnight(day, self.tz), _midnight(day + _DAY, self.tz)
        return self.quiet_hours(instant) if self.quiet_policy == "skip" else None

    def problems(self, now: datetime, *, may_end: bool = False) -> Iterator[FieldProblem]:
        """Why nothing would ever fire from ``now`` on. ``may_end`` accepts ``end`` as a cause."""
        if self.start and self.end and self.end < self.start:
            yield FieldProblem("end", "is before start")
        elif may_end and self.end:
            yield from self.model_copy(update={"end": None}).problems(now)
        elif self.end and self.end <= now:
            yield FieldProblem("end", "is in the past")
        elif self.at and self.at <= now:
            yield FieldProblem("at", "is in the past")
        elif self.next_after(now) is None:
            has_blackouts = self.rule_after(now) is not None
            causes = {
                "quiet": has_blackouts and self.quiet_policy == "skip",
                "exclude": has_blackouts and self.exclude,
                "end": self.end,
            }
            given = [key for key, is_cause in causes.items() if is_cause]
            yield FieldProblem(given, "leaves nothing that would ever fire")

    def describe(self) -> str:
        """In words, like "at 09:00 every day, in Europe/Berlin"."""
        parts = []
        if self.at is not None:
            parts.append(f"once at {self.at.astimezone(self.tz).isoformat(sep=' ')}")
        elif self.cron is not None:
            words = CronSim(cron.cron_text(self.cron), cron.NAIVE).explain()
            parts.append(words[:1].lower() + words[1:])
        elif self.every_days is not None:
            days = "day" if self.every_days == 1 else f"{self.every_days} days"
            parts.append(f"every {days} at {self.time}")
        else:
            seconds = self.every or 1
            size, unit = next(each for each in _UNITS if seconds % each[0] == 0)
            count = seconds // size
            parts.append(f"every {count} {unit}{'s' * (count != 1)}")
        if self.every is None or self.exclude or self.quiet:
            name = "the person's zone" if self.zone == PERSONS_ZONE else self.zone
            parts.append(f"in {name or 'UTC'}")
        for word, instant in zip(("from", "until"), self.bounds, strict=True):
            if instant is not None:
                parts.append(f"{word} {self.local(instant).isoformat(sep=' ')}")
        if self.exclude:
            parts.append(f"not on {len(self.exclude)} date{'s' * (len(self.exclude) != 1)}")
        if self.quiet:
            policy = "deferred" if self.quiet_policy == "defer" else "skipped"
            parts.append(f"{policy} in quiet hours ({', '.join(self.quiet)})")
        return ", ".join(parts)

    def remarks(self) -> Iterator[str]:
        """Yields warnings about behaviour that may surprise the schedule's author."""
        if self.cron is not None:
            if problem := cron.step_problem(self.cron) or cron.uneven_step(self.cron):
                yield problem
            text = cron.cron_text(self.cron)
            days = {day for day in CronSim(text, cron.NAIVE).days if day > 0}
            missing = sorted(day for day in days if day > 28)
            if missing and len(days) <= 28:
                shown = ", ".join(map(str, missing))
                yield f"months without day {shown} are skipped; L is the last day of every month"
            _, _, day, _, weekday = text.split()
            if not day.startswith("*") and not weekday.startswith("*"):
                yield (
                    "it fires on each day that matches either the day of the month or the weekday;"
                    " the first Monday of a month is MON#1"
                )
        if self.every and self.every % 86400 == 0 and self._has_clock_changes():
            yield (
                "every counts elapsed time, so its local time moves when the clock changes;"
                " every_days with time keeps the local time"
            )
        if about_zone := remark(self.zone_name or "UTC"):
            yield about_zone

    def _has_clock_changes(self) -> bool:
        """Whether the zone's offset differs within a year of the start."""
        first = self.start or datetime.now(UTC)
        offsets = {(first + days * _DAY).astimezone(self.tz).utcoffset() for days in range(366)}
        return len(offsets) > 1

    def rule_after(self, instant: datetime) -> datetime | None:
        """Like ``next_after``, but ignores blackouts."""
        if self.at is not None:
            return self.at if self.at > instant else None
        start, end = self.bounds
        instant = max(instant, start - TICK) if start else instant
        try:
            if self.cron is not None:
                planned = cron.next_after(self.cron, instant.astimezone(UTC), self.tz)
            elif self.every_days and self.time and start:
                planned = _next_day(instant, start, self.every_days, self.time, self.tz)
            else:
                anchor, step = start or EPOCH, timedelta(seconds=self.every or 1)
                planned = anchor + ((instant - anchor) // step + 1) * step
        except OverflowError:
            return None
        return None if planned is None or (end and planned > end) else planned


def _in_first_zone(instant: datetime) -> datetime:
    return instant.astimezone(FIRST_ZONE).replace(tzinfo=None)


def _next_day(instant: datetime, start: datetime, days: int, at: str, tz: tzinfo) -> datetime:
    """The first instant after this one that is at a local time, every so many days from ``start``.

    As with cron, a skipped time fires right after the clock change, and a repeated time only once.
    """
    first, step = start.astimezone(tz).date(), days * _DAY
    day = first + max(0, (instant.astimezone(tz).date() - first) // step) * step
    time_of_day = time.fromisoformat(at)
    while (planned := cron.first_instant(datetime.combine(day, time_of_day), tz)) <= instant:
        day += step
    return planned


def _parse_instant(value: Any, name: str | None, tz: tzinfo) -> datetime:
    """Parses an instant. Refuses a local time that is ambiguous or does not exist."""
    try:
        # A day alone is no instant, and Python would take its midnight.
        text = value if _parse_date(value) is None else ""
        given = value if isinstance(value, datetime) else datetime.fromisoformat(text)
    except (TypeError, ValueError):
        raise ValueError("must be a date and time like 2027-03-01T09:00:00+01:00") from None
    try:
        if given.utcoffset() is not None:
            if name == PERSONS_ZONE:
                raise ValueError("must be a date, or a time without an offset, for the zone person")
            return given.astimezone(UTC)
        if name is None:
            raise ValueError(_NO_ZONE)
        instants = local_instants(given, tz)
    except OverflowError:
        raise ValueError("must be between the years 1000 and 9000") from None
    if len(instants) == 2:
        offsets = " or ".join(f"{each.astimezone(tz):%H:%M:%S%z}" for each in instants)
        raise ValueError(f"happens twice in {name}; add an offset to choose one: {offsets}")
    if instants[0].astimezone(tz).replace(tzinfo=None) != given:
        raise ValueError(f"does not exist in {name}, because the clock skips it")
    return instants[0]


def _parse_date(value: Any) -> date | None:
    if isinstance(value, date):
        return None if isinstance(value, datetime) else value
    try:
        return date.fromisoformat(value)
    except (TypeError, ValueError):
        return None


def _bound(day: date, tz: tzinfo, *, last: bool) -> datetime:
    """The first or the last second of a day there."""
    return _midnight(day + _DAY * last, tz) - timedelta(seconds=last)


def _midnight(day: date, tz: tzinfo) -> datetime:
    """The first instant of a day there."""
    return cron.first_instant(datetime.combine(day, time()), tz)
