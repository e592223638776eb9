"""Keeps the cursors of ``changed_after`` valid when the archive is restored from a backup.

The archiver copies the counter of changes to a *checkpoint*, first in the archive and then in
Redis. An archive whose checkpoint is below Redis's was restored, and the numbers above it may have
been used before. The checkpoint then stays where it is until ``advance_counter`` has finished.
Functions raise ``StoreUnavailable``.
"""

import time
from collections.abc import Iterator
from datetime import datetime
from typing import Final

from sqlalchemy import Connection, bindparam, func, select, update

from notify.core.storage.archive_meta import CHECKPOINT, LAST_RECORD
from notify.core.time.times import micros
from notify.stores.archive.database import Database, update_rows
from notify.stores.archive.meta import ensure_identity, raise_meta, read_meta
from notify.stores.archive.records.rows import CHANGES
from notify.stores.archive.records.writing import lock_records
from notify.stores.archive.schema import META, NOTIFICATIONS

_PAGE: Final = 1000
# No archive uses numbers this fast, so the clock gives one above all that a lost archive has used.
_NUMBERS_PER_SECOND: Final = 10_000_000
_OTHER_ROW: Final = META.alias("counter")
_COUNTER: Final = (
    select(_OTHER_ROW.c.value).where(_OTHER_ROW.c.name == LAST_RECORD).scalar_subquery()
)
_FOLLOW_COUNTER: Final = (
    update(META)
    .where(META.c.name == CHECKPOINT, META.c.value.between(bindparam("known"), _COUNTER))
    .values(value=_COUNTER)
    .returning(META.c.value)
)


def read_checkpoint(connection: Connection) -> int:
    return connection.scalar(select(META.c.value).where(META.c.name == CHECKPOINT)) or 0


def move_checkpoint(archive: Database, known: int) -> int:
    """Takes Redis's checkpoint, and returns the one that Redis should have."""
    meta = read_meta(archive)
    checkpoint, counter = meta.get(CHECKPOINT, 0), meta[LAST_RECORD]
    if checkpoint < known:
        return known
    if checkpoint < counter:
        _raise_checkpoint(archive, counter)
    return counter


def move_checkpoint_within(connection: Connection, known: int) -> int | None:
    """Like ``move_checkpoint``, in a transaction that holds ``lock_records``.

    Returns None, and changes nothing, if the archive was restored or has no checkpoint yet.
    """
    checkpoint: int | None = connection.scalar(_FOLLOW_COUNTER, {"known": known})
    return checkpoint


def advance_counter(archive: Database, known: int, since: datetime | None) -> Iterator[int]:
    """Moves the counter past every cursor, and gives new numbers to the changes that followed the
    checkpoint or the time ``since``. Yields how many each page had."""
    columns = NOTIFICATIONS.c
    with archive.reading() as connection:
        after = read_checkpoint(connection)
        if since is not None:
            first = select(func.min(columns.change)).where(columns.changed_at >= micros(since))
            after = min(after, (connection.scalar(first) or after + 1) - 1)
    with archive.writing() as connection:
        last = lock_records(connection)
        start = max(last, known + _NUMBERS_PER_SECOND, int(time.time() * _NUMBERS_PER_SECOND))
        connection.execute(update(META).where(CHANGES).values(value=start))
    page = select(columns.seq, columns.change).order_by(columns.change).limit(_PAGE)
    while True:
        with archive.writing() as connection:
            counter = lock_records(connection)
            rows = connection.execute(page.where(columns.change.between(after + 1, last))).all()
            numbered = [{"seq": row.seq, "change": n} for n, row in enumerate(rows, counter + 1)]
            update_rows(connection, NOTIFICATIONS, numbered)
            connection.execute(update(META).where(CHANGES).values(value=counter + len(rows)))
        if not rows:
            break
        after = rows[-1].change
        yield len(rows)
    _raise_checkpoint(archive, counter)


def _raise_checkpoint(archive: Database, number: int) -> None:
    ensure_identity(archive)  # Afterwards it would pass for one that 0.5 has stored.
    raise_meta(archive, {CHECKPOINT: number})
