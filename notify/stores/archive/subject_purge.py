"""Deletes expired entries, such as old cancellations, from the archive's change log.

The change log keeps the history of *subjects*, which are hashes in Redis, so that Redis can be
restored. Most subjects are permanent, but those that stop a send expire at the time in their field
``kept_until``; see ``stores.directory.expiring_subjects``. The archiver process purges them here.

A cancellation is kept past its expiry while any dead letter (a stored, failed notification) from
before that expiry exists, because such a letter could still be sent again.
"""

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Final

from sqlalchemy import Connection, delete, select

from notify.core.directory.changes import CANCELLATIONS, EXPIRING_SUBJECTS
from notify.core.time.times import instant
from notify.stores.archive.changes import current_states, last_change, subjects_after
from notify.stores.archive.database import Database, among
from notify.stores.archive.letters.rows import ERASED
from notify.stores.archive.schema import CHANGE_LOG, DEAD_LETTERS

_PAGE: Final = 500


def purge_expired_subjects(archive: Database, now: datetime, stop: Callable[[], bool]) -> int:
    """Deletes the expired subjects, and returns their number.

    It works in short transactions, and calls ``stop`` between them to see whether to end early.
    """
    letters = DEAD_LETTERS.c
    # Find the oldest dead letter. An erased one has no content left, and cannot be sent again.
    first = select(letters.dead_at).where(letters.state != ERASED).order_by(letters.dead_at)
    with archive.reading() as connection:
        before = min(now, instant(connection.scalar(first.limit(1))) or now)
    return sum(
        _purge(archive, family, before if family == CANCELLATIONS else now, stop)
        for family in EXPIRING_SUBJECTS
    )


def _purge(archive: Database, family: str, before: datetime, stop: Callable[[], bool]) -> int:
    """Deletes the subjects with the prefix ``family`` that expired before this time."""
    total, after = 0, ""
    while True:
        with archive.reading() as connection:
            subjects = subjects_after(connection, family, after, _PAGE)
            expired = _expired(connection, subjects, before)
        if expired:
            with archive.writing() as connection:
                # Called only for its lock, which keeps other writers out of the change log.
                last_change(connection, lock=True)
                expired = _expired(connection, expired, before)  # one may have been renewed
                chosen = among(connection, CHANGE_LOG.c.subject, expired)
                connection.execute(delete(CHANGE_LOG).where(chosen))
            total += len(expired)
        if len(subjects) < _PAGE or stop():
            return total
        after = subjects[-1]


def _expired(connection: Connection, subjects: Sequence[str], before: datetime) -> list[str]:
    return [
        each.subject
        for each in current_states(connection, subjects)
        if each.fields and int(each.fields["kept_until"]) < before.timestamp()
    ]
