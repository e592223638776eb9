"""The deliveries to a tenant's endpoint: listing them, resending failures, and a test event.

Functions raise ``Unavailable``.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from operator import itemgetter
from typing import Final, NamedTuple

from notify.archive import DeadLetterFilter, RecordFilter, RecordPage
from notify.archive.records.search import cursor_before, cursor_time
from notify.batches.engine import Options
from notify.batches.replay import Replays
from notify.batches.replay_rules import ReplayRequest
from notify.core.deadletter import DeadLetter
from notify.core.endpoints import SIGNED, TEST_EVENT, StoredEndpoint, delivery_of
from notify.core.family import parent_id
from notify.core.kinds import Kind
from notify.core.labels import (
    InternalLabels,
)
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.pages import Page
from notify.core.record import NotificationRecord, State
from notify.core.runs import EVENT
from notify.core.status import SENT_STATES, StatusEvidence, derive_state
from notify.errors import NotFound, UsageError
from notify.intake import SendRequest, build
from notify.intake.events import as_event
from notify.ledger import Record
from notify.operations.lookup.status import merged_attempts
from notify.recipients import hash_recipient
from notify.stores import Stores

MAX_RESENT: Final = 1000
# For how many seconds a resend waits for a server. Repeating the request goes on with it.
_PATIENCE: Final = 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Delivery:
    """``id`` is the header ``webhook-id``. ``code`` is the HTTP status of the latest attempt."""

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
    """Returns those that have had an outcome, and the next page's cursor.

    The one that was sent or resent last comes first.
    """
    key = hash_recipient("webhook", endpoint.address)
    wanted = RecordFilter(recipient_key=key, since=endpoint.created_at, limit=limit, cursor=cursor)
    page, conflicts = _page_with_conflicts(endpoint, wanted, stores)
    # An earlier release accepted the endpoint's placeholder as a person's address.
    records = [each for each in page.records if each.kind is not Kind.MESSAGE]
    replayed = [each.id for each in records if each.generation > 1]
    archived = stores.records.get_many([*replayed, *(each.id or "" for each in conflicts)])
    # The archive learns only of a first retry, and of the end.
    live = stores.ledger.records([each.id for each in records if each.state not in SENT_STATES])
    found = [
        (each.created_at, _delivery(archived.get(each.id) or [each], live.get(each.id), stores))
        for each in records
    ]
    found += (
        (letter.dead_at, _conflict(letter))
        for letter in conflicts
        if all(each.recipient_key != key for each in archived[letter.id or ""])
    )
    return Page([each for _, each in sorted(found, key=itemgetter(0), reverse=True)], page.next)


def _page_with_conflicts(
    endpoint: StoredEndpoint, wanted: RecordFilter, stores: Stores
) -> tuple[RecordPage, list[DeadLetter]]:
    """A delivery whose id was taken has only a dead letter. Both sources share the page's limit."""
    page = stores.records.find(wanted)
    taken = DeadLetterFilter(
        channel="webhook",
        recipient=endpoint.address,
        reason=Reason.CONFLICT,
        since=wanted.since,
        until=cursor_time(wanted),
        limit=wanted.limit + 1,
    )
    letters = [row.letter for row in stores.dead_letters.find(taken)]
    times = [each.created_at for each in page.records] + [each.dead_at for each in letters]
    if len(times) <= wanted.limit:
        return page, letters
    last = sorted(times)[-wanted.limit]
    letters = [each for each in letters if each.dead_at >= last]
    if letters and letters[-1].dead_at == last:
        page = RecordPage(records=[each for each in page.records if each.created_at >= last])
    elif letters:
        page = stores.records.find(replace(wanted, limit=wanted.limit - len(letters)))
    return replace(page, next=page.next or cursor_before(last)), letters


def _delivery(
    generations: Sequence[NotificationRecord], ledger: Record | None, stores: Stores
) -> Delivery:
    created_at = generations[0].created_at
    if ledger and (newer := stores.stream.find(ledger.id, ledger.changed_at)):
        generations = [*(e for e in generations if e.generation < newer.generation), newer]
    record = generations[-1]
    progress = ledger.progress if ledger else None
    state = derive_state(StatusEvidence(ledger=progress, record=record)) or record.state
    attempts = [e for e in merged_attempts(ledger, generations) if e.get("outcome") != EVENT]
    made = [each for each in attempts if each.get("provider")]
    code, reason = made[-1].get("code") if made else None, record.reason
    if state in SENT_STATES:
        code, reason = (record.code, reason) if record.state is state else (None, None)
    elif progress and attempts and (state is State.WAITING or state is not record.state):
        reason = progress.reason or attempts[-1].get("reason")
    return Delivery(
        id=record.id,
        event=parent_id(record.id, record.labels),
        type=InternalLabels(record.labels).event_type,
        state=state,
        code=int(str(code)) if str(code).isdecimal() else None,
        reason=reason,
        failed_attempts=len(made),
        created_at=created_at,
        changed_at=max(each.changed_at for each in (record, ledger) if each),
    )


def _conflict(letter: DeadLetter) -> Delivery:
    return Delivery(
        id=letter.id or "",
        event=parent_id(letter.id or "", letter.labels),
        type=InternalLabels(letter.labels).event_type,
        state=State.FAILED,
        code=None,
        reason=letter.reason,
        failed_attempts=0,
        created_at=letter.created_at,
        changed_at=letter.dead_at,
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
