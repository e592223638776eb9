"""Counts the sent messages and their SMS segments for each day in UTC, for the usage report.

The archiver process does this in the background, from the notifications' records. Every change to a
record has a number, and a record's ``seq`` is the number of its first change. The job follows these
numbers with a cursor, so it does not matter which release or process has written a record.

A record has been counted if its ``seq`` is not above the cursor, unless it is listed in the table
``usage_unsent``. That table has the records that were not yet sent when the cursor passed them, and
they are counted if a later change shows them as sent.

The sums, that table and the cursor change in one transaction, under the lock of the cursor's row.
So each record counts exactly once, even after a crash or in a backup. Functions raise
``StoreUnavailable``.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, bindparam, delete, func, select, text

from notify.core.channels import has_segments
from notify.core.directory.endpoints import TEST_EVENT
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.labels import InternalLabels
from notify.core.lifecycle.status import SENT_STATES
from notify.core.storage.archive_meta import LAST_RECORD
from notify.core.time.times import instant, micros
from notify.core.workflows.runs import PERSON
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among, insert_rows
from notify.stores.archive.records.rows import MAX_TEXT
from notify.stores.archive.records.sums import add_to_sums
from notify.stores.archive.schema import (
    META,
    NOTIFICATIONS,
    USAGE_APPLICATIONS,
    USAGE_GAPS,
    USAGE_SUMS,
    USAGE_UNSENT,
)

DAY: Final = 86_400_000_000  # in microseconds
RESTORED: Final = "usage_restored"
"""The row of the table ``meta`` that is set when the archive is restored from a backup. It has the
time of the backup's last record.
"""
# The row of ``meta`` with the cursor.
_FOLLOWED: Final = "usage_followed"
_PAGE: Final = 5000
_CALLBACKS: Final = CALLBACK_PREFIX.removesuffix(":")
_SENT: Final = frozenset(map(str, SENT_STATES))
_RECORDS: Final = NOTIFICATIONS.c
_LOCK: Final = text(
    f"INSERT INTO meta (name, value) VALUES ('{_FOLLOWED}', 0)"
    " ON CONFLICT (name) DO UPDATE SET value = meta.value RETURNING value"
)
_MOVE: Final = text(f"UPDATE meta SET value = :last WHERE name = '{_FOLLOWED}'")
_CURSOR: Final = func.coalesce(
    select(META.c.value).where(META.c.name == _FOLLOWED).scalar_subquery(), 0
)
_RESTORED_AT: Final = select(META.c.value).where(META.c.name == RESTORED)
_NAMES: Final = select(USAGE_APPLICATIONS)
# Selects the records that can count as usage, which excludes workflow runs (the channel ``PERSON``)
# and Notify's callbacks to applications. ``_count`` names the columns. The last column is true for
# a record that was rebuilt from Redis, which has no recipient's hash. The states are filtered in
# Python, because a condition in SQL could make the query planner choose an index that begins with
# the state.
_MESSAGES: Final = select(
    *_RECORDS["seq", "state", "application", "labels", "channel", "provider", "country"],
    func.coalesce(_RECORDS.sent_at, _RECORDS.changed_at),
    func.coalesce(_RECORDS.parts, _RECORDS.segments),
    _RECORDS.recipient_key == "",
).where(_RECORDS.channel != PERSON, _RECORDS.application.is_distinct_from(_CALLBACKS))
# Whether the record is listed in ``usage_unsent``. This counts rows, because PostgreSQL would turn
# EXISTS into a join, for which it may read a whole table.
_WAS_UNSENT: Final = (
    select(func.count()).where(USAGE_UNSENT.c.seq == _RECORDS.seq).scalar_subquery() > 0
)
_SPAN: Final[tuple[Any, Any]] = bindparam("first"), bindparam("last")
_NEW: Final = _MESSAGES.where(_RECORDS.seq.between(*_SPAN))
_CHANGED: Final = _MESSAGES.where(_RECORDS.change.between(*_SPAN), _WAS_UNSENT)
_UNCOUNTED: Final = _MESSAGES.where((_RECORDS.seq > _CURSOR) | _WAS_UNSENT)


class UsageSum(NamedTuple):
    """The totals for one ``key``, which has the values of the columns that were grouped by.

    ``estimated`` is the number of messages whose segments are unknown. Each counts as one segment.
    """

    key: tuple[Any, ...]
    messages: int
    segments: int
    estimated: int


def has_uncounted(meta: Mapping[str, int]) -> bool:
    """Whether these rows of ``meta`` show changes that the cursor has yet to pass."""
    return meta.get(_FOLLOWED, 0) < meta[LAST_RECORD]


def count_usage(archive: Database, applications: Collection[str], counter: int) -> bool:
    """Counts a page of the changes up to the number ``counter``, and returns whether more remain.

    ``applications`` are the names of the API keys. A message is attributed to the one that is its
    id's prefix. The archive remembers the names, so that this still works after a key is revoked.
    """
    with archive.writing() as connection:
        after = lock_usage(connection)
        names = {*connection.scalars(_NAMES)}
        added = [{"name": each} for each in applications if each not in names]
        insert_rows(connection, USAGE_APPLICATIONS, added)
        if after >= counter:
            return False
        span = {"first": after + 1, "last": _end_of_page(connection, after, counter)}
        # ``late`` are the records that were unsent when the cursor passed them, and are sent now.
        late = _sent(connection.execute(_CHANGED, span))
        new = connection.execute(_NEW, span).all()
        _count(connection, [*late, *_sent(new)], names.union(applications))
        _unlist(connection, [row[0] for row in late])
        unsent = [{"seq": row[0]} for row in new if row[1] not in _SENT]
        insert_rows(connection, USAGE_UNSENT, unsent)
        connection.execute(_MOVE, span)
    return span["last"] < counter


def count_before_deleting(connection: Connection, seqs: Collection[int]) -> None:
    """Counts those of these records that were sent and are not counted yet.

    The caller holds ``lock_records``, and deletes the records in the same transaction. The cursor's
    lock is taken only if there is something to count, so that parallel purges usually do not wait
    for each other.
    """
    if not seqs:
        return
    uncounted = _UNCOUNTED.where(among(connection, _RECORDS.seq, seqs))
    if _sent(connection.execute(uncounted)):
        lock_usage(connection)  # An archiver may have counted them meanwhile.
        _count(connection, _sent(connection.execute(uncounted)), {*connection.scalars(_NAMES)})
    _unlist(connection, seqs)


def lock_usage(connection: Connection) -> int:
    """Locks the cursor's row until the transaction ends, and returns the cursor."""
    return int(connection.execute(_LOCK).scalar_one())


def read_usage(
    connection: Connection, since: datetime, until: datetime, columns: Sequence[str]
) -> list[UsageSum]:
    """Returns the sums of these days, for each combination of values in ``columns``."""
    table = USAGE_SUMS.c
    keys = [table[name] for name in columns]
    query = select(*keys, *map(func.sum, table["messages", "segments", "estimated"]))
    query = query.where(table.at >= micros(since), table.at < micros(until)).group_by(*keys)
    return [
        UsageSum(tuple(key), int(messages), int(segments), int(estimated))
        for *key, messages, segments, estimated in connection.execute(query)
    ]


def uncounted_since(connection: Connection) -> datetime | None:
    """Returns the time of the first record that the cursor has not passed."""
    query = select(_RECORDS.changed_at).where(_RECORDS.seq > _CURSOR).order_by(_RECORDS.seq)
    at: int | None = connection.scalar(query.limit(1))
    return instant(at)


def purge_usage(archive: Database, before: datetime) -> None:
    """Deletes the sums of earlier days, and the marks on those that may be incomplete (gaps)."""
    with archive.writing() as connection:
        lock_usage(connection)
        for table in USAGE_SUMS, USAGE_GAPS:
            connection.execute(delete(table).where(table.c.at < micros(before)))


def _end_of_page(connection: Connection, after: int, counter: int) -> int:
    """Returns the last number of a page with at most ``_PAGE`` new and ``_PAGE`` changed records.

    It has to query for that, because the numbers can have wide gaps.
    """
    last = counter
    for number in (_RECORDS.seq, _RECORDS.change) if counter - after > _PAGE else ():
        page = select(number).where(number.between(after + 1, last)).order_by(number)
        last = connection.scalar(page.offset(_PAGE - 1).limit(1)) or last
    return last


def _sent(rows: Iterable[Any]) -> list[Any]:
    return [row for row in rows if row[1] in _SENT]


def _count(connection: Connection, rows: Sequence[Any], applications: Collection[str]) -> None:
    """Adds rows of ``_MESSAGES`` to the sums: the messages, segments and estimated messages."""
    sums: dict[tuple[Any, ...], list[int]] = defaultdict(lambda: [0, 0, 0])
    restored_at = connection.scalar(_RESTORED_AT) or 0
    for _, _, prefix, labels, channel, provider, country, at, segments, is_from_ledger in rows:
        if is_from_ledger and at <= restored_at:
            # A restore rebuilds from Redis the records that the backup lacks. This message is older
            # than the backup, so its record was missing only because it had been erased, and it was
            # counted before that.
            continue
        internal = InternalLabels(None if labels == "{}" else json.loads(labels))
        # A test event for a webhook endpoint is not charged to its tenant.
        tenant = None if internal.event_type == TEST_EVENT else internal.tenant
        total = sums[
            at // DAY * DAY,
            prefix if prefix in applications else "",
            clean(str(tenant), MAX_TEXT) if tenant else "",
            channel,
            provider or "",
            country or "",
        ]
        total[0] += 1
        if has_segments(channel):
            total[1] += segments or 1
            total[2] += not segments
    add_to_sums(connection, USAGE_SUMS, sums)


def _unlist(connection: Connection, seqs: Collection[int]) -> None:
    if seqs:
        connection.execute(delete(USAGE_UNSENT).where(among(connection, USAGE_UNSENT.c.seq, seqs)))
