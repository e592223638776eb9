"""Applications: their API keys, their callbacks, and cancelling what one has waiting."""

from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from fastapi import APIRouter, Request, Response

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.web import LOOPBACK
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.lifecycle.record import NotificationRecord, State
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.operations.cancelling.by_selector import application_request, cancel
from notify.operations.cancelling.counting import SCHEDULED, CancelReport
from notify.operations.cancelling.targets import check_target
from notify.stores.archive import RecordFilter
from notify.stores.ledger.cancellations import APPLICATION
from notify.web.console.access import Operator, User, Viewer
from notify.web.console.activity import FAILURES
from notify.web.console.pages import record_action, redirect, render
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
        api_url=_api_url(settings),
    )


@router.get("/applications/{name}/cancel")
def ask_to_cancel(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    check_target(APPLICATION, name, services.schedules)
    report = _cancel(services, name, user, dry_run=True)
    return render(
        request,
        "application_cancel.html",
        name=name,
        scheduled=report.counts[SCHEDULED],
        notes=report.notes,
    )


@router.post("/applications/{name}/cancel")
def cancel_waiting(request: Request, services: ServicesDep, user: Operator, name: str) -> Response:
    check_target(APPLICATION, name, services.schedules)
    record_action(request, "cancel", f"{APPLICATION} {name}")
    notes = _cancel(services, name, user, dry_run=False).notes
    return redirect("/applications", " ".join([f"What {name} had waiting is cancelled.", *notes]))


def _api_url(settings: Settings) -> str:
    """The API's address, or "" unless the console's browser is known to reach it.

    A proxy may publish only the paths of links and receipts, so their URLs do not tell.
    """
    is_local = settings.console.login == "none" and LOOPBACK.fullmatch(settings.api.listen)
    return f"http://{settings.api.listen}" if is_local else ""


def _cancel(services: Services, name: str, user: User, *, dry_run: bool) -> CancelReport:
    """Does not count what is queued, which would scan."""
    wanted = application_request(name, services.stores.ledger, by=user.name)
    return cancel(services.stores, services.schedules, wanted, dry_run=dry_run, search=False)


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
