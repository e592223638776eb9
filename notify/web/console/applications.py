"""Applications: their API keys, their callbacks, and the callbacks that failed lately."""

from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from fastapi import APIRouter, Request, Response

from notify.archive import RecordFilter
from notify.config.api_keys import ApiKey
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.record import NotificationRecord, State
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.web.console.access import Viewer
from notify.web.console.activity import FAILURES
from notify.web.console.pages import render
from notify.web.services import Services, ServicesDep

router = APIRouter()

_FAILING: Final = (*FAILURES, State.WAITING)
_LISTED_FAILURES: Final = 5


@router.get("/applications")
def applications(request: Request, services: ServicesDep, user: Viewer) -> Response:
    """A store that is down costs the page only its own column."""
    settings, used, failures = services.settings, None, None
    keys: dict[str, dict[str, ApiKey]] = defaultdict(dict)
    for id, key in settings.api_keys.items():
        keys[key.name][id] = key
    with suppress(LedgerUnavailable):
        used = services.key_uses.read()
    with suppress(StoreUnavailable):
        failures = {name: _latest_failures(services, name) for name in settings.callbacks}
    return render(
        request,
        "applications.html",
        keys=dict(sorted(keys.items())),
        used=used,
        failures=failures,
        failing=",".join(_FAILING),
        now=datetime.now(UTC),
    )


def _latest_failures(services: Services, callback: str) -> list[NotificationRecord]:
    wanted = RecordFilter(
        application=CALLBACK_PREFIX.removesuffix(":"),
        channel="webhook",
        labels={"callback": callback},
        state=_FAILING,
        bounded=True,
        limit=_LISTED_FAILURES,
    )
    return services.stores.records.find(wanted).records
