"""Lists the deliveries to a tenant's endpoint.

Functions raise ``Unavailable``.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from operator import itemgetter
from typing import Any

from notify.core.deadletter import DeadLetter
from notify.core.directory.endpoints import StoredEndpoint
from notify.core.family import parent_id
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import SENT_STATES, StatusEvidence, derive_state
from notify.core.outcomes import Reason
from notify.core.storage.pages import Page
from notify.core.time.times import read_time
from notify.core.workflows.runs import EVENT
from notify.formats.recipients import hash_recipient
from notify.lookup.status import merged_attempts
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, RecordFilter, RecordPage
from notify.stores.archive.records.search import cursor_before, cursor_time
from notify.stores.cancellations import not_cancelled
from notify.stores.ledger import LedgerEntry


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryAttempt:
    """One request. ``response`` is the redacted start of a failure's body."""

    at: datetime | None
    outcome: str
    code: int | None
    reason: str | None = None
    response: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Delivery:
    """The delivery of an event to one endpoint.

    ``id`` is the header ``webhook-id``. ``code`` is the HTTP status of the latest attempt.
    """

    id: str
    event: str | None
    type: str | None
    state: State
    code: int | None
    reason: str | None
    failed_attempts: int
    created_at: datetime
    changed_at: datetime
    attempts: Sequence[DeliveryAttempt] = ()
    next_attempt_at: datetime | None = None


def list_deliveries(
    endpoint: StoredEndpoint, stores: Stores, *, limit: int, cursor: str | None = None
) -> Page[Delivery, str]:
    """Returns an endpoint's deliveries that have had an outcome, and the next page's cursor.

    The one that was sent or resent last comes first.
    """
    key = hash_recipient("webhook", endpoint.address)
    wanted = RecordFilter(recipient_key=key, since=endpoint.created_at, limit=limit, cursor=cursor)
    page, conflicts = _page_with_conflicts(endpoint, wanted, stores)
    # 0.4 accepted the endpoint's placeholder as a person's address.
    records = [each for each in page.records if each.kind is not Kind.MESSAGE]
    # The archive learns only of a first retry, and of the end.
    live = stores.ledger.records([each.id for each in records if each.state not in SENT_STATES])
    generations = _generations(records, live, stores)
    waiting = [each for each in records if each.state is State.WAITING]
    cancelled = {e.id for e in waiting} - {e.id for e in not_cancelled(waiting, stores)}
    found = [
        (e.created_at, _delivery(generations[e.id], live.get(e.id), cancelled=e.id in cancelled))
        for e in records
    ]
    archived = stores.records.get_many([each.id or "" for each in conflicts]) if conflicts else {}
    found += (
        (letter.dead_at, _conflict(letter))
        for letter in conflicts
        if all(each.recipient_key != key for each in archived[letter.id or ""])
    )
    return Page([each for _, each in sorted(found, key=itemgetter(0), reverse=True)], page.next)


def _page_with_conflicts(
    endpoint: StoredEndpoint, wanted: RecordFilter, stores: Stores
) -> tuple[RecordPage, list[DeadLetter]]:
    """Returns a page of an endpoint's records, and the dead letters of its conflicts.

    A delivery whose id was taken has only a dead letter. Both sources share the page's limit.
    """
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


def _generations(
    records: Sequence[NotificationRecord], live: Mapping[str, LedgerEntry], stores: Stores
) -> dict[str, Sequence[NotificationRecord]]:
    """Returns each id's records, oldest first, including results that are newer than the page."""
    # The stream is read before the archive, so that a record on the move is not missed.
    unarchived = {id: stores.stream.find(id, each.changed_at) for id, each in live.items()}
    incomplete = [
        each.id
        for each in records
        if each.generation > 1 or (each.id in live and live[each.id].changed_at > each.changed_at)
    ]
    archived = stores.records.get_many(incomplete)
    found: dict[str, Sequence[NotificationRecord]] = {}
    for record in records:
        known = archived.get(record.id) or [record]
        if newer := unarchived.get(record.id):
            known = [*(each for each in known if each.generation < newer.generation), newer]
        found[record.id] = known
    return found


def _delivery(
    generations: Sequence[NotificationRecord], ledger: LedgerEntry | None, *, cancelled: bool
) -> Delivery:
    record = generations[-1]
    progress = ledger.progress if ledger else None
    evidence = StatusEvidence(ledger=progress, record=record, cancelled=cancelled)
    state = derive_state(evidence) or record.state
    attempts = [e for e in merged_attempts(ledger, generations) if e.get("outcome") != EVENT]
    made = [each for each in attempts if each.get("provider")]
    code, reason = made[-1].get("code") if made else None, record.reason
    if state in SENT_STATES:
        code, reason = (record.code, reason) if record.state is state else (None, None)
    elif progress and attempts and (state is State.WAITING or state is not record.state):
        reason = progress.reason or attempts[-1].get("reason")
    shown = [*map(_failed_attempt, made)]
    if state in SENT_STATES:
        shown.append(DeliveryAttempt(at=record.sent_at, outcome="sent", code=_status(code)))
    return Delivery(
        id=record.id,
        event=parent_id(record.id, record.labels),
        type=InternalLabels(record.labels).event_type,
        state=state,
        code=_status(code),
        reason=reason,
        failed_attempts=len(made),
        created_at=generations[0].created_at,
        changed_at=max(each.changed_at for each in (record, ledger) if each),
        attempts=shown,
        next_attempt_at=ledger.next_attempt_at if ledger and state is State.WAITING else None,
    )


def _failed_attempt(entry: Mapping[str, Any]) -> DeliveryAttempt:
    return DeliveryAttempt(
        at=read_time(entry.get("at")),
        outcome="unknown" if entry.get("outcome") == "unknown" else "failed",
        code=_status(entry.get("code")),
        reason=entry.get("reason") or None,
        response=entry.get("answer") or None,
    )


def _status(code: Any) -> int | None:
    return int(str(code)) if str(code).isdecimal() else None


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
