"""The deliveries to a tenant's endpoint: listing them, resending failures, and a test event.

Functions raise ``Unavailable``.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final, NamedTuple

from notify.archive import DeadLetterFilter, RecordFilter
from notify.batches.engine import Options
from notify.batches.replay import Replays
from notify.batches.replay_rules import ReplayRequest
from notify.core.endpoints import SIGNED, TEST_EVENT, StoredEndpoint, delivery_of
from notify.core.labels import (
    InternalLabels,
)
from notify.core.notification import Notification
from notify.core.pages import Page
from notify.core.record import NotificationRecord, State
from notify.core.runs import EVENT
from notify.errors import NotFound, UsageError
from notify.intake import SendRequest, build
from notify.intake.events import as_event
from notify.recipients import hash_recipient
from notify.stores import Stores

MAX_RESENT: Final = 1000
# For how many seconds a resend waits for a server. Repeating the request goes on with it.
_PATIENCE: Final = 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Delivery:
    """``id`` is the header ``webhook-id``. ``code`` is the HTTP status of the recorded attempt."""

    id: str
    event: str | None
    type: str | None
    state: State
    code: int | None
    reason: str | None
    failed_attempts: int
    created_at: datetime
    changed_at: datetime


class Resent(NamedTuple):
    """``more`` says that the limit for one request was reached."""

    resent: int
    more: bool


def list_deliveries(
    endpoint: StoredEndpoint, stores: Stores, *, limit: int, cursor: str | None = None
) -> Page[Delivery, str]:
    """Returns those that have had an attempt, newest first, and the next page's cursor."""
    key = hash_recipient("webhook", endpoint.address)
    wanted = RecordFilter(recipient_key=key, since=endpoint.created_at, limit=limit, cursor=cursor)
    page = stores.records.find(wanted)
    return Page([*map(_delivery, page.records)], page.next)


def _delivery(record: NotificationRecord) -> Delivery:
    attempts = [each for each in record.attempts if each.get("outcome") != EVENT]
    # The code of a dead letter's own record may be that of an attempt that was never made.
    codes = (str(each or "") for each in (record.code, *(a.get("code") for a in attempts[::-1])))
    return Delivery(
        id=record.id,
        event=InternalLabels(record.labels).origin,
        type=InternalLabels(record.labels).event_type,
        state=record.state,
        code=next((int(each) for each in codes if each.isdecimal()), None),
        reason=record.reason,
        failed_attempts=sum(bool(each.get("provider")) for each in attempts),
        created_at=record.created_at,
        changed_at=record.changed_at,
    )


def resend(endpoint: StoredEndpoint, since: datetime, stores: Stores, *, by: str) -> Resent:
    """Replays the deliveries that have failed since that time. Raises ``UsageError``."""
    require_enabled(endpoint, stores)
    since = max(since, endpoint.created_at)
    wanted = DeadLetterFilter(
        channel="webhook", recipient=endpoint.address, since=since, limit=None
    )
    # One that may have arrived is sent too, unless to a chat, which gets no webhook-id.
    unknown = endpoint.profile == SIGNED
    replays = Replays.using(stores)
    while True:
        request = ReplayRequest(wanted=wanted, actor=by, unknown=unknown, at_most=MAX_RESENT)
        try:
            progress = replays.run(request, Options(patience=_PATIENCE))
        except NotFound:
            return Resent(0, more=False)
        is_full = progress.batch.total == MAX_RESENT
        if progress.sent or not is_full:
            return Resent(progress.sent, more=is_full)
        # Cancelled letters stay open, and must not hide those behind them.
        following = replace(wanted, state="open", oldest=True, offset=MAX_RESENT, limit=1)
        rows = stores.dead_letters.find(following)
        if not rows or rows[0].letter.dead_at == wanted.since:
            return Resent(0, more=False)
        wanted = replace(wanted, since=rows[0].letter.dead_at)


def example_delivery(endpoint: StoredEndpoint, id: str, callback: str | None) -> Notification:
    """Builds an event for this endpoint alone, whatever types it wants."""
    fields = as_event(endpoint.tenant, TEST_EVENT, {"text": "This is a test."})
    event = build(SendRequest(id=id, callback=callback, **fields))
    return delivery_of(event, endpoint.id)


def require_enabled(endpoint: StoredEndpoint, stores: Stores) -> None:
    """Raises ``UsageError``."""
    if stores.suppressions.get("webhook", endpoint.address):
        raise UsageError("the endpoint is disabled; enable it first")
