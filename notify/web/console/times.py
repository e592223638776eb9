"""Times as the console shows and reads them: in the zone of ``console.zone``."""

import re
from contextlib import suppress
from contextvars import ContextVar
from datetime import UTC, datetime, tzinfo
from typing import Final

from notify.errors import InvalidInput
from notify.lookup.dead_letters import past_instant

ZONE: Final = ContextVar[tzinfo]("console_zone", default=UTC)
"""The zone of the current request. A reload can change it."""
# Times beyond these cannot be converted to every zone, and select the same records.
_EARLIEST: Final = datetime(1, 1, 3, tzinfo=UTC)
_LATEST: Final = datetime(9999, 12, 29, tzinfo=UTC)
_UTC_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC")


def local(time: datetime, pattern: str = "%Y-%m-%d %H:%M:%S %Z") -> str:
    """Formats a time. One at the edge of the calendar stays in its own zone."""
    with suppress(OverflowError):
        time = time.astimezone(ZONE.get())
    return time.strftime(pattern)


def local_times(text: str) -> str:
    """Converts the UTC times in a message that was written for the command line."""
    return _UTC_TIME.sub(lambda found: local(datetime.fromisoformat(f"{found[1]}Z")), text)


def read_bound(field: str, text: str) -> datetime:
    """Reads a date, a time or a duration such as 24h. Raises ``InvalidInput`` for ``field``."""
    try:
        time = min(max(past_instant(text), _EARLIEST), _LATEST)
    except ValueError as error:
        raise InvalidInput(str(error), field=field) from None
    with suppress(ValueError):
        if datetime.fromisoformat(text).tzinfo is None:
            return time.replace(tzinfo=ZONE.get())
    return time


def duration(seconds: float) -> str:
    """A rough length of time, like "3 minutes"."""
    for unit, length in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:,.0f} {unit}"
    return "1 second" if round(seconds) == 1 else f"{seconds:.0f} seconds"


def ago(time: datetime) -> str:
    """A time as seen from now, like "3 minutes ago" or "in 2 days"."""
    seconds = (datetime.now(UTC) - time).total_seconds()
    if abs(seconds) < 1:
        return "just now"
    return f"{duration(seconds)} ago" if seconds > 0 else f"in {duration(-seconds)}"
