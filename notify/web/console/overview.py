"""The overview. Its parts are read side by side: a server that is away costs only its own."""

import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from fastapi import APIRouter, FastAPI, Request, Response

from notify.archive import Filter
from notify.core.record import State
from notify.operations.doctor import check_servers, look_twice
from notify.operations.doctor.checks import Check, Finding, Severity, causes_first
from notify.operations.providers import provider_health
from notify.operations.queues import read_queues
from notify.web.console.access import Viewer
from notify.web.console.background import CachedReader
from notify.web.console.dead import MAX_COUNTED
from notify.web.console.pages import PAGE_SIZE, render
from notify.web.services import Services

_QUARTER: Final = timedelta(minutes=15)
_QUARTERS: Final = 96
# The page is sent without the parts that have not come after so many seconds.
_PATIENCE: Final = 1.0


@asynccontextmanager
async def _readers(app: FastAPI) -> AsyncIterator[None]:
    services: Services = app.state.services
    app.state.readers = {
        "archive": CachedReader(lambda: _read_archive(services)),
        "redis": CachedReader(lambda: _read_redis(services)),
        "broker": CachedReader(lambda: read_queues(services.stores), every=4, max_age=15),
    }
    app.state.doctor = CachedReader(lambda: _read_findings(services), every=60, max_age=300)
    yield


router = APIRouter(lifespan=_readers)


@router.get("/overview")
def overview(request: Request, user: Viewer) -> Response:
    readers, doctor = request.app.state.readers, request.app.state.doctor
    deadline = time.monotonic() + _PATIENCE
    for reader in readers.values():
        reader.refresh()
    parts: dict[str, Any] = {
        name: each.get(deadline - time.monotonic()) for name, each in readers.items()
    }
    doctor.refresh()
    return render(request, "overview.html", doctor=doctor.get(0), max_counted=MAX_COUNTED, **parts)


def _last_day(values: Mapping[datetime, float]) -> list[tuple[datetime, float | None]]:
    """Returns the bars of a chart: each quarter hour up to the present one, with its value."""
    now = datetime.now(UTC)
    last = now.replace(minute=now.minute // 15 * 15, second=0, microsecond=0)
    starts = (last - ago * _QUARTER for ago in reversed(range(_QUARTERS)))
    return [(start, values.get(start)) for start in starts]


def _read_archive(services: Services) -> dict[str, Any]:
    now = datetime.now(UTC)
    counts: dict[State, Counter[datetime]] = defaultdict(Counter)
    seconds: dict[datetime, float] = defaultdict(float)
    for each in services.stores.records.activity(now - (_QUARTERS - 1) * _QUARTER, now):
        counts[each.state][each.at] += each.count
        if each.state is State.SENT:
            seconds[each.at] += each.seconds
    sent = counts[State.SENT]
    failed = counts[State.FAILED] + counts[State.UNKNOWN] + counts[State.UNDELIVERED]
    batches = services.batches.unfinished(paused=True, limit=PAGE_SIZE)
    return {
        "totals": {state.value: counts[state].total() for state in State},
        "sent": _last_day(sent),
        "failed": _last_day(failed),
        "latency": _last_day({at: seconds[at] / number for at, number in sent.items()}),
        "mean_latency": sum(seconds.values()) / sent.total() if sent else None,
        "open": services.stores.dead_letters.count(Filter(needs_attention=True), MAX_COUNTED + 1),
        "unknown": services.stores.dead_letters.count(
            Filter(state="open", reason="unknown_outcome"), MAX_COUNTED + 1
        ),
        "stopped": [batch for batch in batches if not batch.running],
    }


def _read_redis(services: Services) -> dict[str, Any]:
    return {
        "providers": provider_health(services.settings, services.stores.limits),
        "backlog": _last_day(services.stores.ledger.backlog(datetime.now(UTC))),
        "schedules": services.schedules.counts(),
    }


def _read_findings(services: Services) -> dict[Check, list[Finding]]:
    """Returns the doctor's warnings and what is critical, by check; causes come first.

    Files, secrets and units are left to the command: this process may see only some of them.
    """
    findings = look_twice(lambda: check_servers(services.settings))
    by_check = defaultdict(list)
    for finding in causes_first(findings):
        if finding.severity >= Severity.WARNING:
            by_check[finding.check].append(finding)
    return by_check
