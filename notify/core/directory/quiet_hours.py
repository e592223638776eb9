"""Quiet hours: the times of day at which a person does not want to be disturbed.

They are written as spans of local time, such as "22:00-07:00" or "SAT,SUN 00:00-24:00". This module
parses the spans, and finds when the current quiet period ends, so that a message can wait for that.
"""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Any, Final

from notify.core.time.times import local_instants

MAX_SPANS: Final = 14
MAX_SPAN_LENGTH: Final = 64
TIME_OF_DAY: Final = r"([01]?[0-9]|2[0-4]):([0-5][0-9])"
_SPAN: Final = re.compile(rf"(?:([A-Z, -]+?) +)?{TIME_OF_DAY} ?[-–] ?{TIME_OF_DAY}")
_SPAN_FORM: Final = 'must be like "22:00-07:00" or "SAT,SUN 00:00-24:00"'
_WEEKDAYS: Final = ("MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN")
_WEEK: Final = 7 * 24 * 60


def parse_quiet_hours(value: Any) -> tuple[str, ...]:
    """Reads one span or a list of spans, and normalises their spelling. Raises ``ValueError``."""
    texts = [value] if isinstance(value, str) else value
    if not isinstance(texts, list | tuple) or not all(isinstance(text, str) for text in texts):
        raise ValueError(f"{_SPAN_FORM}, or a list of these")
    spans = tuple(map(normalize_span, texts))
    if 0 not in _quiet_minutes(spans):
        raise ValueError("leaves no time of the week in which anything could be sent")
    return spans


def normalize_span(text: str) -> str:
    return " ".join(text.upper().replace("–", "-").split())


def size_problem(value: Any, most: int = MAX_SPANS) -> str | None:
    """Says which limit one span or a list of spans exceeds, without parsing any."""
    texts = value if isinstance(value, list | tuple) else [value]
    if len(texts) > most:
        return f"must have at most {most} entries"
    words = (each.split(maxsplit=MAX_SPAN_LENGTH) for each in texts if isinstance(each, str))
    if any(len(" ".join(each)) > MAX_SPAN_LENGTH for each in words):
        return f"must have at most {MAX_SPAN_LENGTH} characters in each entry"
    return None


def quiet_period(
    spans: tuple[str, ...], tz: tzinfo, instant: datetime
) -> tuple[datetime, datetime] | None:
    """The start and end of the quiet hours around an instant; None outside quiet hours."""
    if not spans:
        return None
    local = instant.astimezone(tz).replace(tzinfo=None, second=0, microsecond=0)
    minute = 60 * (24 * local.weekday() + local.hour) + local.minute
    week = _quiet_minutes(spans)
    if not week[minute]:
        return None
    # Rotate the week to begin now. The last and the first minute that are not quiet then give the
    # minutes since the period's start, and until its end.
    from_now = week[minute:] + week[:minute]
    since, until = _WEEK - 1 - from_now.rindex(0), from_now.index(0)
    # A local time has two instants if a change of the clocks repeats it.
    starts = local_instants(local - timedelta(minutes=since), tz)
    ends = local_instants(local + timedelta(minutes=until), tz)
    return (
        next((start for start in reversed(starts) if start <= instant), instant),
        next((end for end in ends if end > instant), ends[-1]),
    )


def deferral_text(until: datetime, tz: tzinfo, now: datetime) -> str:
    """Explains a wait for quiet hours. It names the day if that is more than a day ahead."""
    end = until.astimezone(tz)
    day = f" on {end.day} {end:%B}" if until - now > timedelta(days=1) else ""
    return f"held for quiet hours until {end:%H:%M} {tz}{day}"


@lru_cache(maxsize=1024)
def _quiet_minutes(spans: tuple[str, ...]) -> bytes:
    """One byte for each minute of the week, from Monday on: 1 if it is quiet."""
    week = bytearray(_WEEK)
    for text in spans:
        match = _SPAN.fullmatch(text)
        if match is None:
            raise ValueError(_SPAN_FORM)
        days, *times = match.groups()
        start, end = (60 * int(hour) + int(minute) for hour, minute in (times[:2], times[2:]))
        if start >= 1440 or end > 1440 or start == end:
            raise ValueError(_SPAN_FORM)
        length = end - start if end > start else end - start + 1440
        for day in _parse_weekdays(days or "MON-SUN"):
            first = 1440 * day + start
            next_week = max(0, first + length - _WEEK)
            week[first : first + length] = b"\1" * (length - next_week)
            week[:next_week] = b"\1" * next_week
    return bytes(week)


def _parse_weekdays(text: str) -> Iterator[int]:
    """Parses a list like "MON-WED,SAT" into numbers; Monday is 0."""
    for part in set(text.replace(" ", "").split(",")):
        first, _, last = part.partition("-")
        if first not in _WEEKDAYS or (last or first) not in _WEEKDAYS:
            raise ValueError(f"{_SPAN_FORM}; weekdays are {', '.join(_WEEKDAYS)}")
        start, end = _WEEKDAYS.index(first), _WEEKDAYS.index(last or first)
        yield from (day % 7 for day in range(start, end + 1 if end >= start else end + 8))
