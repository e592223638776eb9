"""The page of one person: masked addresses, devices, preferences and recent runs.

Its path has the hash of the id, which the records of runs have too. The id itself is not shown,
because an application may use an address as the id.
"""

from typing import Annotated

from fastapi import APIRouter, Path, Request, Response

from notify.archive import RecordFilter
from notify.core.runs import PERSON
from notify.errors import NotFound
from notify.operations.lookup.find import how_long_kept, runs_of
from notify.web.console.access import Viewer
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.services import ServicesDep

router = APIRouter()


@router.get("/people/{key}")
def person(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    key: Annotated[str, Path(max_length=32)],
    after: str | None = None,
) -> Response:
    stores, kept = services.stores, how_long_kept(services.settings)
    found = stores.people.get_by_key(key)
    page = runs_of(key, stores.records, RecordFilter(limit=PAGE_SIZE, cursor=after))
    if not (found.exists or found.erased_at or page.records):
        raise NotFound(f"No person is stored under this id, and no run to it is recorded. {kept}")
    addresses = [*found.addresses.items(), *(("push", each.address) for each in found.devices)]
    suppressions = stores.suppressions.get_many(addresses)
    runs = [each for each in page.records if each.channel == PERSON]
    return render(
        request,
        "person.html",
        person=found,
        suppressions=[*filter(None, suppressions)],
        runs=runs,
        page=page,
        kept=kept,
    )
