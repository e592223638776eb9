"""Gives Redis the changes that only the archive's change log has."""

from collections.abc import Iterator
from datetime import timedelta

from notify.archiver.changes import ChangeKeeper
from notify.core.lifecycle.logged_send_at import SEND_ATS
from notify.core.time.times import instant, utc
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined, Repair, RepairAction
from notify.operations.restore import needs_restore
from notify.stores import Stores
from notify.stores.archive import PrivacyStore
from notify.stores.archive.changes import changed_subjects
from notify.stores.archive.erasure_notes import rebuild_notes
from notify.stores.archive.meta import read_meta
from notify.stores.directory.expiring_subjects import KEPT_SECONDS
from notify.stores.losses.archive_identity import is_another_archive
from notify.stores.losses.sync import PAGE


def restore_lost_changes(stores: Stores, *, apply: bool, examined: OnExamined) -> Iterator[Repair]:
    """Restores people, opt-outs and the expiring subjects, and ends the wait for them."""
    state = stores.change_sync.read(limit=1)
    if not (state.lost or needs_restore(stores)):
        return
    keeper = ChangeKeeper(stores.change_sync, stores.database, archiver=False)
    is_another = is_another_archive(state.archive, read_meta(stores.database))
    after = 0 if is_another else state.position
    while True:
        with stores.database.reading() as connection:
            rows = changed_subjects(connection, after, PAGE)
        if not rows:
            break
        after = rows[-1].seq
        subjects = (row.subject for row in rows if not row.subject.startswith(SEND_ATS))
        yield from (Repair(RepairAction.RESTORE_CHANGE, each) for each in subjects)
        examined(len(rows))
        if len(rows) < PAGE:
            break
        if apply:
            keeper.step()
    if apply:
        keeper.catch_up()


def restore_erasure_notes(
    evidence: LossEvidence, *, apply: bool, examined: OnExamined
) -> Iterator[Repair]:
    """Lets Redis repeat the erasures from before its loss, if the archive is restored next."""
    stores = evidence.stores
    period = evidence.now - timedelta(seconds=KEPT_SECONDS), evidence.home_intact_since
    known = {each.at for each in stores.erasure_notes.scan()}
    for note in rebuild_notes(PrivacyStore(stores.database), period, known, examined):
        if apply:
            stores.erasure_notes.add(note, age=evidence.now - instant(note.at))
        yield Repair(RepairAction.RESTORE_CHANGE, f"erasure of {utc(instant(note.at))}")
