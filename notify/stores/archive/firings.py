"""Finds out from the archive when a recurring schedule has last fired.

After Redis was restored from a backup, a schedule may not know of its latest firings, and would
repeat them. ``notify recover`` looks them up here. A firing leaves a notification's record, or a
batch if it has many recipients, and the id or name of either ends with the planned time. Functions
raise ``StoreUnavailable``.
"""

from datetime import datetime

from sqlalchemy import func, select

from notify.core.time.times import micros
from notify.stores.archive.database import Database
from notify.stores.archive.schema import BATCHES, NOTIFICATIONS


def last_occurrence(archive: Database, first: str, since: datetime) -> str | None:
    """Returns the id of a schedule's latest archived firing, or None.

    ``first`` is the id of the earliest firing to consider. Later ids differ from it only in the
    time after the last colon. A firing counts if it has a record, or if a notification that it
    caused has one; such an id begins with the firing's. Records created before ``since`` are
    ignored.
    """
    # A firing's id has a form such as "schedule:NAME:TIME", so ids sort by time. ";" is the
    # character after ":", which makes ``end`` the upper bound of this schedule's ids.
    id, end = NOTIFICATIONS.c.id, f"{first.rpartition(':')[0]};"
    # Cutting an id to the length of ``first`` leaves the firing's id. Comparing the last character
    # of that part leaves out ids in which the time does not end at the same place.
    query = select(func.substr(id, 1, len(first))).where(
        id >= first,
        id < end,
        func.substr(id, len(first), 1) == first[-1],
        NOTIFICATIONS.c.created_at >= micros(since),
    )
    with archive.reading() as connection:
        return connection.scalar(query.order_by(id.desc()).limit(1))


def batches_like(archive: Database, name: str, since: datetime) -> list[tuple[str, str]]:
    """Returns the source (as JSON) and the state of each batch of the same schedule as ``name``.

    These are the batches created since ``since`` whose names differ from ``name`` only in the time
    at their end.
    """
    columns = BATCHES.c
    query = select(columns.source, columns.state).where(
        columns.created_at >= micros(since),
        columns.name.startswith(f"{name.rpartition('-')[0]}-", autoescape=True),
        func.length(columns.name) == len(name),
    )
    with archive.reading() as connection:
        return [(source, state) for source, state in connection.execute(query)]
