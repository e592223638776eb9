"""Keeps clients' polling cursors valid when the archive is restored from a backup.

Every change to a notification's record gets a number from a counter, and clients poll for the
changes after the last number that they have seen (``changed_after``). A restored archive has an
older counter. It would use numbers again, and the clients would miss those changes.

To detect that, the archiver process copies the counter to a *checkpoint*, first in the archive and
then in Redis. An archive whose checkpoint is below Redis's was restored. Its checkpoint then stays
where it is until ``notify recover`` has run ``advance_counter``. Functions raise
``StoreUnavailable``.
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
# No archive uses numbers this fast. So the current time in seconds, multiplied by this, is above
# every number that the archive had used before it was restored.
_NUMBERS_PER_SECOND: Final = 10_000_000
# The table ``META`` has named numbers. The counter is its row ``LAST_RECORD``, which the condition
# ``CHANGES`` selects, and the archive's checkpoint is its row ``CHECKPOINT``.
_OTHER_ROW: Final = META.alias("counter")
_COUNTER: Final = (
    select(_OTHER_ROW.c.value).where(_OTHER_ROW.c.name == LAST_RECORD).scalar_subquery()
)
# Sets the archive's checkpoint to the counter and returns it, unless the checkpoint is below
# Redis's, which is the parameter "known".
_FOLLOW_COUNTER: Final = (
    update(META)
    .where(META.c.name == CHECKPOINT, META.c.value.between(bindparam("known"), _COUNTER))
    .values(value=_COUNTER)
    .returning(META.c.value)
)


def read_checkpoint(connection: Connection) -> int:
    return connection.scalar(select(META.c.value).where(META.c.name == CHECKPOINT)) or 0


def move_checkpoint(archive: Database, known: int) -> int:
    """Moves the archive's checkpoint up to the counter, and returns the value for Redis.

    ``known`` is Redis's checkpoint. If the archive's is lower, the archive was restored: nothing
    changes, and ``known`` is returned.
    """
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
    """Moves a restored archive's counter past every cursor that a client may have.

    The records that changed after the checkpoint, or since the time ``since``, get new numbers, so
    that clients see them. ``known`` is Redis's checkpoint. Yields the number of renumbered records
    after each page.
    """
    columns = NOTIFICATIONS.c
    # Step 1: find the number after which records must be renumbered.
    with archive.reading() as connection:
        after = read_checkpoint(connection)
        if since is not None:
            first = select(func.min(columns.change)).where(columns.changed_at >= micros(since))
            after = min(after, (connection.scalar(first) or after + 1) - 1)
    # Step 2: make the counter jump. ``lock_records`` keeps other writers out, and returns the
    # counter.
    with archive.writing() as connection:
        last = lock_records(connection)
        start = max(last, known + _NUMBERS_PER_SECOND, int(time.time() * _NUMBERS_PER_SECOND))
        connection.execute(update(META).where(CHANGES).values(value=start))
    # Step 3: give the records between ``after`` and the old counter new numbers, in their order.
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
    # Store the number that identifies this archive first. An archive with a checkpoint but without
    # that identity would be taken for one that release 0.5 has written.
    ensure_identity(archive)
    raise_meta(archive, {CHECKPOINT: number})
