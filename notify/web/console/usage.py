"""The page of usage, which says who has sent how much in a month."""

from collections import defaultdict
from datetime import UTC, date, datetime
from typing import Annotated, Any, Final

from fastapi import APIRouter, Query, Request, Response

from notify.core.channels import has_phone_numbers
from notify.core.time.months import USAGE_MONTHS, Month
from notify.lookup.usage import (
    DIMENSIONS,
    Dimension,
    csv_rows,
    read_month,
    usage_caveats,
    usage_rows,
)
from notify.web.console.access import Viewer
from notify.web.console.pages import csv_file, render
from notify.web.services import ServicesDep

router = APIRouter()

_LISTED: Final = 20


@router.get("/usage")
def usage(request: Request, services: ServicesDep, user: Viewer, month: str = "this") -> Response:
    stores, now = services.stores, datetime.now(UTC)
    shown, current = read_month(month, now), Month.of(now)
    charts: dict[str | None, dict[date, dict[str, Any]]] = defaultdict(dict)
    for row in usage_rows(stores, shown, ["day"]):
        charts[row["channel"]][row["day"]] = row
    tables = {}
    for name in (each for each in DIMENSIONS if each != "day"):
        rows = [*usage_rows(stores, shown, [name])]
        if name == "country":
            rows = [row for row in rows if has_phone_numbers(row["channel"])]
        if name == "application" or any(row[name] for row in rows):
            tables[name] = rows
    return render(
        request,
        "usage.html",
        month=shown,
        months=[current.plus(-n) for n in range(USAGE_MONTHS + 1)],
        notes=usage_caveats(stores, shown, now),
        charts=charts,
        tables=tables,
        listed=_LISTED,
    )


@router.get("/usage.csv")
def export_usage(
    services: ServicesDep,
    user: Viewer,
    month: str = "this",
    per: Annotated[list[Dimension] | None, Query()] = None,
) -> Response:
    """Streams what ``notify usage --csv`` prints; by default with all dimensions."""
    wanted = read_month(month, datetime.now(UTC))
    return csv_file(f"usage-{wanted}.csv", csv_rows(services.stores, wanted, per or DIMENSIONS))
