"""Brings an archive that was restored from a backup up to date with Redis.

Each deletion rests on a note that Redis has of it, and never on the absence of a key.
"""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from notify.archiver.changes import record_checkpoint
from notify.archiver.health import is_archive_restored
from notify.archiver.withdrawals import delete_items, unrelated_ids
from notify.core.directory.changes import ErasureNote
from notify.core.family import possible_broadcast
from notify.core.time.times import instant, utc
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.operations.restore import copy_to_archive
from notify.stores import Stores
from notify.stores.archive import PrivacyStore
from notify.stores.archive.inbox import ItemKey
from notify.stores.archive.records.counter import advance_counter
from notify.stores.archive.records.usage_gaps import record_restore

_PAGE: Final = 500
_MENTIONED: Final = "other texts named the person: repeat notify privacy erase to remove that"


def reconcile_archive(stores: Stores, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Repeats the changes, the deletions of inbox items and the erasures that it lacks."""
    for count, subjects in copy_to_archive(stores, apply=apply):
        yield from (Repair(RepairAction.COPY_CHANGE, each) for each in subjects)
        examined(count)
    for page in stores.inbox.scan(_PAGE):
        items = _deleted_among(page, stores)
        if apply:
            delete_items(items, stores)
        yield from (Repair(RepairAction.COPY_CHANGE, e.id, "inbox item deleted") for e in items)
        examined(len(page))
    archive = PrivacyStore(stores.database)
    for note in stores.erasure_notes.scan():
        if not archive.has_erasure(note):
            if apply:
                _erase_again(note, archive, stores)
            detail = _MENTIONED if any(name.startswith("texts") for name in note.counts) else ""
            yield Repair(RepairAction.ERASE_AGAIN, f"erasure of {utc(instant(note.at))}", detail)
        examined(1)


def advance_change_counter(
    stores: Stores, *, apply: bool, examined: OnExamined, restored_at: datetime | None = None
) -> Iterator[Repair]:
    """Advances a restored archive's change counter, so that ``changed_after`` cursors stay valid.

    Acts if Redis knows a later state of the archive. If both come from one backup, neither shows
    the restore, and the caller says when they were ``restored_at``.
    """
    known = stores.change_sync.records_checkpoint()
    if restored_at is None and not is_archive_restored(stores):
        return
    if apply:
        record_restore(stores.database, stores.ledger.now(), restored_at)
        for count in advance_counter(stores.database, known, restored_at):
            examined(count)
        record_checkpoint(stores.change_sync, stores.database)
    yield Repair(RepairAction.ADVANCE_COUNTER, "changed_after")


def _deleted_among(sent_at: dict[ItemKey, datetime], stores: Stores) -> list[ItemKey]:
    """The items that were deleted, or were withdrawn with their run or broadcast."""
    covered = stores.inbox_deletions.cover([(*each[:2], at) for each, at in sent_at.items()])
    found = {each for each, is_deleted in zip(sent_at, covered, strict=True) if is_deleted}
    by_sender: dict[str, list[ItemKey]] = {}
    for each in sent_at:
        for sender in filter(None, (each.run, possible_broadcast(each.run, each.person_key))):
            by_sender.setdefault(sender, []).append(each)
    for sender, at in stores.inbox_deletions.finished(by_sender).items():
        older = [each for each in by_sender[sender] if sent_at[each] <= at]
        unrelated = unrelated_ids(sender, [each.id for each in older], stores)
        found.update(each for each in older if each.id not in unrelated)
    return [each for each in sent_at if each in found]


def _erase_again(note: ErasureNote, archive: PrivacyStore, stores: Stores) -> None:
    """Repeats an erasure in a restored archive.

    Spares what is newer than the erasure. The proof comes last, and shows that this is done.
    """
    at = instant(note.at)
    records = [each for each in archive.records(note.keys, note.people) if each.created_at <= at]
    archive.erase_records([*{e.recipient_key for e in records}], [each.id for each in records])
    seqs = [
        row.seq for row in archive.letters(note.keys, note.people) if row.letter.created_at <= at
    ]
    seqs += archive.letters_about(note.people, at)
    # The restored archive may have given such a number to another letter.
    mentions = (row for seq in note.mentions for row in stores.dead_letters.get(seq))
    archive.erase(seqs + [row.seq for row in mentions if row.archived_at <= at])
    if note.counts.get("copies"):
        archive.erase_copies(note.keys, at)
    stores.content.remove(stores.content.addressed_to(note.keys, note.people, at))
    for key in note.people:
        items = stores.inbox.all_items(key)
        delete_items([ItemKey(key, each.id, each.run) for each in items if each.at <= at], stores)
    archive.add_erasure(note)
