"""Gives a final state to a ``send_at`` notification that is cancelled before its time.

The ledger's record is written first, and the schedule is removed last. So the id always has a
state, an interrupted ending can be repeated, and a copy that a beat has just published is dropped.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from notify.core.outcomes import Reason
from notify.errors import ShardUnavailable
from notify.schedules.failed.letters import unqueued
from notify.schedules.schedule import Schedule, firing_labels
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.entry_store import EntryStore, chunks
from notify.schedules.storage.recipient_index import recipient_key
from notify.stores.ledger import Cancellation
from notify.stores.ledger.cancellations import ID, SCHEDULE, AcceptedAs, selectors
from notify.stores.redis.connection import Command

_WAIT_FOR_SHARD: Final = 10.0


def end_cancelled(
    schedules: EntryStore, entries: Iterable[Entry], cancellation: Cancellation
) -> None:
    """Records the notifications as cancelled, without dead letters. It needs only Redis.

    One that is cancelled by its id is deleted. A label or a template may cover thousands by
    mistake, so those stay stored as ``cancelled`` until their times, for ``restore_cancelled``.
    Raises ``LedgerUnavailable``.
    """
    end_each_cancelled(schedules, entries, lambda _: cancellation)


def end_each_cancelled(
    schedules: EntryStore, entries: Iterable[Entry], cancellation: Callable[[Entry], Cancellation]
) -> None:
    """Like ``end_cancelled``, for entries with cancellations of their own."""

    def change(entry: Entry) -> Entry | None:
        if entry.schedule is None:
            return None
        return (
            replace(entry, score=None) if cancellation(entry).kind == ID else entry.as_cancelled()
        )

    def record(entry: Entry) -> Command[Any]:
        assert entry.schedule is not None and entry.schedule.at is not None
        ending = Reason.CANCELLED, str(cancellation(entry)), datetime.now(UTC)
        ended = unqueued(schedules, entry, entry.schedule.at, *ending)
        return schedules.ledger.end_unqueued_command(*ended)

    for chunk in chunks(entries):
        schedules.ledger.partitions.execute(*map(record, chunk))
        changed = [*filter(None, map(change, chunk))]
        for entry, is_written in zip(changed, schedules.write(changed), strict=True):
            if not is_written:
                schedules.update(entry.name, change)


def restore_cancelled(
    schedules: EntryStore, selector: str, *, leaving: Cancellation | None = None
) -> None:
    """Schedules again what was cancelled by ``selector``, unless another cancellation covers it.

    ``leaving`` is the part of the selector's own that stays in force.
    """

    def change(entry: Entry) -> Entry | None:
        if entry.schedule is None or entry.state != "cancelled":
            return None
        return entry.evolve(entry.schedule, entry.position)

    entries = [each for each in schedules.selected(selector) if each.state == "cancelled"]
    entries = [each for each in entries if selector in entry_selectors(each)]
    in_force = _in_force(schedules, entries)
    in_force.pop(selector, None)
    if leaving:
        in_force[selector] = leaving
    for entry in entries:
        if not covering(entry, in_force):
            schedules.ledger.reopen_unqueued(entry.name)
            schedules.update(entry.name, change)


def without_cancelled(schedules: EntryStore, entries: Sequence[Entry]) -> list[Entry]:
    """Ends the due notifications that a cancellation covers, and returns the other entries.

    Cancelling ends what is stored at that moment. This finds what was accepted later within its
    ``--for``, or was left by an interrupted command or by 0.2 or earlier.
    """
    in_force, others = _in_force(schedules, entries), []
    for entry in entries:
        if in_force and (cancellation := covering(entry, in_force)):
            try:
                end_cancelled(schedules, [entry], cancellation)
            except ShardUnavailable:  # The other schedules must not wait for that shard.
                schedules.write([replace(entry, score=time.time() + _WAIT_FOR_SHARD)])
        else:
            others.append(entry)
    return others


def _in_force(schedules: EntryStore, entries: Iterable[Entry]) -> dict[str, Cancellation]:
    wanted = {selector for entry in entries for selector in entry_selectors(entry)}
    return schedules.ledger.cancellations(*wanted) if wanted else {}


def entry_selectors(entry: Entry) -> list[str]:
    """Returns what a ``send_at`` can be cancelled by; nothing for any other schedule."""
    schedule = entry.schedule
    if schedule is None or schedule.origin != "once" or schedule.at is None or schedule.for_many:
        return []
    labels = firing_labels(schedule, schedule.at)
    return selectors(entry.name, schedule.template, labels, recipient_key(schedule))


def accepted_as(entry: Entry) -> AcceptedAs:
    return AcceptedAs.of_send_at(entry.name, entry.position.watermark)


def covering(entry: Entry, in_force: Mapping[str, Cancellation]) -> Cancellation | None:
    for each in filter(None, map(in_force.get, entry_selectors(entry))):
        if each.covers_accepted(accepted_as(entry)):
            return each
    return None


def schedule_selectors(schedule: Schedule) -> list[str]:
    """Returns what a schedule's notifications can be cancelled by, as far as it is known now."""
    labels = schedule.labels | {SCHEDULE: schedule.name}
    id = f"{schedule.application}:{schedule.name}" if schedule.application else schedule.name
    return selectors(id, schedule.template, labels, recipient_key(schedule))
