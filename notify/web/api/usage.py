"""``/v1/usage``: the messages and segments of a month, for the whole site.

The docstrings here are those of the OpenAPI document.
"""

from datetime import UTC, date, datetime
from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import Field

from notify.config.api_keys import ApiKey
from notify.lookup.usage import Dimension, read_month, usage_report
from notify.web.api.access import KeyedRoute, key_with
from notify.web.api.models import _Answer, _Request
from notify.web.api.problems import documented
from notify.web.services import ArchiveSlot, ServicesDep

router = APIRouter(prefix="/v1", tags=["usage"], route_class=KeyedRoute)


class UsageQuery(_Request):
    month: str = Field(default="this", examples=["2027-01"])
    """`this`, `last`, or one of the 13 months before this one. Months are in UTC."""
    per: list[Dimension] = Field(default_factory=list, max_length=10)
    """Returns a row for each value of this. It can be repeated; the default is `application`."""


class UsageRow(_Answer):
    """A channel's sums. It has the fields in `per`, which are null for messages without a value."""

    day: date | None = None
    application: str | None = None
    tenant: str | None = None
    provider: str | None = None
    country: str | None = None
    channel: str | None
    """Null for messages that were recovered after a restore of the archive."""
    messages: int = Field(json_schema_extra={"format": "int64"})
    """The messages that a provider has accepted."""
    segments: int | None
    """Null on a channel without segments."""


class UsageWarning(_Answer):
    """A reason why the figures may be too low."""

    cause: str = Field(examples=["behind", "restored", "estimated"])
    text: str


class Usage(_Answer):
    month: str = Field(examples=["2027-01"])
    rows: list[UsageRow]
    """By day if that is in `per`, and otherwise the largest first."""
    notes: list[UsageWarning]
    """Read these before you bill from the rows."""


@router.get(
    "/usage",
    dependencies=[ArchiveSlot],
    response_description="The sums.",
    response_model_exclude_unset=True,
    responses=documented(["archive-unavailable"]),
)
def get_usage(
    query: Annotated[UsageQuery, Query()],
    key: Annotated[ApiKey, key_with("usage")],
    services: ServicesDep,
) -> Usage:
    """Counts the messages and SMS segments that all applications have sent in a month."""
    now = datetime.now(UTC)
    month = read_month(query.month, now)
    if key.isolated:
        return Usage(month=str(month), rows=[], notes=[])
    per = query.per or ["application"]
    return Usage.model_validate(usage_report(services.stores, month, per, now))
