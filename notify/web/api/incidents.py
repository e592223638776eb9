"""Keeps the events of an incident in order, at a service such as PagerDuty.

Retries reorder notifications. A late trigger would reopen a resolved incident, and a late resolve
would close a new one. So an event cancels the earlier events of the other kind that still wait.
"""

import hashlib
import json
import logging
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from notify.config import ProfileProvider, Settings
from notify.config.api_keys import ApiKey
from notify.core.labels import InternalLabels
from notify.errors import LedgerUnavailable, NotFound
from notify.intake.accepting import Submission
from notify.operations.cancelling.by_id import cancel_one
from notify.runtime.telemetry.logs import recurring
from notify.web.services import Services

log = logging.getLogger(__name__)

REMEMBERED_PAGES: Final = 100
"""How many of a recipient's latest pages about one subject a later page can cancel."""


def keeps_incidents(settings: Settings, channel: str, recipient: str) -> bool:
    """Whether a provider for this recipient takes the key of an incident."""
    return any(
        isinstance(each, ProfileProvider)
        and "incident.key" in each.placeholders
        and (not each.matches or any(match.holds(recipient) for match in each.matches))
        for each in (settings.channel(channel).providers if channel in settings.channels else ())
    )


def record_event(
    services: Services, key: ApiKey, event: Submission, at: float = 0.0
) -> dict[str, float]:
    """Notes an incident's event, and returns the events of the other kind that were noted before.

    The result has each one's ``at``, the time of its cause, by its id. It is empty for any other
    notification, for a scheduled one, and while Redis is away.
    """
    notification = event.notification
    if notification is None or notification.channel != "webhook" or event.schedule or key.test:
        return {}
    labels = InternalLabels(notification.labels)
    if not labels.incident:
        return {}
    identity = json.dumps([key.name, notification.recipient, labels.incident])
    earlier = services.stores.admissions.append_once(
        f"incident:{hashlib.sha256(identity.encode()).hexdigest()}",
        json.dumps([event.id, at, labels.resolves]),
        services.settings.channel(notification.channel).send.retention,
        limit=REMEMBERED_PAGES,
    )
    return {
        id: caused_at
        for id, caused_at, resolves in map(json.loads, earlier)
        if resolves != labels.resolves and id != event.id
    }


def cancel_overtaken(services: Services, ids: Iterable[str], *, by: str) -> None:
    """Cancels those of the pages that have not been sent. If Redis fails, they are sent."""
    ledger, schedules = services.stores.ledger, services.schedules
    try:
        for id in ids:
            with suppress(NotFound):
                cancel_one(id, ledger, schedules, by=by, dry_run=False)
    except LedgerUnavailable as error:
        log.warning("earlier pages not cancelled", extra=recurring(problem=str(error)))
