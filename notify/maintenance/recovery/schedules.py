"""Compares the schedules, which may come from a snapshot or a copy, with what happened since."""

import json
from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from notify.batches.batch import RUNNING
from notify.core.directory.changes import ERASED, ERASURE_MARKS, PEOPLE
from notify.core.lifecycle.logged_send_at import lost_send_time
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.core.time.clock import site_now
from notify.core.time.times import instant, utc
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.operations.restore import needs_restore
from notify.schedules.beat.firing import remove_if_spent
from notify.schedules.ending import covering, end_cancelled, entry_selectors
from notify.schedules.planning import Backlog
from notify.schedules.schedule import Schedule, batch_name, occurrence_id
from notify.schedules.storage.entry import Entry, Occurrence
from notify.schedules.storage.recipient_index import recipient_keys
from notify.schedules.storage.stops import Stops, stop_subject
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.changes import current_states
from notify.stores.archive.firings import batches_like, last_occurrence
from notify.stores.archive.ids import RecordState, latest_states
from notify.stores.cancellations import known_cancellations
from notify.stores.directory.cancellations import cancellation_subject, cancelled_key
from notify.stores.ledger import Cancellation
from notify.stores.redis.connection import Command

# A record's times may be rounded.
_ROUNDING: Final = timedelta(milliseconds=1)
_CLOCK_MARGIN: Final = timedelta(minutes=1)


class ScheduleVerdict(NamedTuple):
    """What a recovery makes of one schedule."""

    entry: Entry
    """As it should be stored, unless a cancellation ends it."""
    repair: Repair | None = None
    cancellation: Cancellation | None = None


def reconcile_schedules(
    stores: Stores, *, apply: bool, examined: OnExamined, without: Container[str] = ()
) -> Iterator[Repair]:
    """Drops what has fired or was stopped, and moves recurring schedules past their firings."""
    with Schedules(stores.settings) as schedules:
        for page in _verdicts(schedules, stores, without):
            if apply:
                _carry_out(page, schedules)
            yield from (each.repair for each in page if each.repair)
            examined(len(page))


def record_uncovered(evidence: LossEvidence) -> None:
    """Makes the occurrences that the beat gives up ``unknown``, if the archive cannot tell whether
    they were sent in the time that Redis has lost."""
    settings = evidence.stores.settings
    is_archive_blind = evidence.queues or evidence.unnoticed_since or not settings.archive.keep_sent
    if not evidence.has_redis_lost:
        return
    purged_until = evidence.now - timedelta(seconds=settings.archive.keep_sent)
    with Schedules(settings) as schedules:
        if is_archive_blind:
            schedules.record_uncovered(evidence.now)
        elif schedules.uncovered_until() < purged_until and _has_step_due(schedules, purged_until):
            schedules.record_uncovered(purged_until)


def _has_step_due(schedules: Schedules, by: datetime) -> bool:
    """An old snapshot can have a step whose grace has outlasted its record."""
    entries = (each for page in schedules.scan(due_by=by) for each in page)
    steps = (e.schedule for e in entries if e.schedule and e.schedule.is_step)
    return any(each.at and each.at <= by for each in steps)


def due_schedules(stores: Stores, without: Container[str] = ()) -> Iterator[Repair]:
    """Lists what a beat would fire now, once the schedules are reconciled."""
    now = stores.ledger.now().astimezone(UTC)
    with Schedules(stores.settings) as schedules:
        for page in _verdicts(schedules, stores, without, due_by=now + _CLOCK_MARGIN):
            yield from due_among(page, now)


def due_among(page: Sequence[ScheduleVerdict], now: datetime) -> Iterator[Repair]:
    for entry, _, cancellation in page:
        if entry.schedule is None or entry.state != "active" or cancellation:
            continue
        position = entry.position
        planned = Backlog(entry.schedule, position, now).plan()
        if due := (*position.running, *planned.fire):
            more = f", and {len(due) - 1} more" if due[1:] else ""
            detail = f"planned for {utc(due[0])} UTC{more}"
            yield Repair(RepairAction.WILL_SEND, entry.name, detail)


def _carry_out(page: Sequence[ScheduleVerdict], schedules: Schedules) -> None:
    stopped, others = [], []
    for entry, repair, cancellation in page:
        if repair and cancellation:
            end_cancelled(schedules, [entry], cancellation)
        elif repair and repair.action is RepairAction.DROP_STOPPED:
            stopped.append(entry)
        elif repair:
            if repair.action is RepairAction.RESTORE_CHANGE:
                schedules.ledger.reopen_unqueued(entry.name)
            others.append(entry)
    schedules.write_stopped(stopped)
    schedules.write(others)


def _verdicts(
    schedules: Schedules, stores: Stores, without: Container[str], due_by: datetime | None = None
) -> Iterator[list[ScheduleVerdict]]:
    is_behind = needs_restore(stores)
    for entries in schedules.scan(due_by=due_by):
        others = [each for each in entries if each.name not in without]
        page = judge_entries(others, schedules, stores, is_behind=is_behind)
        # A running beat may have fired some of them since they were read.
        current = {e.name: e.meta for e in schedules.read([v.entry.name for v in page if v.repair])}
        yield [
            each for each in page if not each.repair or current[each.entry.name] == each.entry.meta
        ]


def judge_entries(
    entries: Sequence[Entry], schedules: Schedules, stores: Stores, *, is_behind: bool
) -> list[ScheduleVerdict]:
    """Decides what becomes of each entry. ``is_behind``: Redis still lacks archived changes."""
    stops = schedules.stops(entries)
    if is_behind:
        _add_archived(stops, entries, stores)
    selectors = {each.name: own for each in entries if (own := entry_selectors(each))}
    records = latest_states(stores.database, selectors)
    cancellations = known_cancellations({s for own in selectors.values() for s in own}, stores)
    if is_behind:
        remove_lifted(cancellations, stores)
    page = []
    for stored in entries if is_behind else schedules.rezoned(entries):
        entry, reason = stored.after(stops)
        stop = Repair(RepairAction.DROP_STOPPED, entry.name, reason) if reason else None
        if entry.score is None:
            verdict = ScheduleVerdict(entry)
        elif entry.name in selectors:
            cancellation = covering(entry, cancellations) if cancellations else None
            verdict = _judge_send_at(entry, records.get(entry.name), cancellation, stores)
        else:
            verdict = _judge_recurring(entry, stores)
        page.append(verdict._replace(repair=verdict.repair or stop))
    return page


def _add_archived(stops: Stops, entries: Sequence[Entry], stores: Stores) -> None:
    """Adds the schedules' stops that Redis will have once it is restored."""
    names = {stop_subject(each.name): each.name for each in entries}
    keys = {key for each in entries if each.schedule for key in recipient_keys(each.schedule)}
    marks = {family + key: key for key in keys for family in (ERASURE_MARKS, PEOPLE)}
    with stores.database.reading() as connection:
        for each in current_states(connection, [*names, *marks]):
            if each.fields and each.subject in names:
                stops.subjects[names[each.subject]] = each.fields
            elif ERASED in each.fields:
                stops.erased[marks[each.subject]] = instant(each.fields[ERASED])


def remove_lifted(cancellations: dict[str, Cancellation], stores: Stores) -> None:
    """Removes the cancellations that Redis still has, but that the archive shows as lifted."""
    selectors = {cancellation_subject(each): each for each in cancellations}
    with stores.database.reading() as connection:
        for each in current_states(connection, selectors):
            selector = selectors[each.subject]
            if "lifted" in each.fields and each.at and cancellations[selector].before < each.at:
                del cancellations[selector]


def _judge_send_at(
    entry: Entry, record: RecordState | None, cancellation: Cancellation | None, stores: Stores
) -> ScheduleVerdict:
    # An older record is of an earlier use of the id. A cancelled one outlasts a lifting, and a lost
    # one a repeat.
    is_own = record is not None and record.created_at >= entry.position.watermark - _ROUNDING
    is_own = is_own and not (record and _is_only_lost(entry, record, stores))
    if record and is_own and record.state is not State.CANCELLED:
        repair = Repair(RepairAction.DROP_FINISHED, entry.name, f"it is {record.state}")
        return ScheduleVerdict(replace(entry, score=None), repair)
    if cancellation is None and entry.state == "cancelled" and entry.schedule:
        repair = Repair(RepairAction.RESTORE_CHANGE, entry.name, "its cancellation was lifted")
        return ScheduleVerdict(entry.evolve(entry.schedule, entry.position), repair)
    if cancellation is None or entry.state == "cancelled":
        return ScheduleVerdict(entry)
    # The beat ends what was accepted during a cancellation's --for. That needs no repair.
    key = cancelled_key(stores.settings.redis.prefix)
    never_lost: Command[int] = Command("HEXISTS", key, cancellation.selector, read_only=True)
    stores.redis.execute(never_lost)
    repair = Repair(RepairAction.DROP_STOPPED, entry.name, "it was cancelled")
    return ScheduleVerdict(entry, repair if is_own or not never_lost.reply else None, cancellation)


def _is_only_lost(entry: Entry, record: RecordState, stores: Stores) -> bool:
    """Whether the record says no more than that Redis had lost the entry."""
    if record.reason != Reason.LOST:
        return False
    return any(lost_send_time(each.attempts) for each in stores.records.get(entry.name)[-1:])


def _judge_recurring(entry: Entry, stores: Stores) -> ScheduleVerdict:
    schedule, position, following = entry.schedule, entry.position, entry.next_at
    if schedule is None or following is None:
        return ScheduleVerdict(entry)
    if schedule.application and following > site_now() + _CLOCK_MARGIN:
        return ScheduleVerdict(entry)  # This saves a query for each of up to a million.
    found = _firings(schedule, following, position.watermark, stores)
    fired = [at for at in sorted(found) if at >= following and schedule.plans(at)]
    if not fired:
        return ScheduleVerdict(entry)
    running = *position.running, *(at for at in fired if found[at])
    # The history keeps its local time from being planned again in another zone.
    history = Occurrence(planned=fired[-1], id=_id_of(schedule, fired[-1])), *position.history
    position = replace(position.past(schedule, fired[-1]), running=running, history=history)
    moved = entry.evolve(schedule, position)
    moved = remove_if_spent(moved)
    action = RepairAction.DROP_FINISHED if moved.score is None else RepairAction.ADVANCE_SCHEDULE
    return ScheduleVerdict(
        moved, Repair(action, entry.name, f"it has fired for {utc(fired[-1])} UTC")
    )


def _id_of(schedule: Schedule, planned: datetime) -> str:
    return (batch_name if schedule.for_many else occurrence_id)(schedule.name, planned)


def _firings(
    schedule: Schedule, first: datetime, since: datetime, stores: Stores
) -> dict[datetime, bool]:
    """The last archived firings by planned instant, each with whether its batch has rows left."""
    archive, name = stores.database, schedule.name
    if schedule.for_many:
        return {
            datetime.fromisoformat(source["planned"]): state == RUNNING
            for text, state in batches_like(archive, batch_name(name, first), since)
            if (source := json.loads(text)).get("schedule") == name
        }
    if id := last_occurrence(archive, occurrence_id(name, first), since):
        with suppress(ValueError):  # A program may choose any id.
            return {datetime.fromisoformat(id.rpartition(":")[2].replace("_", ".")): False}
    return {}
