"""How times are stored and written for people, and how local times become instants."""

from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final, overload

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


@overload
def micros(time: datetime) -> int: ...
@overload
def micros(time: None) -> None: ...
def micros(time: datetime | None) -> int | None:
    """Converts a time to microseconds since 1970, as Redis and the archive store it."""
    return None if time is None else (time - EPOCH) // _MICROSECOND


@overload
def instant(value: int | str) -> datetime: ...
@overload
def instant(value: None) -> None: ...
def instant(value: int | str | None) -> datetime | None:
    """Converts microseconds since 1970 to a time in UTC."""
    return None if value is None else EPOCH + int(value) * _MICROSECOND


def instant_from_ms(value: float | str) -> datetime:
    """Converts milliseconds since 1970 to a time in UTC."""
    return datetime.fromtimestamp(float(value) / 1000, UTC)


def utc(time: datetime) -> str:
    """Formats a time the way all commands show it: in UTC, like "2027-03-01 08:00:00"."""
    return f"{time.astimezone(UTC):%Y-%m-%d %H:%M:%S}"


def read_time(value: object) -> datetime | None:
    """Reads a stored time, which is in UTC unless it says otherwise; None if it is malformed."""
    try:
        time = datetime.fromisoformat(str(value))
        return time.astimezone(UTC) if time.tzinfo else time.replace(tzinfo=UTC)
    except (ValueError, OverflowError):
        return None


def duration(seconds: float) -> str:
    """Formats a duration in the most readable unit."""
    whole = round(max(0.0, seconds))
    if whole < 120:
        return f"{whole} s"
    if whole < 7200:
        return f"{whole / 60:.0f} min"
    return f"{whole / 3600:.1f} h" if whole < 172_800 else f"{whole / 86400:.1f} d"


def duration_text(seconds: float) -> str:
    """Formats a duration exactly, as the configuration writes it, like "90s" or "5m"."""
    units = {"d": 86400, "h": 3600, "m": 60, "s": 1}
    unit = next((unit for unit, length in units.items() if seconds % length == 0), "s")
    return f"{seconds / units[unit]:g}{unit}"


def in_words(seconds: float) -> str:
    """Formats a duration for a sentence, rounded down to its largest unit, like "3 days"."""
    for unit, length in (("day", 86400), ("hour", 3600), ("minute", 60)):
        if (count := int(seconds // length)) > 0:
            return f"{count} {unit}{'s' if count > 1 else ''}"
    return "less than a minute"


def both_offsets(local: datetime, tz: tzinfo) -> tuple[datetime, datetime]:
    """Converts a local time to UTC twice: with the offsets before and after a change of the clocks.

    The results differ only if the change, such as daylight saving, skips or repeats that time.
    """
    early, late = (local.replace(tzinfo=tz, fold=fold).astimezone(UTC) for fold in (0, 1))
    return early, late


def local_instants(local: datetime, tz: tzinfo) -> tuple[datetime, ...]:
    """Returns the instant of a local time, or both instants if a change of the clocks repeats it.

    A time that the change skips is read with the offset from before the change.
    """
    early, late = both_offsets(local, tz)
    return (early, late) if early < late else (early,)
