"""Reads what each store has of one id, and drops what belongs to an earlier use of it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from notify.core.lifecycle.callbacks import CallbackEvent
from notify.core.lifecycle.receipts import AppliedReceipt
from notify.core.lifecycle.record import NotificationRecord
from notify.core.lifecycle.status import StatusEvidence
from notify.core.outcomes import Reason
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import ArchivedLetter
from notify.stores.archive.columns import clean
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.throttled import WaitNote


@dataclass(frozen=True, kw_only=True, slots=True)
class StorySources:
    """The stored data from which a ``Story`` is made. Fields of the same name mean the same."""

    id: str
    scheduled: Mapping[str, Any] | None
    entry: Entry | None
    """The schedule of its ``send_at``."""
    note: Admission | None
    """Like ``admission``, but even if it is outdated: it still has the details."""
    admission: Admission | None
    delay: WaitNote | None
    ledger: LedgerEntry | None
    generation: int
    records: Sequence[NotificationRecord]
    record: NotificationRecord | None
    rows: Sequence[ArchivedLetter]
    """The dead letters with this id."""
    row: ArchivedLetter | None
    """The latest of them in the current generation."""
    receipts: tuple[AppliedReceipt, ...]
    callbacks: tuple[CallbackEvent, ...]

    @property
    def evidence(self) -> StatusEvidence:
        """The evidence for its state, apart from cancellations."""
        return StatusEvidence(
            scheduled=self.scheduled["state"] if self.scheduled else None,
            accepted=bool(self.admission or self.delay),
            ledger=self.ledger.progress if self.ledger else None,
            record=self.record,
            letter=self.row.ending if self.row else None,
            receipts=self.receipts,
        )

    @property
    def recipient_key(self) -> str:
        """The hash of its recipient, or "" if no record or note has that."""
        known = (self.record, self.note, self.delay, *self.records[-1:])
        return next((each.recipient_key for each in known if each), "")


def read_sources(
    ids: Sequence[str], stores: Stores, schedules: Schedules, implied: Admission | None = None
) -> list[StorySources]:
    """Reads the stores for a page of ids. ``implied`` takes the place of a missing admission.

    Raises ``LedgerUnavailable`` and ``StoreUnavailable``.
    """
    # In the order in which a notification passes them, so that one on the move is not missed.
    entries = schedules.read(ids)
    statuses = schedules.statuses(entries)
    notes, delays = stores.ledger.admissions(ids), stores.ledger.throttled.get_many(ids)
    claimed = {
        id: each
        for id, each in stores.ledger.records(ids).items()
        if each.state != "dead" or each.queue  # see ``Ledger.cancel_erased``
    }
    unarchived = {id: stores.stream.find(id, each.changed_at) for id, each in claimed.items()}
    archived = stores.records.get_many([*map(clean, ids)])
    letters = stores.dead_letters.get_many(ids)
    applied = stores.records.receipts(ids)
    reported = stores.records.callbacks_of(ids) if any(archived.values()) else {}

    def sources_of(id: str, entry: Entry) -> StorySources:
        scheduled, note, ledger = statuses.get(id), notes.get(id) or implied, claimed.get(id)
        records, receipts = archived[clean(id)], tuple(applied.get(id, ()))
        rows = [each for each in letters if each.letter.id == clean(id)]
        admission = _current_admission(note, ledger, records)
        delay = _current_delay(delays.get(id), ledger, records)
        if ledger is None and (scheduled or admission or delay):
            # Whatever the archive has is of an earlier use of the id.
            records, rows, receipts = [], [], ()
        generation = _current_generation(ledger, records, rows)
        record = _current_record(generation, records, unarchived.get(id))
        return StorySources(
            id=id,
            scheduled=scheduled,
            entry=entry if scheduled else None,
            note=note,
            admission=admission,
            delay=delay,
            ledger=ledger,
            generation=generation,
            records=records,
            record=record,
            rows=rows,
            row=_current_letter(generation, rows, alone=not (ledger or record)),
            receipts=receipts,
            callbacks=tuple(reported.get(id, ())) if records else (),
        )

    return [*map(sources_of, ids, entries)]


def _current_admission(
    note: Admission | None, ledger: LedgerEntry | None, records: Sequence[NotificationRecord]
) -> Admission | None:
    """Returns the note, unless the notification has been claimed, or has ended without a claim."""
    is_outdated = note and (ledger or (records and records[-1].changed_at >= note.at))
    return None if is_outdated else note


def _current_delay(
    delay: WaitNote | None, ledger: LedgerEntry | None, records: Sequence[NotificationRecord]
) -> WaitNote | None:
    """Returns the note of a wait, unless the notification has changed since."""
    # A wait for a provider that was noted after a claim is that of a duplicate.
    if delay is None or (ledger and not delay.by_throttle):
        return None
    changes = (each.changed_at for each in (ledger, *records[-1:]) if each)
    return None if any(at >= delay.at for at in changes) else delay


def _current_generation(
    ledger: LedgerEntry | None,
    records: Sequence[NotificationRecord],
    rows: Sequence[ArchivedLetter],
) -> int:
    if ledger:
        return ledger.generation
    archived = [each.generation for each in records] or [row.letter.generation for row in rows]
    return max(archived, default=1)


def _current_record(
    generation: int, records: Sequence[NotificationRecord], unarchived: NotificationRecord | None
) -> NotificationRecord | None:
    """Returns the archive's record of the generation, unless a newer one waits for the archiver."""
    record = next((each for each in records if each.generation == generation), None)
    if unarchived is None or unarchived.generation != generation:
        return record
    return record if record and record.changed_at >= unarchived.changed_at else unarchived


def _current_letter(
    generation: int, rows: Sequence[ArchivedLetter], *, alone: bool
) -> ArchivedLetter | None:
    """Returns the generation's latest dead letter.

    A conflict is the letter of another notification, and counts only if nothing else is known.
    """
    current = [row for row in rows if row.letter.generation == generation]
    own = [row for row in current if alone or row.letter.reason != Reason.CONFLICT]
    return max(own, key=lambda row: (row.letter.reason != Reason.CONFLICT, row.seq), default=None)
