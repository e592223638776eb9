"""Gives a final state to each ``send_at`` that the change log has, and that Redis has lost."""

from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Final

from notify.archiver.changes import ChangeKeeper
from notify.archiver.mover import move_waiting
from notify.core.directory.changes import Change, fold
from notify.core.lifecycle.logged_send_at import (
    SEND_ATS,
    LoggedSendAt,
    RequestIdentity,
    lost_send_time,
)
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.maintenance.recovery.schedules import judge_entries, remove_lifted
from notify.operations.change_log import whole_histories
from notify.operations.restore import needs_restore
from notify.schedules.storage.send_at_log import send_at_subject
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.send_ats import logged_send_ats, stopped_among
from notify.stores.cancellations import known_cancellations
from notify.stores.directory.cancellations import cancellation_subject
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.cancellations import SCHEDULE, AcceptedAs
from notify.stores.ledger.recovery import FinalState
from notify.stores.redis.connection import Command

_Page = Mapping[str, LoggedSendAt]
_GONE: Final = "Redis lost it while it was scheduled"
_ACTIONS: Final = {
    State.FAILED: RepairAction.END_LOST,
    State.UNKNOWN: RepairAction.END_UNKNOWN,
    State.CANCELLED: RepairAction.END_STOPPED,
}


def end_lost_send_ats(
    evidence: LossEvidence, *, apply: bool, examined: OnExamined, restored: Container[str]
) -> Iterator[Repair]:
    """``restored`` are the names that this host's copy has brought back."""
    stores = evidence.stores
    with Schedules(stores.settings) as schedules:
        for page in logged_send_ats(stores.database):
            others = {subject: each for subject, each in page.items() if each.id not in restored}
            if missing := _without_entry(others, schedules, stores):
                yield from _end(missing, schedules, evidence, apply=apply)
            examined(len(page))


def _without_entry(page: _Page, schedules: Schedules, stores: Stores) -> _Page:
    """Keeps those that have no entry, or only that of an earlier use of the id."""
    entries = dict(zip(page, schedules.read([each.id for each in page.values()]), strict=True))
    stored = {each.name for each in entries.values() if each.definition}
    if older := [
        each
        for subject, each in entries.items()
        if each.schedule and each.position.watermark < page[subject].accepted_at
    ]:
        verdicts = judge_entries(older, schedules, stores, is_behind=needs_restore(stores))
        stored -= {each.entry.name for each in verdicts if each.entry.score is None}
    return {subject: each for subject, each in page.items() if each.id not in stored}


def _end(
    missing: _Page, schedules: Schedules, evidence: LossEvidence, *, apply: bool
) -> Iterator[Repair]:
    stores = evidence.stores
    logged_at = _still_waiting(missing, stores)
    waiting = {subject: missing[subject] for subject in logged_at}
    stopped = _stopped(waiting, stores)
    waiting = {subject: each for subject, each in waiting.items() if subject not in stopped}
    ids = [each.id for each in waiting.values()]
    records, entries = stores.records.get_many(ids), stores.ledger.records(ids)
    cancelled = _cancelled(waiting, stores)
    finished, endings = [missing[each].id for each in stopped], []
    for subject, each in waiting.items():
        record, entry = next(reversed(records[each.id]), None), entries.get(each.id)
        is_cancelled = subject in cancelled
        if record and record.state is State.CANCELLED:
            if is_cancelled:
                continue  # It stays in the log, because that may be lifted.
        elif record and _is_result(record, each, logged_at[subject], evidence):
            finished.append(each.id)
            continue
        # The result of an earlier loss comes back with the other results.
        if entry and not (record and entry.is_lost):
            continue
        has_lost = logged_at[subject] < evidence.home_intact_since
        if each.at <= evidence.now and not has_lost:
            continue  # A beat of release 0.8 logs no end, and neither does a restored archive.
        request = each.request or RequestIdentity(at=each.at)
        endings.append(
            FinalState(
                record=_ended(each, request.at, evidence, is_cancelled=is_cancelled),
                seen=entry,
                kept=evidence.retention(each.channel).total_seconds(),
                content_hash=request.content_hash,
                request_hash=request.request_hash,
            )
        )
    if apply:
        ended = stores.ledger.end_recovered(endings)
        endings = [each for each in endings if each.record.id in ended]
        finished += (e.record.id for e in endings if e.record.state is not State.CANCELLED)
        if endings:
            move_waiting(stores.stream, stores.database)
        if finished:
            schedules.log_ended(finished)
            ChangeKeeper(stores.change_sync, stores.database, archiver=False).catch_up()
    for record in (each.record for each in endings):
        yield Repair(_ACTIONS[record.state], record.id, f"{record.kind} with send_at")


def _still_waiting(page: _Page, stores: Stores) -> dict[str, datetime]:
    """Returns when each was logged, unless it has changed or ended since the page was read.

    A beat logs the end as it removes the entry, so this must follow the read of the entries.
    """
    pending: dict[str, list[Change]] = defaultdict(list)
    for change in stores.changes:
        if change.subject.startswith(SEND_ATS):
            pending[change.subject].append(change)
    return {
        subject: changes[-1].at
        for subject, changes in whole_histories(stores, page.keys(), pending).items()
        # An erasure's search may have changed the id.
        if subject == send_at_subject(page[subject].id)
        and LoggedSendAt.from_fields(fold(changes)) == page[subject]
    }


def _stopped(page: _Page, stores: Stores) -> set[str]:
    """Returns the subjects of those that either store shows as removed or erased."""
    stops = {name: field for s, each in page.items() for name, field in each.stops(s).items()}
    times = _read_fields(stops, stores)
    known = {name: {field: times.get(name, "")} for name, field in stops.items()}
    with stores.database.reading() as connection:
        archived = stopped_among(connection, page)
    return {*archived, *(s for s, each in page.items() if each.is_stopped(s, known))}


def _cancelled(page: _Page, stores: Stores) -> set[str]:
    """Returns the subjects of those that a cancellation in either store covers."""
    subjects = {name: cancellation_subject(name) for e in page.values() for name in e.selectors}
    # Redis stores a cancellation under its selector in clear, if it knows that.
    clear = _read_fields(dict.fromkeys(subjects.values(), "selector"), stores)
    selectors = {name: clear.get(subject, name) for name, subject in subjects.items()}
    known = known_cancellations({*selectors.values()}, stores)
    if needs_restore(stores):
        remove_lifted(known, stores)
    return {
        subject
        for subject, each in page.items()
        for cancellation in filter(None, (known.get(selectors[name]) for name in each.selectors))
        if cancellation.covers_accepted(AcceptedAs.of_send_at(each.id, each.accepted_at))
    }


def _read_fields(wanted: Mapping[str, str], stores: Stores) -> dict[str, str]:
    """Reads one field of each subject from Redis, and leaves out the missing ones."""
    prefix = stores.settings.redis.prefix
    reads = {
        subject: Command[str | None]("HGET", f"{prefix}:{subject}", field, read_only=True)
        for subject, field in wanted.items()
    }
    if reads:
        stores.redis.execute(*reads.values())
    return {subject: each.reply for subject, each in reads.items() if each.reply}


def _is_result(
    record: NotificationRecord, logged: LoggedSendAt, logged_at: datetime, evidence: LossEvidence
) -> bool:
    """Whether the record says what became of it, and is not of an earlier use or loss."""
    if record.state is State.FAILED and lost_send_time(record.attempts):
        return logged_at < record.changed_at
    return logged.accepted_at <= record.changed_at or evidence.seconds_left(record) > 0


def _ended(
    logged: LoggedSendAt, requested: datetime, evidence: LossEvidence, *, is_cancelled: bool
) -> NotificationRecord:
    was_due = logged.at <= evidence.home_intact_since
    if was_due:
        state, reason = State.UNKNOWN, Reason.UNKNOWN_OUTCOME
    elif is_cancelled:
        state, reason = State.CANCELLED, Reason.CANCELLED
    else:
        state, reason = State.FAILED, Reason.LOST
    last = HistoryEntry(
        generation=1,
        attempt=1,
        at=evidence.now.astimezone(UTC).isoformat(timespec="milliseconds"),
        provider="",
        outcome="unknown" if was_due else "permanent",
        reason=Reason.LEDGER_LOST if was_due else Reason.LOST,
        detail=f"{_GONE}, or just after it was published" if was_due else _GONE,
        code=requested.astimezone(UTC).isoformat(),
    )
    firing = {SCHEDULE: logged.id, "planned": logged.at.astimezone(UTC).isoformat()}
    return NotificationRecord(
        id=logged.id,
        generation=1,
        state=state,
        reason=reason,
        channel=logged.channel,
        priority=logged.priority,
        recipient="",
        recipient_key=logged.recipient_key,
        template=logged.template,
        labels={**logged.labels, **firing},
        callback=logged.callback,
        created_at=logged.accepted_at,
        changed_at=evidence.now,
        attempts=() if state is State.CANCELLED else (asdict(last),),
    )
