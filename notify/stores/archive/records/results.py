"""Works out and stores whether each workflow run has reached its person.

A *run* is one workflow sent to one person. Its *result*, such as reached or missed, depends on the
records of its messages, so the run is *judged* again whenever one of those changes. The archiver
process does that in the background.

Every change to a record has a number, and this job follows the numbers with a cursor, so it does
not matter which release or process has written a record. Storing a new result is a numbered change
too, so that clients who poll with ``changed_after`` see it. A second cursor fills in, newest first,
the results of runs that release 0.5 or earlier has stored; those get no new number.

Runs are judged without the lock that keeps other writers of records out. Whatever is written
meanwhile has a later number, and is judged in the next round. ``keep_sent`` is the records'
retention in seconds. Functions raise ``StoreUnavailable``.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from sqlalchemy import Connection, bindparam, func, insert, select, update

from notify.core.deadletter import DeadLetter
from notify.core.labels import BROADCAST_LABEL, InternalLabels
from notify.core.lifecycle.record import Result
from notify.core.outcomes import Reason
from notify.core.storage.archive_meta import LAST_RECORD
from notify.core.workflows.results import Judgment
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among, update_rows
from notify.stores.archive.pending import read_pending
from notify.stores.archive.records.result_callbacks import insert_result_callbacks
from notify.stores.archive.records.rows import CHANGES, label_key
from notify.stores.archive.records.run_facts import CHANGED_IN_RUNS, FamilyRecord, judge_changes
from notify.stores.archive.records.writing import lock_records
from notify.stores.archive.schema import META, NOTIFICATIONS

# The rows of the table ``meta`` with the two cursors. ``_FOLLOWED`` moves up through new changes,
# and ``_UNFILLED`` down through old ones, so the changes between them have been judged. The row
# ``LAST_RECORD`` has the number of the newest change.
_FOLLOWED: Final = "results_followed"
_UNFILLED: Final = "results_unfilled"
_PAGE: Final = 5000
_PREVIEWED: Final = 200
# A record's ``seq`` is its row number, and ``change`` the number of its latest change. An id that
# is sent again gets another record, and ``latest`` marks the newest.
_RECORDS: Final = NOTIFICATIONS.c
# Sets a cursor, but only if it still has the value ``old``.
_MOVE: Final = update(META).where(
    META.c.name == bindparam("cursor"), META.c.value == bindparam("old")
)
# The number of changes from ``first`` to ``last`` that concern runs; any other change is *plain*.
# The query counts instead of using EXISTS, for which PostgreSQL may expect an early match and
# choose to scan the whole table.
_COUNT_IN_RUNS: Final = CHANGED_IN_RUNS.with_only_columns(func.count()).scalar_subquery()
_MOVE_IF_PLAIN: Final = _MOVE.where(_COUNT_IN_RUNS == 0)


def has_unjudged(meta: Mapping[str, int]) -> bool:
    """Whether either cursor in these rows of ``meta`` still has changes to judge."""
    return meta.get(_FOLLOWED, 0) < meta[LAST_RECORD] or bool(meta.get(_UNFILLED))


def update_results(archive: Database, keep_sent: float) -> bool:
    """Judges a page of new changes or, once those are done, a page of old records.

    Returns whether more remain.
    """
    pending = read_pending(archive)
    meta = pending.meta
    followed, unfilled, counter = meta.get(_FOLLOWED, 0), meta.get(_UNFILLED, 0), meta[LAST_RECORD]
    # A digest (several runs sent as one) affects the results of the runs that it has collected,
    # which are found only through their links to it. Runs that release 0.4 or earlier has stored
    # lack those links, so wait until all have been added.
    if not has_unjudged(meta) or pending.has_unlinked_items:
        return False
    if followed < counter and _follow(archive, followed, counter, _kept_since(keep_sent)):
        return True
    return bool(unfilled) and _fill(archive, unfilled, _kept_since(keep_sent))


def skip_plain_changes(connection: Connection, after: int, last: int) -> None:
    """Moves the cursor from ``after`` to ``last`` if none of those changes concerns a run.

    It does nothing unless the cursor is at ``after``. A writer of records calls this, which can
    save the job a transaction of its own.
    """
    cursor = {"cursor": _FOLLOWED, "old": after, "value": last}
    connection.execute(_MOVE_IF_PLAIN, cursor | {"first": after + 1, "last": last})


def preview_results(
    connection: Connection, keep_sent: float
) -> tuple[list[tuple[FamilyRecord, Judgment]], bool]:
    """Judges the newest changes that the archiver has not judged yet, and stores nothing.

    Also returns whether records that 0.5 or earlier has stored still lack their results.
    """
    meta, judged = _read_cursors(connection), []
    if (followed := meta.get(_FOLLOWED, 0)) < (last := meta[LAST_RECORD]):
        after = max(followed, _before_page(connection, last, _PREVIEWED))
        judged = judge_changes(connection, after, last, _kept_since(keep_sent))
    return judged, bool(meta.get(_UNFILLED))


def record_conflicts(connection: Connection, letters: Iterable[DeadLetter]) -> None:
    """Marks the runs whose messages failed because their ids were in use, to be judged again.

    Such a message gets only a dead letter and no record, so no other change would show its failure.
    """
    conflicts = (each for each in letters if each.reason == Reason.CONFLICT)
    mark_runs_changed(connection, (each.labels for each in conflicts))


def mark_runs_changed(connection: Connection, messages: Iterable[Mapping[str, str]]) -> None:
    """Gives the runs of some messages new change numbers, so that they are judged again.

    ``messages`` has the labels of each message, which name its run.
    """
    if runs := {clean(id) for labels in messages if (id := InternalLabels(labels).run)}:
        query = select(_RECORDS.seq, _RECORDS.latest).where(among(connection, _RECORDS.id, runs))
        seqs = [seq for seq, latest in connection.execute(query) if latest]
        numbered = zip(seqs, _take_numbers(connection, len(seqs)), strict=True)
        update_rows(connection, NOTIFICATIONS, [{"seq": seq, "change": n} for seq, n in numbered])


def judge_again(connection: Connection, seqs: Sequence[int], keep_sent: float) -> None:
    """Gives these records new change numbers, and stores their new results.

    No callback tells the application of those results.
    """
    numbers = _take_numbers(connection, len(seqs))
    rows = [{"seq": seq, "change": n} for seq, n in zip(seqs, numbers, strict=True)]
    update_rows(connection, NOTIFICATIONS, rows)
    judged = judge_changes(connection, numbers[0] - 1, numbers[-1], _kept_since(keep_sent))
    _store(connection, judged, is_backfill=False)


def _follow(archive: Database, after: int, counter: int, kept_since: datetime) -> bool:
    """Judges a page of the changes after the cursor, and returns whether more remain."""
    with archive.reading() as connection:
        last = _end_of_page(connection, after, counter)
        judged = judge_changes(connection, after, last, kept_since)
    with archive.writing() as connection:
        # The very first page also creates the cursor's row, which needs the lock too.
        if judged or not after:
            lock_records(connection)
        if not after and _FOLLOWED not in _read_cursors(connection):
            connection.execute(insert(META).values(name=_FOLLOWED, value=0))
        if _move(connection, _FOLLOWED, after, last):
            # Store the results, and queue the webhooks that tell applications of the new ones.
            changed = _store(connection, judged, is_backfill=False)
            insert_result_callbacks(connection, changed, archive.subscriptions)
    return last < counter


def _fill(archive: Database, last: int, kept_since: datetime) -> bool:
    """Judges a page of old records, going back from ``last``, and returns whether more remain."""
    with archive.reading() as connection:
        after = _before_page(connection, last, _PAGE)
        judged = judge_changes(connection, after, last, kept_since)
    with archive.writing() as connection:
        lock_records(connection)
        if _move(connection, _UNFILLED, last, after):
            _store(connection, judged, is_backfill=True)
    return after > 0


def _read_cursors(connection: Connection) -> dict[str, int]:
    query = select(META).where(META.c.name.in_((_FOLLOWED, _UNFILLED, LAST_RECORD)))
    return {row.name: row.value for row in connection.execute(query)}


def _end_of_page(connection: Connection, after: int, counter: int) -> int:
    if counter - after <= _PAGE:
        return counter
    page = select(_RECORDS.change).where(_RECORDS.change.between(after + 1, counter))
    return connection.scalar(page.order_by(_RECORDS.change).offset(_PAGE).limit(1)) or counter


def _before_page(connection: Connection, last: int, size: int) -> int:
    """Returns the number of the change that precedes the ``size`` changes up to ``last``, or 0."""
    page = select(_RECORDS.change).where(_RECORDS.change <= last).order_by(_RECORDS.change.desc())
    return connection.scalar(page.offset(size).limit(1)) or 0


def _move(connection: Connection, cursor: str, old: int, new: int) -> bool:
    """Moves a cursor. Returns False if another archiver has moved it first."""
    return bool(connection.execute(_MOVE, {"cursor": cursor, "old": old, "value": new}).rowcount)


def _store(
    connection: Connection, judged: Sequence[tuple[FamilyRecord, Judgment]], *, is_backfill: bool
) -> list[int]:
    """Writes the judgments that differ, unless their records have changed since they were read.

    Returns the ``seq`` of each record with a new result.
    """
    differing = {run.seq: (run, new) for run, new in judged if new != run.stored}
    if not differing:
        return []
    query = select(_RECORDS.seq, _RECORDS.change, _RECORDS.latest, _RECORDS.result)
    # ``news`` are the records with a new result, which get a new change number. The ``silent`` ones
    # are updated without one, as when only the result's cause differs, or in the backfill of old
    # runs.
    silent: list[dict[str, Any]] = []
    news: list[dict[str, Any]] = []
    rows = connection.execute(query.where(among(connection, _RECORDS.seq, differing))).all()
    for seq, change, latest, result in rows:
        run, new = differing[seq]
        # The backfill never overwrites a result. A first result of ``PENDING`` is no news.
        if latest and change == run.change and not (is_backfill and result):
            is_news = not is_backfill and new.result not in (None, result or Result.PENDING)
            (news if is_news else silent).append(_columns(run, new))
    for row, number in zip(news, _take_numbers(connection, len(news)), strict=True):
        row.update(change=number, result_change=number)
    update_rows(connection, NOTIFICATIONS, silent)
    update_rows(connection, NOTIFICATIONS, news)
    return [row["seq"] for row in news]


def _columns(run: FamilyRecord, judgment: Judgment) -> dict[str, Any]:
    result, cause, concerns = judgment
    return {
        "seq": run.seq,
        "result": result and str(result),
        "result_cause": cause,
        "result_concerns": json.dumps([*map(clean, concerns)]) if concerns else None,
        # A run's ``parent`` is the broadcast that started it, whose id is stored as a hash.
        "result_broadcast": label_key(BROADCAST_LABEL, run.parent) if run.parent else None,
    }


def _take_numbers(connection: Connection, count: int) -> range:
    """Locks the records, and reserves the next ``count`` change numbers."""
    last = lock_records(connection)
    connection.execute(update(META).where(CHANGES).values(value=last + count))
    return range(last + 1, last + count + 1)


def _kept_since(keep_sent: float) -> datetime:
    return datetime.now(UTC) - timedelta(seconds=keep_sent)
