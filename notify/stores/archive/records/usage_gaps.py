"""Records the days for which the usage report may be incomplete, and why.

Usage, the number of sent messages, is counted from the notifications' records in the archive. A
*gap* is a period in which records were never written, or were lost before they were counted. The
archiver process looks for gaps regularly, ``notify recover`` adds one after a restore, and the
report warns of them. Functions raise ``StoreUnavailable``.
"""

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

# Two rows of the table ``meta``. The first is when an archiver last looked for gaps, or 0 if the
# archive has just been upgraded from a release that did not count usage. The second is how many
# records Redis had dropped by then. Records wait in Redis until an archiver moves them to SQL.
_CHECKED: Final = "usage_checked"
_DROPPED: Final = "usage_dropped"
_RENEWED_AFTER: Final = timedelta(hours=1)
# A gap is stored for at most this long a period, because no usage is kept for longer.
_LONGEST: Final = timedelta(days=14 * 31)
_ADD: Final = text("INSERT INTO usage_gaps (at, cause) VALUES (:at, :cause) ON CONFLICT DO NOTHING")
_SET: Final = text(
    "INSERT INTO meta (name, value) VALUES (:name, :value)"
    " ON CONFLICT (name) DO UPDATE SET value = excluded.value"
)


class Gap(StrEnum):
    """The cause of a gap. The values are stored, so they must not change."""

    EXPIRED = "expired"
    """Records were purged uncounted, for example by a release that did not yet count usage."""
    DROPPED = "dropped"
    """Redis dropped records, because the archiver was too far behind."""
    NOT_KEPT = "not_kept"
    """No records of sent messages were written, because ``archive.keep_sent`` was 0."""
    RESTORED = "restored"
    """The archive was restored from a backup, which lacks the later records."""


_Spans = Mapping[Gap, tuple[datetime, datetime]]


def record_gaps(archive: Database, now: datetime, keep_sent: float, dropped: int | None) -> None:
    """Stores the gaps that have arisen since the last check.

    It checks and writes only once an hour, unless ``dropped`` has changed. That is the total number
    of records that Redis has dropped, or None if it is unknown. ``keep_sent`` is the records'
    retention in seconds.
    """
    meta, spans = read_meta(archive), {}
    checked, known = instant(meta.get(_CHECKED)) or now, meta.get(_DROPPED, 0)
    dropped = known if dropped is None else dropped
    if dropped == known and _CHECKED in meta and abs(now - checked) < _RENEWED_AFTER:
        return
    kept_since = now - timedelta(seconds=keep_sent)
    if not keep_sent:
        spans[Gap.NOT_KEPT] = checked, now
    # Some changes to records are still uncounted, and the last check is older than the retention.
    # Records from after that check may therefore have been purged uncounted. The margin allows for
    # the hour between two checks.
    elif has_uncounted(meta) and checked + 2 * _RENEWED_AFTER < kept_since:
        spans[Gap.EXPIRED] = checked, kept_since
    # ``checked`` is ``EPOCH`` after an upgrade from a release that did not count usage. Drops from
    # before that upgrade have no known time, so they make no gap.
    if dropped > known and checked != EPOCH:
        spans[Gap.DROPPED] = checked, now
    with archive.writing() as connection:
        _store(connection, spans, {_CHECKED: micros(now), _DROPPED: dropped})


def record_restore(archive: Database, now: datetime, restored_at: datetime | None = None) -> None:
    """Stores a gap from the time of a restored archive's backup until ``now``.

    Changes to records are numbered, and the archiver regularly saves the latest number as a
    checkpoint (see the module ``counter``). The backup's time is estimated from the last change up
    to that checkpoint, so call this before the checkpoint moves. If Redis was restored too, the
    checkpoint may have moved already. ``restored_at`` then excludes the records that were written
    after the restore.
    """
    columns = NOTIFICATIONS.c
    with archive.writing() as connection:
        query = select(columns.changed_at).where(
            columns.change <= read_checkpoint(connection),
            columns.changed_at <= micros(restored_at or now),
        )
        last = connection.scalar(query.order_by(columns.change.desc()).limit(1)) or 0
        # The row ``RESTORED`` of ``meta`` tells the job that counts usage where the backup ended.
        _store(connection, {Gap.RESTORED: (instant(last), now)}, {RESTORED: last})


def read_gaps(connection: Connection, since: datetime, until: datetime) -> _Spans:
    """Returns for each cause the first and the last day with a gap, within this period."""
    at, cause = USAGE_GAPS.c.at, USAGE_GAPS.c.cause
    query = select(cause, func.min(at), func.max(at)).where(at >= micros(since), at < micros(until))
    found = {row[0]: row for row in connection.execute(query.group_by(cause))}
    return {e: (instant(found[e][1]), instant(found[e][2])) for e in Gap if e in found}


def _store(connection: Connection, spans: _Spans, meta: Mapping[str, int]) -> None:
    """Stores a row for each cause and each day of its span, and sets these rows of ``meta``."""
    lock_usage(connection)
    for cause, (first, last) in spans.items():
        start = micros(min(max(first, last - _LONGEST), last)) // DAY * DAY
        days = range(start, micros(last) + 1, DAY)
        connection.execute(_ADD, [{"at": at, "cause": str(cause)} for at in days])
    connection.execute(_SET, [{"name": name, "value": value} for name, value in meta.items()])
