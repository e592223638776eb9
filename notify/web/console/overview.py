"""The Overview. Its parts are read side by side, so a server that is down costs only its own."""

import time
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Annotated, Any, Final

from fastapi import APIRouter, FastAPI, Query, Request, Response

from notify.core.directory.endpoints import MISSED_WINDOW
from notify.core.lifecycle.callbacks import CALLBACK_PROVIDER_PREFIX
from notify.core.lifecycle.record import State
from notify.core.workflows.runs import PERSON
from notify.lookup.disabled_endpoints import DISABLED, disabled_endpoints
from notify.lookup.queues import read_queues
from notify.maintenance.doctor import check_servers, look_twice
from notify.maintenance.doctor.checks import Check, Finding, Severity, causes_first
from notify.maintenance.doctor.providers import examine_providers
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.records.sums import Periods
from notify.web.console.access import Viewer
from notify.web.console.activity import ANY_FAILURE, FAILURES
from notify.web.console.background import CachedReader
from notify.web.console.dead import MAX_COUNTED
from notify.web.console.delivery_rates import read_rates
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.console.providers import split_providers
from notify.web.console.ranges import RANGES, RangeName, Series, Tally, TimeRange, provider_tallies
from notify.web.services import Services

# The page is sent without the parts that have not come after so many seconds.
_PATIENCE: Final = 1.0
_CHARTED_APPLICATIONS: Final = 12


@asynccontextmanager
async def _readers(app: FastAPI) -> AsyncIterator[None]:
    services: Services = app.state.services
    app.state.readers = {
        "redis": CachedReader(lambda: _read_redis(services)),
        "broker": CachedReader(lambda: read_queues(services.stores), every=4, max_age=15),
    }
    app.state.archive_readers = {
        name: CachedReader(partial(_read_archive, services, each)) for name, each in RANGES.items()
    }
    app.state.doctor = CachedReader(lambda: _read_findings(services), every=60, max_age=300)
    yield


router = APIRouter(lifespan=_readers)


@router.get("/overview")
def overview(
    request: Request, user: Viewer, chosen: Annotated[RangeName, Query(alias="range")] = "1d"
) -> Response:
    state = request.app.state
    readers = state.readers | {"archive": state.archive_readers[chosen]}
    deadline = time.monotonic() + _PATIENCE
    for reader in readers.values():
        reader.refresh()
    values: dict[str, Any] = {
        name: each.get(deadline - time.monotonic()) for name, each in readers.items()
    }
    state.doctor.refresh()
    values |= {"doctor": state.doctor.get(0), "ranges": RANGES, "chosen": chosen}
    values |= {"any_failure": ANY_FAILURE, "max_counted": MAX_COUNTED}
    return render(request, "overview.html", **values)


def _read_archive(services: Services, chosen: TimeRange) -> dict[str, Any]:
    records, letters, periods = (
        services.stores.records,
        services.stores.dead_letters,
        chosen.periods(),
    )
    counts = records.activity_by_period(periods)
    channels = defaultdict(Series, {name: Series() for name in services.settings.channels})
    total, tally = Series(), Tally()
    callbacks = {CALLBACK_PROVIDER_PREFIX + name for name in services.settings.callbacks}
    for each in counts:
        # A routed run or event has sent nothing itself. Its children are counted, as in Usage.
        is_parent = each.state is State.ROUTED
        if each.provider not in callbacks and (each.channel == PERSON or not is_parent):
            channels[each.channel].add(each)
            if not is_parent:
                total.add(each)
                tally.add(each)
    batches = services.batches.unfinished(paused=True, limit=PAGE_SIZE)
    return {
        "periods": periods,
        "total": total,
        "tally": tally,
        "channels": dict(channels),
        "applications": _by_application(services, periods),
        "providers": provider_tallies(records, periods, counts),
        "rates": read_rates(services.stores, periods),
        "open": letters.count(DeadLetterFilter(needs_attention=True), MAX_COUNTED + 1),
        "unknown": letters.count(
            DeadLetterFilter(state="open", reason="unknown_outcome"), MAX_COUNTED + 1
        ),
        "stopped": [batch for batch in batches if not batch.running],
    }


def _by_application(services: Services, periods: Periods) -> dict[str, Series]:
    """Returns the busiest applications, the busiest first. As in Usage, each has an API key."""
    found: dict[str, Series] = defaultdict(Series)
    names = {each.name for each in services.settings.api_keys.values()}
    states = State.SENT, *FAILURES
    for each in services.stores.records.application_activity(periods, names, states):
        found[each.application].add(each)
    return dict(sorted(found.items(), key=lambda each: -each[1].total)[:_CHARTED_APPLICATIONS])


def _read_redis(services: Services) -> dict[str, Any]:
    recent = datetime.now(UTC) - MISSED_WINDOW
    endpoints = disabled_endpoints(services.stores)
    return {
        "providers": split_providers(services)[0],
        "findings": _by_check(examine_providers(services.stores)),
        "endpoints": [e for e in endpoints if e.reason != DISABLED and e.since > recent],
        "backlog": services.stores.ledger.backlog(datetime.now(UTC)),
        "schedules": services.schedules.counts(),
    }


def _read_findings(services: Services) -> dict[Check, list[Finding]]:
    """Returns the doctor's warnings and critical findings, by check; causes come first.

    Files, secrets and units are left to the command: this process may see only some of them.
    The providers change too fast for this reading, and are checked with each page.
    """
    findings = look_twice(lambda: check_servers(services.settings))
    return _by_check([each for each in findings if each.check.name != "providers"])


def _by_check(findings: Sequence[Finding]) -> dict[Check, list[Finding]]:
    by_check = defaultdict(list)
    for finding in causes_first(findings):
        if finding.severity >= Severity.WARNING:
            by_check[finding.check].append(finding)
    return by_check
