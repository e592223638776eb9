"""Sending at a time of day in each person's own time zone, such as 09:00 wherever they are.

This applies to a run (one workflow sent to one person) whose ``send_at`` has no UTC offset. The run
is queued when that time arrives in the world's earliest time zone. The worker then makes it wait
until the time has arrived in the zone that the person has at that moment.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, Final, NamedTuple, Self

from notify.core.time.times import local_instants, read_time
from notify.errors import InvalidNotification

PERSONS_ZONE: Final = "person"
"""The value of ``zone`` that selects each person's own time zone."""
FIRST_ZONE: Final = timezone(timedelta(hours=14))
ALL_ZONES: Final = timedelta(hours=26)
"""The difference between the world's first and last time zones."""

_LOCAL_TIME: Final = re.compile(r"[12][0-9]{3}-[0-9]{2}-[0-9]{2}[T ][0-9:.]{5,15}")


def read_local_time(value: Any, field: str = "local_time") -> str:
    """Returns the time as ISO 8601 without an offset. Raises ``InvalidNotification``."""
    text = value.isoformat() if isinstance(value, datetime) else value
    with suppress(ValueError):
        if isinstance(text, str) and _LOCAL_TIME.fullmatch(text):
            return datetime.fromisoformat(text).isoformat(timespec="seconds")
    problem = "must be a time without an offset, such as 2027-03-01T09:00, for the person's zone"
    raise InvalidNotification(field, problem)


class Lateness(NamedTuple):
    """The parsed field ``late`` of a run: the cutoff for people whose local send time is past.

    The scheduler sets the field if a scheduled send should go only to the people whose local time
    came recently enough, for example after an outage.
    """

    before: datetime
    """A person whose local send time came before this instant does not get the notification."""
    is_unknown: bool = False
    """Whether such a person may already have got it, before data was restored from a backup."""
    excused: datetime | None = None
    """A person whose local send time came before this instant counts as skipped on purpose, and not
    as missed. It is never after ``before``, so a worker that ignores this field sends them nothing
    either.
    """

    def to_dict(self) -> dict[str, Any]:
        excused = {"excused": self.excused.isoformat()} if self.excused else {}
        return {"before": self.before.isoformat(), "unknown": self.is_unknown, **excused}

    @classmethod
    def from_dict(cls, values: Any) -> Self:
        """Reads the result of ``to_dict``. Raises ``InvalidNotification``."""
        if not isinstance(values, Mapping) or not (before := read_time(values.get("before"))):
            raise InvalidNotification("late", "is not as Notify writes it")
        return cls(before, values.get("unknown") is True, read_time(values.get("excused")))


def instant_in(local_time: str, zone: tzinfo) -> datetime:
    """When the clocks of a zone first show this time, in UTC."""
    return local_instants(datetime.fromisoformat(local_time), zone)[0].astimezone(UTC)
