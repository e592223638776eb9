"""Counts and lists the people whom a broadcast has reached or missed, for its status pages.

A broadcast sends one workflow to many people, and each person gets a *run* of it. A run's record in
the archive stores its *result*, such as reached or missed, and the cause. One index has these
results by broadcast, so a query reads only its own broadcast's runs.

``id`` is always the broadcast's id. Functions raise ``StoreUnavailable``.
"""

from collections import Counter
from datetime import datetime
from typing import Final

from sqlalchemy import ColumnElement, func, select

from notify.core.labels import BROADCAST_LABEL
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.storage.pages import Page
from notify.core.time.times import micros
from notify.core.workflows.runs import HistoryKind
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database
from notify.stores.archive.records.rows import label_key, record_from_row
from notify.stores.archive.schema import NOTIFICATIONS

_RECORDS: Final = NOTIFICATIONS.c


def count_results(archive: Database, id: str) -> Counter[Result]:
    """Counts the broadcast's runs by result. Runs without a stored result are left out."""
    # Count each result as its own range of the index. SQLite does that in half the time of one
    # GROUP BY.
    counts = (select(func.count()).where(_has(id, each)).scalar_subquery() for each in Result)
    with archive.reading() as connection:
        return +Counter(dict(zip(Result, connection.execute(select(*counts)).one(), strict=True)))


def count_causes(archive: Database, id: str, result: Result) -> Counter[str]:
    """Counts the runs that have this result, by cause. "" stands for no cause."""
    query = select(_RECORDS.result_cause, func.count()).where(_has(id, result))
    with archive.reading() as connection:
        rows = connection.execute(query.group_by(_RECORDS.result_cause))
        return Counter({cause or "": number for cause, number in rows})


def count_deferred(archive: Database, id: str, *, after: int, before: datetime) -> int:
    """Counts the runs that are still waiting to publish their first message.

    Only runs that were created before the time ``before`` count, and only those that follow the
    cursor ``after`` from ``runs_with_result``.
    """
    # The state and the time are wrapped in expressions, so that the planner cannot use an index on
    # them, which would span all broadcasts.
    query = select(func.count()).where(
        _has(id, Result.PENDING),
        _RECORDS.seq > after,
        _RECORDS.state + "" == str(State.WAITING),
        func.coalesce(_RECORDS.created_at, 0) < micros(before),
        # ``attempts`` is the run's history as JSON, with such an entry for each published message.
        ~_RECORDS.attempts.contains(f'"{HistoryKind.MESSAGE}"'),
    )
    with archive.reading() as connection:
        return connection.scalar(query) or 0


def runs_with_result(
    archive: Database,
    id: str,
    result: Result,
    *,
    cause: str | None = None,
    after: int = 0,
    limit: int,
) -> Page[NotificationRecord, int]:
    """Returns a page of the runs with this result, in the order in which they were recorded.

    The page also has the value of ``after`` for the next page, or None if it is the last.
    """
    query = select(NOTIFICATIONS).where(_has(id, result), _RECORDS.seq > after)
    if cause is not None:
        query = query.where(func.coalesce(_RECORDS.result_cause, "") == clean(cause))
    with archive.reading() as connection:
        rows = connection.execute(query.order_by(_RECORDS.seq).limit(limit + 1)).all()
    page = rows[:limit]
    return Page([*map(record_from_row, page)], page[-1].seq if len(rows) > limit else None)


def _has(id: str, result: Result) -> ColumnElement[bool]:
    is_own = _RECORDS.result_broadcast == label_key(BROADCAST_LABEL, id)
    return is_own & (_RECORDS.result == str(result))
