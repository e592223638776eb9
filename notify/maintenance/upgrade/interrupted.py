"""Corrects the parents that 0.6 and earlier stored as unknown after an interrupted evaluation."""

from dataclasses import replace
from typing import Final

from sqlalchemy import select, update

from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.core.workflows.runs import PERSON
from notify.stores.archive.database import Database, among
from notify.stores.archive.records.results import judge_again
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.records.sums import count_changes
from notify.stores.archive.records.writing import lock_records
from notify.stores.archive.schema import NOTIFICATION_LABELS, NOTIFICATIONS

_PAGE: Final = 200
_RECORDS: Final = NOTIFICATIONS.c
_CANDIDATES: Final = select(NOTIFICATIONS).where(
    _RECORDS.latest,
    _RECORDS.state == str(State.UNKNOWN),
    _RECORDS.channel.in_((PERSON, "webhook")),
    _RECORDS.attempts.contains(str(Reason.WORKER_DIED)) | (_RECORDS.reason == str(Reason.POISON)),
)


def correct_interrupted(archive: Database, keep_sent: float) -> None:
    """Stores the state that ``record_from_row`` derives, so that lists, sums and results agree.

    This causes no callbacks, because the failures may be weeks old. Raises ``StoreUnavailable``.
    """
    with archive.reading() as connection:
        seqs = [
            e.seq for e in connection.execute(_CANDIDATES) if record_from_row(e).state != e.state
        ]
    for start in range(0, len(seqs), _PAGE):
        _correct(archive, seqs[start : start + _PAGE], keep_sent)


def _correct(archive: Database, seqs: list[int], keep_sent: float) -> None:
    with archive.writing() as connection:
        lock_records(connection)
        rows = connection.execute(_CANDIDATES.where(among(connection, _RECORDS.seq, seqs)))
        failed = {e.seq: new for e in rows if (new := record_from_row(e)).state is State.FAILED}
        if not failed:
            return
        for table in (NOTIFICATIONS, NOTIFICATION_LABELS):
            own = among(connection, table.c.seq, failed)
            connection.execute(update(table).where(own).values(state=str(State.FAILED)))
        count_changes(connection, (replace(e, state=State.UNKNOWN) for e in failed.values()), -1)
        count_changes(connection, failed.values())
        judge_again(connection, [*failed], keep_sent)
