"""Dismisses dead letters that an operator has decided not to send again.

A dismissed letter keeps its content, and a replay can still name it. But it is no longer open: it
needs nobody's attention, replays by filter skip it, and ``keep_open`` does not protect it.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from sqlalchemy import Connection, Select, func, select, update

from notify.archive.database import Database
from notify.archive.letters import DISMISSED, OPEN
from notify.archive.records.writing import lock_records
from notify.archive.schema import DEAD_LETTERS
from notify.archive.search import DeadLetterFilter, Search

_PAGE_SIZE: Final = 500


def count_dismissible(
    archive: Database, wanted: DeadLetterFilter | Sequence[int]
) -> dict[str, int]:
    """Counts the open letters among the selected ones by reason, largest count first.

    ``wanted`` is a filter, or the numbers of letters. Raises ``StoreUnavailable``.
    """
    reason, number = DEAD_LETTERS.c.reason, func.count().label("number")
    with archive.reading() as connection:
        query = _select_open(connection, wanted, reason, number).group_by(reason)
        rows = connection.execute(query.order_by(number.desc(), reason))
        return {row.reason: row.number for row in rows}


def dismiss(archive: Database, wanted: DeadLetterFilter | Sequence[int]) -> int:
    """Dismisses the open letters among the selected ones, and returns their number.

    The transactions are short, so that they do not hold up the archiver. Raises
    ``StoreUnavailable``; repeating the call dismisses the rest.
    """
    columns, dismissed = DEAD_LETTERS.c, 0
    with archive.reading() as connection:
        seqs = connection.scalars(_select_open(connection, wanted, columns.seq)).all()
    for start in range(0, len(seqs), _PAGE_SIZE):
        # A receipt or a replay may have closed some of them meanwhile.
        still_open = columns.seq.in_(seqs[start : start + _PAGE_SIZE]), columns.state + "" == OPEN
        with archive.writing() as connection:
            lock_records(connection)
            change = update(DEAD_LETTERS).where(*still_open).values(state=DISMISSED)
            dismissed += connection.execute(change).rowcount
    return dismissed


def _select_open(
    connection: Connection, wanted: DeadLetterFilter | Sequence[int], *columns: Any
) -> Select[Any]:
    if isinstance(wanted, DeadLetterFilter):
        query = Search(connection, replace(wanted, state=wanted.state or OPEN)).letters(*columns)
    else:
        query = select(*columns).where(DEAD_LETTERS.c.seq.in_(wanted))
    # Written like this, the condition does not replace the index that was chosen.
    return query.where(DEAD_LETTERS.c.state + "" == OPEN)
