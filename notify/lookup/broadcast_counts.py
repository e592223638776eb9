"""Counts a broadcast's people, for its status and for the list of broadcasts."""

from collections import Counter
from datetime import datetime
from typing import Final

from notify.core.lifecycle.record import Result, State
from notify.core.workflows.broadcasts import FanOutProgress
from notify.lookup.cancelled_rows import CurrentRecords
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import RecordFilter
from notify.stores.archive.records.broadcast_results import (
    count_deferred,
    count_results,
    runs_with_result,
)

# So many pending runs are checked one by one.
_EXAMINED: Final = 250


def count_not_started(state: State | None, progress: FanOutProgress | None) -> int | None:
    """An upper bound of the people who have no run, or None if the audience is not known yet."""
    if state is State.ROUTED:
        return 0
    if progress is None:
        return None
    return max(0, progress.audience - progress.published - progress.excluded)


def current_results(
    id: str, cancelled_at: datetime | None, stores: Stores, schedules: Schedules
) -> Counter[Result]:
    """Counts the runs by the results that lists show, which include cancellations of waiting runs.

    Beyond the first pending runs, only the broadcast's own cancellation counts, and only for runs
    that have sent nothing. Raises ``StoreUnavailable``.
    """
    results = count_results(stores.database, id)
    if not (limit := min(results[Result.PENDING], _EXAMINED)):
        return results
    runs, rest = runs_with_result(stores.database, id, Result.PENDING, limit=limit)
    current = CurrentRecords(stores.records, schedules).select(runs, RecordFilter())
    judged = Counter(each.result or Result.PENDING for each in current)
    if rest and cancelled_at:
        deferred = count_deferred(stores.database, id, after=rest, before=cancelled_at)
        judged[Result.NOT_WANTED] += min(deferred, results[Result.PENDING] - limit)
    results[Result.PENDING] -= judged.total()
    return results + judged
