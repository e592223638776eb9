"""Finds the firings of a schedule in the archive. Functions raise ``StoreUnavailable``."""

from datetime import datetime

from sqlalchemy import func, select

from notify.core.time.times import micros
from notify.stores.archive.database import Database
from notify.stores.archive.schema import BATCHES, NOTIFICATIONS


def last_occurrence(archive: Database, first: str, since: datetime) -> str | None:
    """Returns the last id of the form of ``first``, from that one on, which has a record or whose
    descendant has one. Only records that were created ``since`` then count."""
    id, end = NOTIFICATIONS.c.id, f"{first.rpartition(':')[0]};"
    query = select(func.substr(id, 1, len(first))).where(
        id >= first,
        id < end,
        func.substr(id, len(first), 1) == first[-1],
        NOTIFICATIONS.c.created_at >= micros(since),
    )
    with archive.reading() as connection:
        return connection.scalar(query.order_by(id.desc()).limit(1))


def batches_like(archive: Database, name: str, since: datetime) -> list[tuple[str, str]]:
    """Returns the source and the state of the batches that were created ``since`` then, and whose
    names differ from this one only in the time at their end."""
    columns = BATCHES.c
    query = select(columns.source, columns.state).where(
        columns.created_at >= micros(since),
        columns.name.startswith(f"{name.rpartition('-')[0]}-", autoescape=True),
        func.length(columns.name) == len(name),
    )
    with archive.reading() as connection:
        return [(source, state) for source, state in connection.execute(query)]
