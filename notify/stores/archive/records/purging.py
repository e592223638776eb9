"""Deletes the notification records whose retention has ended, while others keep writing.

The archiver process runs this regularly. It deletes a page of records at a time in short
transactions; ``RecordStore.purge`` says which old records are kept.

On PostgreSQL, several archivers (``writers``) may purge at once. A large backlog is then divided
into *shares*, by the row number ``seq`` modulo the number of writers. A purge leases a share for
each page, so simultaneous purges do not repeat each other's work, and a purge that runs alone works
through all shares. If a purge dies, its share may have to wait for the next purge. Functions raise
``StoreUnavailable``.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import nullcontext
from datetime import datetime, timedelta
from itertools import product
from typing import Any, Final

from sqlalchemy import Connection, Select, bindparam, func, select

from notify.core.channels import CHANNELS
from notify.core.lifecycle.record import Result
from notify.core.storage.partitions import partition_of
from notify.core.time.times import micros
from notify.stores.archive.database import Database, avoid_sorting
from notify.stores.archive.meta import leasing
from notify.stores.archive.records.digest_items import has_no_needed_link
from notify.stores.archive.records.rows import STATES
from notify.stores.archive.records.sums import purge_sums
from notify.stores.archive.records.turns import write_in_turns
from notify.stores.archive.records.writing import delete_records
from notify.stores.archive.schema import DEAD_LETTERS, NOTIFICATIONS

# The purge alternates with the archiver's inserts. To keep up, it must delete more records at once
# than the archiver's largest batch adds.
PURGE_BATCH: Final = 5000
# How much longer a workflow run is kept while it waits to be sent in a digest (a combined message).
_PENDING_ITEMS: Final = timedelta(days=31)
_LEASE: Final = timedelta(minutes=2)
_RECORDS: Final = NOTIFICATIONS.c
# The index that finds old records begins with state and channel, so each pair is purged separately.
_OLD: Final = (
    select(_RECORDS.created_at, _RECORDS.id)
    .where(
        _RECORDS.latest,
        _RECORDS.state == bindparam("state"),
        _RECORDS.channel == bindparam("channel"),
        _RECORDS.created_at < bindparam("before"),
    )
    .order_by(_RECORDS.created_at)
)
_OLDEST: Final = _OLD.with_only_columns(_RECORDS.created_at).limit(bindparam("most")).subquery()
_BACKLOG: Final = select(func.min(_OLDEST.c.created_at), func.count())


def purge_records(
    archive: Database, before: datetime, stop: Callable[[], bool], writers: int
) -> int:
    """Deletes the records that last changed before this time, and returns their number.

    Old activity counts, which the charts use, are deleted too. The purge ends early if ``stop``
    returns true after a page.
    """
    with archive.writing() as connection:
        purge_sums(connection, before)
    writers, deleted = writers if archive.dialect == "postgresql" else 1, 0
    for state, channel in product(STATES, CHANNELS):
        for count in _delete_pages(archive, state, channel, before, writers):
            deleted += count
            if stop():
                return deleted
    return deleted


def _expired(before: datetime) -> Select[Any]:
    """Selects the old records, except those that a dead letter or a digest still needs."""
    return _OLD.where(
        _RECORDS.changed_at < micros(before),
        select(func.count()).where(DEAD_LETTERS.c.id == _RECORDS.id).scalar_subquery() == 0,
        # A workflow run that was collected into a digest stays while that digest has a dead letter
        # or an inbox item, because cancelling the run finds those through its record.
        has_no_needed_link(),
        # Such a run also stays longer while its result is pending, as its digest is unfinished.
        _RECORDS.digest.is_(None)
        | _RECORDS.result.is_distinct_from(str(Result.PENDING))
        | (_RECORDS.changed_at < micros(before - _PENDING_ITEMS)),
    )


def _delete_pages(
    archive: Database, state: str, channel: str, before: datetime, writers: int
) -> Iterator[int]:
    """Deletes the old records of one state and channel, and yields the count of each page.

    No lease is held during a yield. It ends when every share is empty, or is leased to another
    purge, which then finishes that share.
    """
    # Measure the backlog, and divide it into shares only if it is more than one page.
    pair = {"state": state, "channel": channel, "before": micros(before)}
    size = PURGE_BATCH * writers
    with archive.reading() as connection:
        oldest, backlog = connection.execute(_BACKLOG, pair | {"most": size + 1}).one()
    if not backlog:
        return
    shares = writers if backlog > size else 1
    leases = {f"purge {state} {channel} {each}": each for each in range(shares)}
    # ``positions`` has the unfinished shares, each with the creation time at which its next page
    # begins.
    expired, positions = _expired(before).params(pair).limit(size), dict.fromkeys(leases, oldest)
    while positions:
        # The share that is furthest behind comes first. The shares' rows lie in the same disk
        # blocks, so they should advance together while those blocks are cached.
        names = sorted(positions, key=positions.__getitem__)
        # Lease the first free share. Its name is None if other purges have all of them.
        with leasing(archive, names, _LEASE) if shares > 1 else nullcontext(*leases) as name:
            if name is None:
                return
            own = _RECORDS.seq % shares == leases[name], _RECORDS.created_at >= positions.pop(name)
            if not (rows := _read_page(archive, expired.where(*own))):
                continue
            deleted = _delete_unchanged(archive, [row.id for row in rows], before, writers)
        if len(rows) == size:
            positions[name] = rows[-1].created_at
        yield deleted


def _read_page(archive: Database, page: Select[Any]) -> Sequence[Any]:
    with archive.reading() as connection:
        # PostgreSQL expects few rows to match, and would sort the backlog for each page.
        avoid_sorting(connection)
        return connection.execute(page).all()


def _delete_unchanged(archive: Database, ids: Sequence[str], before: datetime, writers: int) -> int:
    """Deletes the records of these ids, except any that have changed since ``before``.

    With several writers, the work is divided into about that many transactions. Each locks only a
    part of the records, so that the other writers can go on.
    """
    unchanged = _RECORDS.changed_at < micros(before)
    if writers == 1:
        with archive.writing() as connection:
            return delete_records(connection, ids, unchanged)
    # Writers lock records by partition, a hash of the id. ``write_in_turns`` locks a few partitions
    # in each transaction, and passes their numbers as ``own``. A deletion needs no place in the
    # numbered order of changes, hence ``numbered=False``.
    numbers = {id: partition_of(id) for id in ids}

    def delete_own(connection: Connection, own: Collection[int]) -> int:
        return delete_records(connection, [id for id in ids if numbers[id] in own], unchanged)

    return sum(write_in_turns(archive, {*numbers.values()}, writers, delete_own, numbered=False))
