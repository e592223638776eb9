"""The page of delivery rates, which says which provider or template got worse."""

from typing import Annotated

from fastapi import APIRouter, Query, Request, Response

from notify.web.console.access import Viewer
from notify.web.console.delivery_rates import read_rates
from notify.web.console.pages import render
from notify.web.console.ranges import RANGES, RangeName
from notify.web.services import ServicesDep

router = APIRouter()


@router.get("/delivery")
def delivery_rates(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    chosen: Annotated[RangeName, Query(alias="range")] = "1w",
) -> Response:
    rates = read_rates(services.stores, RANGES[chosen].periods())
    return render(request, "delivery.html", rates=rates, ranges=RANGES, chosen=chosen)
