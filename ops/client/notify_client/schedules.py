"""Recurring schedules."""

import datetime as dt
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, Self, Unpack
from uuid import UUID

from notify_client.people import path_segment, person_id, recipient_text
from notify_client.request import ContentFields
from notify_client.results import JsonValue
from notify_client.transport import Transport

Duration = str | int | dt.timedelta
"""Text such as ``"6h"``, seconds, or a ``timedelta``."""


class ScheduleFields(ContentFields, total=False):
    """A schedule's audience, timing and content. ``/v1/docs`` explains each field."""

    channel: str
    recipient: str | int | UUID
    topic: str
    cron: str
    every: Duration
    every_days: int
    time: str | dt.time
    start: str | dt.date
    end: str | dt.date
    exclude: Sequence[str | dt.date]
    quiet: Sequence[str]
    quiet_policy: Literal["defer", "skip"]
    jitter: Duration
    misfire: str | Mapping[str, str | int]
    expires_after: Duration


@dataclass(frozen=True, kw_only=True)
class Occurrence(JsonValue):
    """A planned time that has passed. It has no ``id`` if it was missed or skipped."""

    planned_at: dt.datetime
    id: str | None = None
    error: str | None = None


@dataclass(frozen=True, kw_only=True)
class EarlyOccurrence(JsonValue):
    """A topic's occurrence that has begun, and waits for its subscribers' own zones."""

    id: str
    local_time: str
    cancelled: bool
    explanation: str


@dataclass(frozen=True, kw_only=True)
class Schedule(JsonValue):
    """A stored schedule, without its content, and with its ``recipient`` masked."""

    name: str
    state: str
    """``active``, ``paused``, ``ended`` or ``quarantined``."""
    error: str | None = None
    next_occurrences: Sequence[dt.datetime] = ()
    """For a topic with the zone ``person``, these are local times without an offset."""
    begun_occurrences: Sequence[EarlyOccurrence] = ()
    """An edit does not change these."""
    last_occurrences: Sequence[Occurrence] = ()
    channel: str | None = None
    recipient: str | None = None
    topic: str | None = None
    tenant: str | None = None
    template: str | None = None
    priority: str | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    cron: str | None = None
    every: str | None = None
    every_days: int | None = None
    time: str | None = None
    zone: str | None = None
    start: str | None = None
    end: str | None = None
    exclude: Sequence[str] = ()
    quiet: Sequence[str] = ()
    quiet_policy: str | None = None
    jitter: str | None = None
    misfire: Mapping[str, Any] | None = None
    expires_after: str | None = None

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        occurrences = {
            "next_occurrences": [*map(dt.datetime.fromisoformat, values["next_occurrences"])],
            "begun_occurrences": [
                *map(EarlyOccurrence.from_json, values.get("begun_occurrences", ()))
            ],
            "last_occurrences": [*map(Occurrence.from_json, values["last_occurrences"])],
        }
        return super().from_json({**values, **occurrences})


class Schedules:
    """``Client.schedules``. The key needs the scope ``schedules``."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def put(self, name: str, **fields: Unpack[ScheduleFields]) -> Schedule:
        """Stores a schedule, or replaces it. A paused one stays paused.

        Give ``channel`` and ``recipient``, or ``topic``; and ``cron``, ``every`` or ``every_days``.
        """
        values: dict[str, Any] = {
            key: value.total_seconds() if isinstance(value, dt.timedelta) else value
            for key, value in fields.items()
        }
        for key in ("start", "end"):  # A schedule's bounds are whole seconds.
            if isinstance(values.get(key), dt.datetime):
                values[key] = values[key].replace(microsecond=0)
        if values.get("recipient") is not None:
            values["recipient"] = recipient_text(values.get("channel"), values["recipient"])
        return Schedule.from_json(self._transport.call("PUT", _path(name), values))

    def get(self, name: str) -> Schedule:
        """Returns a schedule with its next and latest occurrences. Raises ``NotFound``."""
        return Schedule.from_json(self._transport.call("GET", _path(name)))

    def pause(self, name: str) -> Schedule:
        """Stops a schedule until it is resumed. Raises ``NotFound``."""
        return Schedule.from_json(self._transport.call("POST", f"{_path(name)}/pause"))

    def resume(self, name: str) -> Schedule:
        """Reactivates a schedule. Missed occurrences are not sent. Raises ``NotFound``."""
        return Schedule.from_json(self._transport.call("POST", f"{_path(name)}/resume"))

    def delete(self, name: str) -> None:
        """Deletes a schedule, if it exists."""
        self._transport.call("DELETE", _path(name))

    def list(self, *, state: str | None = None, page_size: int = 250) -> Iterator[Schedule]:
        """Iterates over the schedules in the order of their names, and fetches pages as needed.

        ``state`` selects those that are ``active``, ``paused``, ``ended`` or ``quarantined``.
        """
        query = {} if state is None else {"state": state}
        found = self._transport.items("/schedules", "schedules", limit=page_size, **query)
        return map(Schedule.from_json, found)


def _path(name: str) -> str:
    return f"/schedules/{path_segment(person_id(name, 'name'))}"
