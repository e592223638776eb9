"""Purges the history of what operators did: the audit log, and batches and replays that ended.

Both purges work in short transactions, ask ``stop`` between them, and return how much they deleted.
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
    """Deletes older actions and reveals. Erasures stay, because they are the proof."""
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
    """Deletes the batches and replays that ended earlier, and have no dead letter left.

    A replay's rows keep other replays from sending the same id again, and a batch is needed to
    retry or cancel its letters.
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
    """Deletes some of a batch's rows, and with the last ones the batch. Returns if it is gone."""
    for table in (BATCH_ROWS, REPLAY_LETTERS):
        own, number = table.c.batch == name, table.c.number
        page = connection.scalars(select(number).where(own).order_by(number).limit(_PAGE)).all()
        if page:
            connection.execute(delete(table).where(own, number <= page[-1]))
        if len(page) == _PAGE:
            return False
    connection.execute(delete(BATCHES).where(BATCHES.c.name == name))
    return True
