"""Stores a ``send_at`` again that ``notify recover`` has ended as ``lost``.

It keeps its first time of acceptance, so every cancellation and erasure since then covers it. The
ledger's record is deleted last, so an interrupted repeat can be repeated.
"""

from datetime import datetime
from typing import Final

from notify.core.lifecycle.logged_send_at import RequestIdentity, lost_send_time
from notify.core.time.clock import site_now
from notify.core.time.times import read_time
from notify.errors import IdReused
from notify.schedules.ending import without_cancelled
from notify.schedules.schedule import Misfire, Schedule
from notify.schedules.storage.entry import Position, new_entry
from notify.schedules.storage.entry_store import EntryStore
from notify.stores.ledger import LedgerEntry

IN_USE: Final = "id: is in use, for another time or with other content"
WAS_CANCELLED: Final = "id: was cancelled, and stays used; take another"


def _check_time(record: LedgerEntry, at: datetime) -> None:
    """Raises ``IdReused`` unless a lost ``send_at`` was requested for, or edited to, this time."""
    requested = lost_send_time(record.attempts)
    edited = read_time(record.details.get("labels", {}).get("planned"))
    if requested and at not in (requested, edited):
        raise IdReused(IN_USE)


def put_again(
    schedules: EntryStore, schedule: Schedule, request: RequestIdentity, record: LedgerEntry
) -> None:
    """Stores the repeat of a lost request. Raises ``IdReused`` for another, or after an erasure."""
    assert schedule.at is not None
    _check_time(record, schedule.at)
    if not schedules.ledger.is_lost_request(record.id, request.content_hash, request.request_hash):
        raise IdReused(IN_USE)
    overdue = (site_now() - schedule.at).total_seconds()
    if overdue > 0 and not schedule.is_step:  # A step's grace is long already.
        schedule = schedule.evolve(misfire=Misfire(grace=int(schedule.misfire.grace + overdue)))
    accepted_at = datetime.fromisoformat(record.first_queued)
    entry = new_entry(schedule, Position(watermark=accepted_at))
    if entry.after(schedules.stops([entry]))[0].score is None:
        raise IdReused(WAS_CANCELLED)
    schedules.write_request(entry, request)
    schedules.ledger.reopen_lost(record.id)
    # A cancellation that came while it was lost may expire before its time.
    without_cancelled(schedules, schedules.read([record.id]))
