"""Dismisses dead letters (failed notifications) that an operator has decided not to send again.

A dead letter is *open* until it is dealt with, for example by a *replay*, a job that sends letters
again. A dismissed letter keeps its content, and can still be replayed by naming it. But it needs
nobody's attention, replays by filter skip it, and the longer retention of open letters
(``keep_open``) does not apply to it.

A letter that waits in a replay that has already started is dismissed too, and the replay skips it.
If the replay has *taken* the letter, which means that it is about to publish it, the letter stays
open.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, Select, exists, func, select, update

from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.stores.archive.database import Database
from notify.stores.archive.letters.rows import DISMISSED, OPEN
from notify.stores.archive.letters.search import DeadLetterFilter, Search
from notify.stores.archive.records.writing import lock_records
from notify.stores.archive.schema import DEAD_LETTERS, REPLAY_LETTERS

DISMISSED_REMARK: Final = "it was dismissed before its turn"
_PAGE_SIZE: Final = 500
_LOCK: Final = 0x6E6F7471  # the key of an advisory lock; any otherwise unused number will do
# This table has a row for each letter of a replay, and ``dead_seq`` is the letter's number. The
# replay sets ``generation`` (the number of the new send) when it takes the letter, and ``result``
# when it is done with it.
_REPLAYS: Final = REPLAY_LETTERS.c
# The condition that a letter waits in its replay. That includes one that the replay has failed to
# publish, because a resumed replay tries it again.
_WAITS: Final = _REPLAYS.generation.is_(None) & (
    func.coalesce(_REPLAYS.result, "failed") == "failed"
)
# The condition that a replay has taken the letter, and has no result for it yet.
_IS_TAKEN: Final = exists().where(
    _REPLAYS.dead_seq == DEAD_LETTERS.c.seq,
    _REPLAYS.generation.is_not(None),
    _REPLAYS.result.is_(None),
)


class InReplays(NamedTuple):
    """How many open letters still wait in replays, and how many the replays have taken."""

    waiting: int
    taken: int


def lock_replays(connection: Connection) -> None:
    """Keeps others from taking or dismissing letters until the transaction ends.

    SQLite needs no lock, because it allows only one writer at a time.
    """
    if connection.dialect.name == "postgresql":
        connection.execute(select(func.pg_advisory_xact_lock(_LOCK)))


def count_dismissible(
    archive: Database, wanted: DeadLetterFilter | Sequence[int]
) -> dict[str, int]:
    """Counts the letters that ``dismiss`` would dismiss, by reason, largest count first.

    ``wanted`` is a filter, or the numbers of letters. Raises ``StoreUnavailable``.
    """
    reason, number = DEAD_LETTERS.c.reason, func.count().label("number")
    with archive.reading() as connection:
        query = _select_open(connection, wanted, reason, number).where(~_IS_TAKEN)
        query = query.group_by(reason)
        rows = connection.execute(query.order_by(number.desc(), reason))
        return {row.reason: row.number for row in rows}


def count_in_replays(archive: Database, wanted: DeadLetterFilter | Sequence[int]) -> InReplays:
    """Counts the selected open letters that are part of a replay. Raises ``StoreUnavailable``."""
    waits = exists().where(_REPLAYS.dead_seq == DEAD_LETTERS.c.seq, _WAITS)
    with archive.reading() as connection:
        query = _select_open(connection, wanted, func.count(DEAD_LETTERS.c.seq))
        counts = (connection.scalar(query.where(each)) for each in (waits & ~_IS_TAKEN, _IS_TAKEN))
        return InReplays(*(each or 0 for each in counts))


def dismiss(archive: Database, wanted: DeadLetterFilter | Sequence[int]) -> int:
    """Dismisses the open letters among the selected ones, and returns their number.

    The transactions are short, so that they do not hold up the archiver. Raises
    ``StoreUnavailable``; repeating the call dismisses the rest.
    """
    columns, dismissed = DEAD_LETTERS.c, 0
    with archive.reading() as connection:
        seqs = connection.scalars(_select_open(connection, wanted, columns.seq)).all()
    for start in range(0, len(seqs), _PAGE_SIZE):
        # A replay or a provider's delivery receipt may have closed some of them meanwhile.
        still_open = columns.seq.in_(seqs[start : start + _PAGE_SIZE]), columns.state + "" == OPEN
        with archive.writing() as connection:
            # A writer of receipts locks the notifications' records and then the letters. Lock in
            # the same order, to avoid a deadlock.
            lock_records(connection)
            lock_replays(connection)
            change = update(DEAD_LETTERS).where(*still_open, ~_IS_TAKEN).values(state=DISMISSED)
            closed = connection.scalars(change.returning(columns.seq)).all()
            # Give the dismissed letters a result in the replays in which they wait, so that those
            # replays skip them.
            left_out = update(REPLAY_LETTERS).where(_REPLAYS.dead_seq.in_(closed), _WAITS)
            at = micros(site_now())
            connection.execute(left_out.values(result=DISMISSED, note=DISMISSED_REMARK, at=at))
            dismissed += len(closed)
    return dismissed


def _select_open(
    connection: Connection, wanted: DeadLetterFilter | Sequence[int], *columns: Any
) -> Select[Any]:
    if isinstance(wanted, DeadLetterFilter):
        query = Search(connection, replace(wanted, state=wanted.state or OPEN)).letters(*columns)
    else:
        query = select(*columns).where(DEAD_LETTERS.c.seq.in_(wanted))
    # The + "" keeps the planner from using the index on the state instead of the chosen one.
    return query.where(DEAD_LETTERS.c.state + "" == OPEN)
