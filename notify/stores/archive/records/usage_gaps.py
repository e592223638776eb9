"""The days whose usage may be incomplete, and why. Functions raise ``StoreUnavailable``."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

from sqlalchemy import Connection, func, select, text

from notify.core.time.times import EPOCH, instant, micros
from notify.stores.archive.database import Database
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.counter import read_checkpoint
from notify.stores.archive.records.usage import DAY, RESTORED, has_uncounted, lock_usage
from notify.stores.archive.schema import NOTIFICATIONS, USAGE_GAPS

# The rows of ``meta``: when an archiver last looked for gaps, which is 0 after the upgrade, and how
# many records the ledger had dropped by then.
_CHECKED: Final = "usage_checked"
_DROPPED: Final = "usage_dropped"
_RENEWED_AFTER: Final = timedelta(hours=1)
# No sum is kept for longer.
_LONGEST: Final = timedelta(days=14 * 31)
_ADD: Final = text("INSERT INTO usage_gaps (at, cause) VALUES (:at, :cause) ON CONFLICT DO NOTHING")
_SET: Final = text(
    "INSERT INTO meta (name, value) VALUES (:name, :value)"
    " ON CONFLICT (name) DO UPDATE SET value = excluded.value"
)


class Gap(StrEnum):
    """The values are a stored format."""

    EXPIRED = "expired"
    """No archiver counted for longer than the records are kept, as before an upgrade."""
    DROPPED = "dropped"
    NOT_KEPT = "not_kept"
    RESTORED = "restored"


_Spans = Mapping[Gap, tuple[datetime, datetime]]


def record_gaps(archive: Database, now: datetime, keep_sent: float, dropped: int | None) -> None:
    """Stores the gaps since the last call. Without any, it writes only once an hour.

    ``dropped`` is the ledger's count of dropped records, or None if that is unknown.
    """
    meta, spans = read_meta(archive), {}
    checked, known = instant(meta.get(_CHECKED)) or now, meta.get(_DROPPED, 0)
    dropped = known if dropped is None else dropped
    if dropped == known and _CHECKED in meta and abs(now - checked) < _RENEWED_AFTER:
        return
    kept_since = now - timedelta(seconds=keep_sent)
    if not keep_sent:
        spans[Gap.NOT_KEPT] = checked, now
    elif has_uncounted(meta) and checked + 2 * _RENEWED_AFTER < kept_since:
        spans[Gap.EXPIRED] = checked, kept_since
    if dropped > known and checked != EPOCH:  # 0.7 and earlier stored no time with it.
        spans[Gap.DROPPED] = checked, now
    with archive.writing() as connection:
        _store(connection, spans, {_CHECKED: micros(now), _DROPPED: dropped})


def record_restore(archive: Database, now: datetime, restored_at: datetime | None = None) -> None:
    """Stores the gap since a restored archive's backup. Call it before its checkpoint moves.

    Only a record that has not changed since the checkpoint tells the backup's time. If Redis was
    restored too, the checkpoint may have moved since ``restored_at``.
    """
    columns = NOTIFICATIONS.c
    with archive.writing() as connection:
        query = select(columns.changed_at).where(
            columns.change <= read_checkpoint(connection),
            columns.changed_at <= micros(restored_at or now),
        )
        last = connection.scalar(query.order_by(columns.change.desc()).limit(1)) or 0
        _store(connection, {Gap.RESTORED: (instant(last), now)}, {RESTORED: last})


def read_gaps(connection: Connection, since: datetime, until: datetime) -> _Spans:
    """Returns the first and the last of these days that each cause concerns."""
    at, cause = USAGE_GAPS.c.at, USAGE_GAPS.c.cause
    query = select(cause, func.min(at), func.max(at)).where(at >= micros(since), at < micros(until))
    found = {row[0]: row for row in connection.execute(query.group_by(cause))}
    return {e: (instant(found[e][1]), instant(found[e][2])) for e in Gap if e in found}


def _store(connection: Connection, spans: _Spans, meta: Mapping[str, int]) -> None:
    lock_usage(connection)
    for cause, (first, last) in spans.items():
        start = micros(min(max(first, last - _LONGEST), last)) // DAY * DAY
        days = range(start, micros(last) + 1, DAY)
        connection.execute(_ADD, [{"at": at, "cause": str(cause)} for at in days])
    connection.execute(_SET, [{"name": name, "value": value} for name, value in meta.items()])
