"""The messages and segments that were sent in a month."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from typing import Any, Literal, Self

from notify_client.results import JsonValue

UsageDimension = Literal["day", "application", "tenant", "provider", "country"]


@dataclass(frozen=True, kw_only=True)
class UsageRow(JsonValue):
    """A channel's sums. A field is None if it was not in ``per``, or the messages had no value."""

    day: date | None = None
    application: str | None = None
    tenant: str | None = None
    provider: str | None = None
    country: str | None = None
    channel: str | None = None
    messages: int
    segments: int | None = None
    """None on a channel without segments."""

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        day = values.get("day")
        return super().from_json({**values, "day": day and date.fromisoformat(day)})


@dataclass(frozen=True, kw_only=True)
class Usage(JsonValue):
    """The sums of a month in UTC, such as "2027-01"."""

    month: str
    rows: list[UsageRow]
    notes: list[dict[str, str]]
    """The ``cause`` and the ``text`` of each reason why the figures may be too low."""

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        return super().from_json({**values, "rows": [*map(UsageRow.from_json, values["rows"])]})
