"""Purges old history of what operators did: the audit log, and batches that have ended.

A batch is a bulk send, such as a file of recipients. A replay, which sends dead letters again, is
stored as a batch too. The archiver process calls these functions to enforce the retention limits.

Both work in short transactions, end early if ``stop`` returns true between two of them, and return
how many entries or batches they have deleted.
"""

from collections.abc import Callable
from datetime import datetime
from typing import Final

from sqlalchemy import Connection, and_, delete, exists, select

from notify.core.time.times import micros
from notify.stores.archive.database import Database, among
from notify.stores.archive.schema import (
    ACTIONS,
    BATCH_ROWS,
    BATCHES,
    DEAD_LETTERS,
    REPLAY_LETTERS,
    REVEALS,
)

_PAGE: Final = 2000


def purge_audit_log(archive: Database, before: datetime, stop: Callable[[], bool]) -> int:
    """Deletes the actions and the views of personal data that were logged before this time.

    The log of erasures is a separate table, which is kept as proof that a person was erased.
    """
    total = 0
    for table in (ACTIONS, REVEALS):
        old = select(table.c.seq).where(table.c.at < micros(before)).limit(_PAGE)
        while True:
            with archive.reading() as connection:
                seqs = connection.scalars(old).all()
            if not seqs:
                break
            with archive.writing() as connection:
                chosen = among(connection, table.c.seq, seqs)
                total += connection.execute(delete(table).where(chosen)).rowcount
            if stop():
                return total
    return total


def purge_batches(archive: Database, before: datetime, stop: Callable[[], bool]) -> int:
    """Deletes the batches and replays that ended before this time and have no dead letter left.

    While a dead letter exists, its batch is needed to retry or cancel it, and a replay's rows keep
    other replays from sending the same id again.
    """
    batches, letters, replayed = BATCHES.c, DEAD_LETTERS.c, REPLAY_LETTERS.c
    ended = and_(batches.changed_at < micros(before), batches.state.not_in(("running", "paused")))
    unused = select(batches.name).where(
        ended,
        ~exists().where(letters.batch == batches.name),
        ~exists().where(replayed.batch == batches.name, letters.id == replayed.id),
    )
    with archive.reading() as connection:
        names = connection.scalars(unused).all()
    total = 0
    for name in names:
        is_gone = False
        while not is_gone:
            with archive.writing() as connection:
                own = select(batches.name).where(batches.name == name, ended)
                if not connection.scalar(own.with_for_update()):  # resumed, or purged by another
                    break
                is_gone = _delete_page(connection, name)
            total += is_gone
            if stop():
                return total
    return total


def _delete_page(connection: Connection, name: str) -> bool:
    """Deletes a page of a batch's rows, and the batch itself once no rows are left.

    Returns whether the batch is gone.
    """
    for table in (BATCH_ROWS, REPLAY_LETTERS):
        own, number = table.c.batch == name, table.c.number
        page = connection.scalars(select(number).where(own).order_by(number).limit(_PAGE)).all()
        if page:
            connection.execute(delete(table).where(own, number <= page[-1]))
        if len(page) == _PAGE:
            return False
    connection.execute(delete(BATCHES).where(BATCHES.c.name == name))
    return True
