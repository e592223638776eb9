"""Gives a final state to a ``send_at`` notification that will never reach its queue.

The ledger's record is written first, and the schedule is removed last. So the id always has a
state, an interrupted ending can be repeated, and a copy that a beat has just published is dropped.
"""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from notify.client import InternalClient
from notify.core.deadletter import DeadLetter, fingerprint, from_envelope
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.errors import NotifyError, ShardUnavailable
from notify.ledger import Cancellation
from notify.ledger.cancellations import ID, AcceptedAs, selectors
from notify.schedules.entry import Entry
from notify.schedules.recipient_index import recipient_key
from notify.schedules.schedule import firing_labels, notification
from notify.schedules.store import Schedules

_WAIT_FOR_SHARD: Final = 10.0


def end_cancelled(
    schedules: Schedules, entries: Iterable[Entry], cancellation: Cancellation
) -> None:
    """Records the notifications as cancelled, without dead letters. It needs only Redis.

    One that is cancelled by its id is deleted. A label or a template may cover thousands by
    mistake, so those stay stored as ``cancelled`` until their times, for ``restore_cancelled``.
    Raises ``LedgerUnavailable``.
    """

    def change(entry: Entry) -> Entry | None:
        if entry.schedule is None:
            return None
        return replace(entry, score=None) if cancellation.kind == ID else entry.as_cancelled()

    for entry in entries:
        _end_in_ledger(schedules, entry, Reason.CANCELLED, str(cancellation))
        schedules.update(entry.name, change)


def restore_cancelled(
    schedules: Schedules, selector: str, *, leaving: Cancellation | None = None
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


def without_cancelled(schedules: Schedules, entries: Sequence[Entry]) -> list[Entry]:
    """Ends the due notifications that a cancellation covers, and returns the other entries.

    Cancelling ends what is stored at that moment. This finds what was accepted later within its
    ``--for``, or was left by an interrupted command or an earlier release.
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


def _in_force(schedules: Schedules, entries: Iterable[Entry]) -> dict[str, Cancellation]:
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


def end_failed(
    schedules: Schedules, client: InternalClient, entry: Entry, reason: Reason, detail: str
) -> None:
    """Archives the notification as a dead letter; the caller then removes the entry.

    Raises ``Unavailable`` and ``PublishError``, after which it can be called again.
    """
    if letter := _end_in_ledger(schedules, entry, reason, detail):
        client.archive(letter)
        schedules.ledger.mark_published(entry.name, letter.generation, letter.attempt)


def _end_in_ledger(
    schedules: Schedules, entry: Entry, reason: Reason, detail: str
) -> DeadLetter | None:
    """Returns the dead letter if one is still to be published."""
    schedule, now = entry.schedule, datetime.now(UTC)
    assert schedule is not None and schedule.at is not None
    accepted, request_hash = entry.position.watermark, ""
    try:
        built = notification(schedule, schedule.at, schedules.templates).evolve(created_at=accepted)
    except NotifyError:
        letter = DeadLetter(
            reason=reason,
            detail=detail,
            dead_at=now,
            id=entry.name,
            digest=fingerprint(entry.definition.encode(errors="replace")),
            channel=schedule.channel,
            priority=schedule.priority,
            recipient=schedule.recipient,
            notification=schedule.to_dict(),
            labels=firing_labels(schedule, schedule.at),
            first_queued=accepted,
        )
    else:
        envelope = Envelope(notification=built, first_queued=accepted)
        letter, request_hash = from_envelope(envelope, reason, detail, (), now), built.request_hash
    # The id stays used for as long as it would have been if the notification had been sent.
    kept = schedules.settings.retention(schedule.channel) + max(
        0.0, (schedule.at - now).total_seconds()
    )
    return letter if schedules.ledger.end_unqueued(letter, request_hash, kept) else None
