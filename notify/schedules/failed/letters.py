"""Builds the dead letter of an occurrence that never reached its queue. Needs no server."""

from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from notify.core.deadletter import DeadLetter, fingerprint, from_envelope
from notify.core.labels import REPLANNED_LABEL
from notify.core.message import Envelope
from notify.core.placeholders import AUDIENCE_RECIPIENT
from notify.core.time.local_time import Lateness
from notify.errors import InvalidNotification
from notify.schedules.begun import reached_until
from notify.schedules.publishing import prepare_accepted
from notify.schedules.schedule import firing_id, notification, recorded_labels
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.entry_store import EntryStore
from notify.stores.ledger.scripts import ANY_CONTENT


class UnqueuedOccurrence(NamedTuple):
    """The arguments of ``Ledger.end_unqueued``."""

    letter: DeadLetter
    request_hash: str
    kept: float


def unqueued(
    schedules: EntryStore, entry: Entry, planned: datetime, reason: str, detail: str, now: datetime
) -> UnqueuedOccurrence:
    """Builds an occurrence's dead letter, which holds the schedule if rendering fails.

    Either way, a replacement's letter has the field ``late`` and the label that a replay needs.
    """
    schedule, position = entry.schedule, entry.position
    assert schedule is not None
    is_once = schedule.origin == "once"
    # A cancellation after this time keeps the letter from being sent.
    accepted, request_hash = position.watermark if is_once else min(planned, now), ""
    labels, limit = {}, {}
    if schedule.spans_zones and (until := reached_until(planned, position.begun or (), schedule)):
        accepted = min(position.watermark, now)  # after the pause that it has outlived
        labels = {REPLANNED_LABEL: accepted.astimezone(UTC).isoformat()}
        limit = {"late": Lateness(until, excused=until).to_dict()}
    try:
        built = notification(schedule, planned, schedules.templates, schedules.settings)
        built = built.evolve(created_at=accepted, labels={**built.labels, **labels}, **limit)
        with suppress(InvalidNotification):
            built = prepare_accepted(built, schedules.settings)
    except Exception:  # Also a bug, which may be the very cause that is being reported.
        letter = DeadLetter(
            reason=reason,
            detail=detail,
            dead_at=now,
            id=firing_id(schedule, planned),
            content_hash=fingerprint(entry.definition.encode(errors="replace")),
            channel=schedule.channel,
            priority=schedule.priority,
            recipient=schedule.recipient or AUDIENCE_RECIPIENT,
            notification=schedule.to_dict() | limit,
            labels=recorded_labels(schedule, planned) | labels,
            first_queued=accepted,
        )
    else:
        envelope = Envelope(notification=built, first_queued=accepted)
        letter, request_hash = from_envelope(envelope, reason, detail, (), now), built.request_hash
    # The id stays used for as long as it would have been if the notification had been sent.
    kept = schedules.settings.retention(schedule.channel) + max(0, (planned - now).total_seconds())
    # A copy that an interrupted beat has published is no conflict, whatever it was rendered from.
    return UnqueuedOccurrence(letter, request_hash if is_once else ANY_CONTENT, kept)
