"""Deletes expired records, a page at a time, beside the archive's other writers.

With several writers on PostgreSQL, the records are divided into as many *shares* by their numbers.
A purge locks a share for each page, so simultaneous purges never work on the same records. A purge
that runs alone takes all shares in turn, and a single batch is not divided.
Functions raise ``StoreUnavailable``.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import nullcontext
from datetime import datetime, timedelta
from itertools import product
from typing import Any, Final

from sqlalchemy import Connection, Select, bindparam, func, select

from notify.archive.database import Database
from notify.archive.records.digest_items import has_no_needed_link
from notify.archive.records.rows import STATES
from notify.archive.records.sums import purge_sums
from notify.archive.records.turns import purge_share, write_in_turns
from notify.archive.records.writing import delete_records
from notify.archive.schema import DEAD_LETTERS, NOTIFICATIONS
from notify.core.channels import CHANNELS
from notify.core.partitions import partition_of
from notify.core.record import Result
from notify.core.times import micros

# A purge takes turns with the archiver, so its batch must be larger than the archiver's largest.
PURGE_BATCH: Final = 5000
# How much longer an item is kept while it waits for its digest.
_PENDING_ITEMS: Final = timedelta(days=31)
_RECORDS: Final = NOTIFICATIONS.c
# The index of the lists begins with the state and the channel, so each pair is purged separately.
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
    """Does the work of ``RecordStore.purge``."""
    with archive.writing() as connection:
        purge_sums(connection, before)
    writers, deleted = writers if archive.dialect == "postgresql" else 1, 0
    for state, channel in product(STATES, CHANNELS):
        pair = {"state": state, "channel": channel, "before": micros(before)}
        with archive.reading() as connection:
            oldest, backlog = connection.execute(_BACKLOG, pair | {"most": PURGE_BATCH + 1}).one()
        if not backlog:
            continue
        positions = dict.fromkeys(range(writers if backlog > PURGE_BATCH else 1), oldest)
        expired = _expired(before).params(pair)
        for count in _delete_pages(archive, expired, positions, before, writers):
            deleted += count
            if stop():
                return deleted
    return deleted


def _expired(before: datetime) -> Select[Any]:
    return _OLD.where(
        _RECORDS.changed_at < micros(before),
        select(func.count()).where(DEAD_LETTERS.c.id == _RECORDS.id).scalar_subquery() == 0,
        has_no_needed_link(),
        _RECORDS.digest.is_(None)
        | _RECORDS.result.is_distinct_from(str(Result.PENDING))
        | (_RECORDS.changed_at < micros(before - _PENDING_ITEMS)),
    )


def _delete_pages(
    archive: Database,
    expired: Select[Any],
    positions: dict[int, int],
    before: datetime,
    writers: int,
) -> Iterator[int]:
    """Yields how many records each page has deleted. Each share continues from its position.

    It ends when every share is empty, or is locked by another purge, which will then finish it.
    """
    size = PURGE_BATCH * writers  # A page is divided among so many transactions.
    shares = len(positions)
    while positions:
        with purge_share(archive, positions) if shares > 1 else nullcontext(0) as share:
            if share is None:
                return
            page = expired.where(_RECORDS.created_at >= positions.pop(share)).limit(size)
            if shares > 1:
                # For an equality, PostgreSQL would expect few rows, and sort all instead of paging.
                page = page.where((_RECORDS.seq + (shares - share)) % shares < 1)
            with archive.reading() as connection:
                rows = connection.execute(page).all()
            if not rows:
                continue
            deleted = _delete_unchanged(archive, [row.id for row in rows], before, writers)
        if len(rows) == size:
            positions[share] = rows[-1].created_at
        yield deleted


def _delete_unchanged(archive: Database, ids: Sequence[str], before: datetime, writers: int) -> int:
    unchanged = _RECORDS.changed_at < micros(before)
    if writers == 1:
        with archive.writing() as connection:
            return delete_records(connection, ids, unchanged)
    numbers = {id: partition_of(id) for id in ids}

    def delete_own(connection: Connection, own: Collection[int]) -> int:
        return delete_records(connection, [id for id in ids if numbers[id] in own], unchanged)

    return sum(write_in_turns(archive, {*numbers.values()}, writers, delete_own, numbered=False))
