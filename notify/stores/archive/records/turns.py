"""Lets several transactions write notification records at the same time on PostgreSQL.

Every change to a record gets a number from one counter, and readers rely on the numbers following
the order of the commits. Normally a writer ensures that by locking the counter (``lock_records``),
so only one writes at a time. For more throughput, ids are divided by hash into *partitions*, and a
transaction can take a *turn* (``WriteTurn``) for only some of them.

A turn holds three kinds of advisory lock. All end with the transaction, so a writer that dies
leaves nothing to clean up:

- The *gate*, in shared mode. ``lock_records`` takes it exclusively, so work that can touch any id,
  such as an erasure or archiving a dead letter, excludes all turns.
- Its partitions. A record and its delivery receipts are written under the same partition's lock,
  so whichever comes second finds the other.
- A *block* of unused numbers above the counter, for its changes.

A turn commits only if the counter has not passed its block. The numbers therefore still follow the
order of the commits, and readers need not know about turns. So that this check rarely fails, a turn
first waits for the turns with lower blocks. Only updating the *sums* (the totals that charts show),
and the commit itself, happen one turn at a time.
"""

import random
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from sqlalchemy import Connection, select, text, update

from notify.core.lifecycle.record import NotificationRecord
from notify.core.storage.partitions import PARTITIONS
from notify.stores.archive.database import Database
from notify.stores.archive.records.rows import CHANGES
from notify.stores.archive.records.sums import DeliveryChanges, count_changes, count_failures
from notify.stores.archive.schema import META

_T = TypeVar("_T")

# The size of a block. It exceeds the number of changes in the archiver's largest batch, even if
# each record is changed again at once by a delivery receipt that arrived before it.
_BLOCK: Final = 10_000
# The (block, counter) of a turn that needs no numbers. The real counter is always past block -1, so
# such a turn cannot commit a numbered change.
_NO_BLOCK: Final = (-1, 0)
_INFO: Final = "notify_turn"
# An advisory lock's key is two numbers. The first distinguishes archives in one database. The
# second is -1 for the gate, -2 - N for partition N, and zero or more for a block.
_ARCHIVE: Final = "CAST(CAST(CAST('meta' AS regclass) AS oid) AS integer)"
_CLOSE_GATE: Final = text(f"SELECT pg_advisory_xact_lock({_ARCHIVE}, -1)")
_SHARE_GATE: Final = text(f"SELECT pg_advisory_xact_lock_shared({_ARCHIVE}, -1)")
_TRY_PARTITIONS: Final = text(f"""
SELECT number FROM unnest(CAST(:numbers AS integer[])) AS number
WHERE pg_try_advisory_xact_lock({_ARCHIVE}, -2 - number) LIMIT :most
""")
_AWAIT_PARTITION: Final = text(f"SELECT pg_advisory_xact_lock({_ARCHIVE}, -2 - :number)")
_TRY_BLOCK: Final = text(f"SELECT pg_try_advisory_xact_lock({_ARCHIVE}, CAST(:key AS integer))")
_AWAIT_BLOCKS: Final = text(f"""
SELECT pg_advisory_xact_lock_shared({_ARCHIVE}, key) FROM unnest(CAST(:keys AS integer[])) AS key
""")
# ``CHANGES`` selects the counter's row in the table ``meta``.
_COUNTER: Final = select(META.c.value).where(CHANGES)


class NeedsAllPartitions(Exception):
    """The work cannot be done in a turn. It is rolled back, and repeated under ``lock_records``."""


class WriteTurn:
    """A transaction's right to write the records of some partitions, with a block of numbers.

    ``block`` is the index of the turn's block, and ``counter`` the counter's value when the turn
    took it. ``change`` is the last change number that the turn has used.

    Writers add to four attributes, from which the sums are updated at the turn's end. ``counted``
    are the records that have reached a new state. ``corrected`` are undelivered records to subtract
    again, because they were delivered after all. ``failures`` has the quarter hour, channel and
    provider of each failed attempt, and ``deliveries`` the changes to the sums of sent messages and
    their receipts.
    """

    def __init__(self, partitions: Collection[int], block: int, counter: int) -> None:
        self.partitions = partitions
        self.change = self._start = block * _BLOCK
        self.counted: list[NotificationRecord] = []
        self.corrected: list[NotificationRecord] = []
        self.failures: list[tuple[int, str, str]] = []
        self.deliveries = DeliveryChanges()
        # The lock keys of the lower blocks, whose turns should commit before this one.
        self._earlier = [*map(_key, range(_first_block(counter), block))]

    def advance(self, change: int) -> None:
        """Records the last change number that the turn will use. Call it before writing the rows.

        Raises ``NeedsAllPartitions`` if the number lies beyond the turn's block.
        """
        if change > self._start + _BLOCK:
            raise NeedsAllPartitions
        self.change = change

    def finish(self, connection: Connection) -> None:
        """Moves the counter to the turn's last number, and writes the sums, before the commit."""
        if self.change != self._start:
            self._finish_changes(connection)
        self.deliveries.write(connection)  # A spam complaint counts, but changes no record.

    def _finish_changes(self, connection: Connection) -> None:
        """Waits for lower blocks, then moves the counter and writes the sums of the changes.

        Raises ``NeedsAllPartitions`` if the counter has already passed this turn's block.
        """
        if self._earlier:
            connection.execute(_AWAIT_BLOCKS, {"keys": self._earlier})
        not_passed = update(META).where(CHANGES, META.c.value <= self._start)
        if not connection.execute(not_passed.values(value=self.change)).rowcount:
            raise NeedsAllPartitions
        count_changes(connection, self.counted)
        count_changes(connection, self.corrected, -1)
        count_failures(connection, self.failures)


def current_turn(connection: Connection) -> WriteTurn | None:
    """Returns the turn of this connection's transaction, or None if it is an ordinary one."""
    return connection.info.get(_INFO)


@contextmanager
def delivery_changes(connection: Connection) -> Iterator[DeliveryChanges]:
    """Collects changes to the sums of deliveries, and writes them later.

    In a turn, they are written at the turn's end, and otherwise at the end of the ``with`` block.
    """
    if turn := current_turn(connection):
        yield turn.deliveries
    else:
        yield (changes := DeliveryChanges())
        changes.write(connection)


def exclude_turns(connection: Connection) -> None:
    """Waits for running turns, and keeps new ones out until the transaction ends.

    Unlike a row lock, the gate is granted in order, so new turns cannot starve this transaction.
    """
    if connection.dialect.name == "postgresql":
        connection.execute(_CLOSE_GATE)


def write_in_turns(
    archive: Database,
    partitions: Collection[int],
    writers: int,
    work: Callable[[Connection, Collection[int]], _T],
    *,
    numbered: bool = True,
) -> Iterator[_T]:
    """Calls ``work`` for some of the partitions at a time, and yields each result after its commit.

    It takes free partitions first, and only its share of them at once, to leave room for the other
    ``writers``. ``work`` must begin with ``lock_records``, and write only ids of its partitions.
    For work that only deletes, pass ``numbered=False``: it then takes no block, and no other turn
    waits for its commit. Raises ``StoreUnavailable``.
    """
    left = random.sample([*partitions], len(partitions))
    while left:
        try:
            with archive.writing() as connection:
                own = _lock_partitions(connection, left, max(1, PARTITIONS // writers))
                with _turn(connection, own, numbered):
                    result = work(connection, own)
        except NeedsAllPartitions:
            with archive.writing() as connection:
                result = work(connection, own)
        left = [each for each in left if each not in own]
        yield result


def _lock_partitions(connection: Connection, wanted: list[int], most: int) -> list[int]:
    """Locks and returns up to ``most`` free partitions, or else waits for the first wanted one.

    It waits only while it holds no partition and no block, so turns cannot deadlock.
    """
    connection.execute(_SHARE_GATE)
    if free := [*connection.scalars(_TRY_PARTITIONS, {"numbers": wanted, "most": most})]:
        return free
    connection.execute(_AWAIT_PARTITION, {"number": wanted[0]})
    return wanted[:1]


@contextmanager
def _turn(connection: Connection, partitions: Collection[int], numbered: bool) -> Iterator[None]:
    info = connection.info  # This dict outlives the transaction, so the entry must be removed.
    info[_INFO] = turn = WriteTurn(
        partitions, *(_lock_block(connection) if numbered else _NO_BLOCK)
    )
    try:
        yield
    finally:
        del info[_INFO]
    turn.finish(connection)


def _lock_block(connection: Connection) -> tuple[int, int]:
    """Returns the first free block above the counter, and the counter."""
    block = _first_block(connection.execute(_COUNTER).scalar_one())
    while True:
        with connection.begin_nested() as attempt:
            while not connection.scalar(_TRY_BLOCK, {"key": _key(block)}):
                block += 1
            counter = connection.execute(_COUNTER).scalar_one()
            if counter <= block * _BLOCK:
                return block, counter
            attempt.rollback()  # The block's previous holder has just used it, so release it.
        block = _first_block(counter)


def _first_block(counter: int) -> int:
    """Returns the first block whose numbers are all above the counter."""
    return -(-counter // _BLOCK)


def _key(block: int) -> int:
    return block % 2**31
