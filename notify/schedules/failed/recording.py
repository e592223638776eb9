"""Gives failed occurrences their records, a page of schedules at a time.

An entry keeps a failure until the ledger has ended its id and RabbitMQ has confirmed its dead
letter. So an interrupted recording is repeated, and a copy that was published after all is dropped.
The archiver makes the record and the callbacks from the letter.
"""

import logging
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import takewhile
from typing import Final

from notify.client import InternalClient
from notify.core.deadletter import DeadLetter
from notify.core.outcomes import Reason
from notify.errors import ShardUnavailable
from notify.runtime.telemetry.logs import event, recurring
from notify.schedules.failed.failures import RECORD_EVERY, FailedOccurrences
from notify.schedules.failed.letters import UnqueuedOccurrence, unqueued
from notify.schedules.schedule import firing_id
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.entry_store import CHUNK
from notify.schedules.store import Schedules
from notify.stores.ledger.corrections import UnqueuedEnd

log = logging.getLogger("notify.schedules.recording")

_RETRY_AFTER: Final = timedelta(seconds=5)
_UNCOVERED: Final = "it may have been sent before the stores were restored from a backup"


def record_failures(
    schedules: Schedules, client: InternalClient, names: Sequence[str], now: datetime
) -> None:
    """Writes the first due record of each entry. Raises ``LedgerUnavailable``."""
    entries = schedules.read(names)
    due = {each.name: failure for each in entries if (failure := _due(each, now))}
    schedules.write((each for each in entries if each.name not in due), keep_scores=True)
    entries = [each for each in entries if each.name in due]
    waiting = schedules.awaiting_restore(entries)
    # A dead letter has personal data, so an erased recipient must not get one.
    ready = schedules.enforce_stops([each for each in entries if each.name not in waiting])
    uncovered = schedules.uncovered_until()
    is_burst = len(names) >= CHUNK and bool(schedules.settings.api.fairness)
    letters = {}
    for entry in ready:
        assert entry.schedule is not None
        failure = due[entry.name]
        if entry.schedule.due(failure.planned) <= uncovered:
            failure = replace(failure, reason=Reason.UNKNOWN_OUTCOME, cause=_UNCOVERED)
        ending = unqueued(schedules, entry, failure.planned, failure.reason, failure.detail, now)
        if is_burst and ending.letter.priority == "normal":  # Its callbacks give way to others.
            ending = ending._replace(letter=ending.letter.evolve(moved=True))
        letters[entry.name] = ending
    ends = _end(schedules, client, letters) if letters else {}
    changed = (
        _recorded(each, due[each.name], ends.get(each.name), now)
        for each in entries
        if each.name in waiting or each.name in letters
    )
    schedules.write(changed, keep_scores=True)


def _due(entry: Entry, now: datetime) -> FailedOccurrences | None:
    return next(
        (each for each in entry.position.failures if each.count and each.record_at <= now), None
    )


def _end(
    schedules: Schedules, client: InternalClient, letters: dict[str, UnqueuedOccurrence]
) -> dict[str, UnqueuedEnd]:
    """Ends the ids, and publishes their letters. Leaves out those that must be tried again."""
    ledger = schedules.ledger
    commands = {name: ledger.end_unqueued_command(*each) for name, each in letters.items()}
    try:
        ledger.partitions.execute(*commands.values())
        ends = {name: command.reply for name, command in commands.items()}
        unpublished = [name for name, end in ends.items() if end is UnqueuedEnd.UNPUBLISHED]
        confirmed = _publish([letters[name].letter for name in unpublished], client)
        if confirmed:
            ledger.partitions.execute(
                *(ledger.mark_published_command(id, 1, 1) for id in confirmed)
            )
        for name in unpublished:
            if letters[name].letter.id not in confirmed:
                del ends[name]
    except ShardUnavailable as error:
        log.error("schedule waits for its shard", extra=recurring(problem=str(error)))
        ends = {}
        for name, each in letters.items() if len(letters) > 1 else ():
            ends |= _end(schedules, client, {name: each})
    return ends


def _publish(letters: Sequence[DeadLetter], client: InternalClient) -> set[str]:
    """Returns the ids that RabbitMQ has confirmed. It stops at an error, which all would meet."""
    details, confirmed, errors = {each.id: each.detail for each in letters}, set(), list[str]()
    for sent in client.archive(takewhile(lambda _: not errors, letters)):
        if sent.error is None:
            confirmed.add(sent.id)
            log.error(
                "scheduled notification failed", extra=event(id=sent.id, why=details[sent.id])
            )
        else:
            errors.append(str(sent.error))
    if errors:
        log.error("records of failed occurrences wait", extra=recurring(problem=errors[0]))
    return confirmed


def _recorded(
    entry: Entry, failure: FailedOccurrences, end: UnqueuedEnd | None, now: datetime
) -> Entry:
    """Returns the entry after an attempt to record one of its failures."""
    schedule, position = entry.schedule, entry.position
    assert schedule is not None
    failures = [each for each in position.failures if each is not failure]
    if end is None:
        failures.append(replace(failure, record_at=now + _RETRY_AFTER))
        return replace(entry, position=replace(position, failures=tuple(failures)))
    if schedule.origin == "once":
        return replace(entry, score=None)
    id = firing_id(schedule, failure.planned)
    if end is UnqueuedEnd.CLAIMED:
        position = entry.with_fired(failure.planned, id, now).position
        if failure.count > 1 and (earlier := schedule.last_before(failure.planned)):
            failures.append(replace(failure, planned=earlier, count=failure.count - 1))
    else:
        history = (
            replace(e, id=id) if e.planned == failure.planned else e for e in position.history
        )
        position = replace(position, history=tuple(history))
        is_frequent = 0 < (schedule.smallest_gap or 0) < RECORD_EVERY.total_seconds()
        if is_frequent and position.error:
            failures.append(replace(failure, count=0, has_more=False, record_at=now + RECORD_EVERY))
    return replace(entry, position=replace(position, failures=tuple(failures)))
