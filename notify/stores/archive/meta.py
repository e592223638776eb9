"""Reads and writes the archive's table ``meta``, which maps names to integers.

The table holds counters, the positions of background jobs, leases, and the archive's *identity*: a
random number by which Redis recognizes the archive that it belongs to.
The module ``core.storage.archive_meta`` names the rows that are compared with Redis.
"""

import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Final

from sqlalchemy import Connection, delete, insert, select, text

from notify.core.storage.archive_meta import CHECKPOINT, EARLIER_ARCHIVE, IDENTITY, LAST_CHANGE
from notify.core.time.times import micros
from notify.stores.archive.changes import last_change
from notify.stores.archive.database import Database
from notify.stores.archive.schema import META

_ROWS: Final = select(META)
# Sets a row unless it has a higher value. It is plain text, because SQLAlchemy would compile its
# own form of an upsert anew for each call.
_RAISE: Final = text(
    "INSERT INTO meta (name, value) VALUES (:name, :value)"
    " ON CONFLICT (name) DO UPDATE SET value = excluded.value WHERE meta.value < excluded.value"
)
# Takes a lease unless it is held. The row's value is the time at which the lease ends. One that
# ends too far ahead was written by a wrong clock, and counts as expired.
_LEASE: Final = text(
    "INSERT INTO meta (name, value) VALUES (:name, :until) ON CONFLICT (name)"
    " DO UPDATE SET value = excluded.value WHERE meta.value NOT BETWEEN :now AND :latest"
)


def meta_rows(connection: Connection) -> dict[str, int]:
    return {row.name: row.value for row in connection.execute(_ROWS)}


def read_meta(archive: Database) -> dict[str, int]:
    return {row.name: row.value for row in archive.query(_ROWS)}


def raise_meta(archive: Database, values: Mapping[str, int]) -> None:
    """Raises rows to these values, in one transaction. A row with a higher value keeps it."""
    with archive.writing() as connection:
        for name, value in sorted(values.items()):
            connection.execute(_RAISE, {"name": name, "value": value})


def delete_meta(archive: Database, name: str) -> None:
    with archive.writing() as connection:
        connection.execute(delete(META).where(META.c.name == name))


@contextmanager
def leasing(archive: Database, names: Sequence[str], duration: timedelta) -> Iterator[str | None]:
    """Holds the first of these leases that is free, and yields its name, or None if none is.

    A lease occupies no connection, and expires if its holder dies or is slow. So use it only to
    avoid duplicate work, and never as a lock that correctness depends on.
    """
    name = _take_lease(archive, names, duration)
    try:
        yield name
    finally:
        if name is not None:
            delete_meta(archive, name)


def _take_lease(archive: Database, names: Sequence[str], duration: timedelta) -> str | None:
    """Takes the first free lease and returns its name, or None if all are held.

    Each transaction tries only one lease. A failed attempt locks the row too, so processes that
    tried several could deadlock.
    """
    while True:
        # The new lease ends one duration from now, and no valid lease ends later than two.
        now, until, latest = (micros(datetime.now(UTC) + count * duration) for count in range(3))
        with archive.writing() as connection:
            held = {name for name, end in meta_rows(connection).items() if now <= end <= latest}
            name = next((each for each in names if each not in held), None)
            lease = {"name": name, "now": now, "until": until, "latest": latest}
            if name is None or connection.execute(_LEASE, lease).rowcount:
                return name


def ensure_identity(archive: Database) -> dict[str, int]:
    """Returns the rows of ``meta``, after committing an identity if there was none.

    Redis must only learn an identity that is committed. If it were rolled back, this archive would
    afterwards look to Redis like a different one.
    """
    if IDENTITY in (rows := read_meta(archive)):
        return rows
    with archive.writing() as connection:
        last_change(connection, lock=True)
        return identify(connection)


def identify(connection: Connection) -> dict[str, int]:
    """Returns the rows of ``meta``, and adds an identity if there is none.

    The caller must hold the lock from ``last_change(connection, lock=True)``, so that two processes
    cannot both add one. That lock otherwise serves the writers of the change log, the history of
    people's data.
    """
    rows = meta_rows(connection)
    if IDENTITY not in rows:
        # An archive that has been used but has no identity was written by release 0.5 or earlier.
        # It has been used if either of two counters is above 0: ``LAST_CHANGE`` for the change log,
        # or ``CHECKPOINT`` for the records of notifications. All such archives get the identity
        # ``EARLIER_ARCHIVE``, which is 1, so random identities begin at 2.
        is_earlier = rows[LAST_CHANGE] or rows.get(CHECKPOINT)
        rows[IDENTITY] = EARLIER_ARCHIVE if is_earlier else 2 + secrets.randbits(52)
        connection.execute(insert(META).values(name=IDENTITY, value=rows[IDENTITY]))
    return rows
