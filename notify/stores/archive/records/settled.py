"""Reads the latest delivery outcomes from the archive, so that providers can be judged by them.

A provider first accepts a message, and later sends a receipt, which *settles* the message's record
as delivered or undelivered. The archiver process follows the records' numbered changes through this
module, and tells the workers which providers' messages really arrive. Only records with a ``route``
(the sender and the destination) are read. A record has one only if its provider sends receipts.

Functions raise ``StoreUnavailable``.
"""

from collections.abc import Collection, Sequence
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, bindparam, select

from notify.core.lifecycle.receipts import ReceiptState
from notify.core.lifecycle.record import State
from notify.stores.archive.database import Database, among
from notify.stores.archive.records.rows import CHANGES
from notify.stores.archive.schema import META, NOTIFICATIONS, RECEIPTS

_COLUMNS: Final = NOTIFICATIONS.c
# Reads the number of the latest change to any record.
_COUNTER: Final = select(META.c.value).where(CHANGES)
# The states are filtered in Python, because a condition on the state could make the query planner
# prefer that column's index to the one on the change numbers.
_PAGE: Final = select(
    *_COLUMNS["id", "generation", "channel", "provider", "route", "state", "reason", "code"],
    *_COLUMNS["sent_at", "changed_at", "recipient_key", "priority"],
).where(_COLUMNS.change.between(bindparam("first"), bindparam("last")), _COLUMNS.route.is_not(None))
_ACCEPTED: Final = (State.SENT, State.DELIVERED, State.UNDELIVERED)


class SettledPage(NamedTuple):
    """The records of messages that a provider has accepted, and the last change number read."""

    records: Sequence[Row[Any]]
    cursor: int
    has_more: bool


def read_settled(archive: Database, after: int | None, changes: int) -> SettledPage:
    """Returns the accepted messages among the ``changes`` change numbers that follow ``after``.

    If ``after`` is None, the page is empty, and its cursor is the current end.
    """
    with archive.reading() as connection:
        counter = connection.scalar(_COUNTER) or 0
        if after is None or after >= counter:
            return SettledPage((), counter, False)
        last = min(counter, after + changes)
        rows = connection.execute(_PAGE, {"first": after + 1, "last": last}).all()
    accepted = [each for each in rows if each.state in _ACCEPTED and each.sent_at and each.provider]
    return SettledPage(accepted, last, last < counter)


def with_interim_receipts(archive: Database, ids: Collection[str]) -> set[tuple[str, int]]:
    """Returns (id, generation) for each of these ids with a receipt that says "still pending"."""
    found = _receipts_of(archive, ids)
    return {(each.id, each.generation) for each in found if each.state == ReceiptState.PENDING}


def with_unwanted_receipts(archive: Database, ids: Collection[str]) -> set[tuple[str, int]]:
    """Returns (id, generation) for each of these ids with a receipt of an opt-out or a block."""
    return {(each.id, each.generation) for each in _receipts_of(archive, ids) if each.unwanted}


def _receipts_of(archive: Database, ids: Collection[str]) -> Sequence[Row[Any]]:
    if not ids:
        return ()
    with archive.reading() as connection:
        query = select(*RECEIPTS.c["id", "generation", "state", "unwanted"])
        return connection.execute(query.where(among(connection, RECEIPTS.c.id, ids))).all()
