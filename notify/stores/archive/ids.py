"""Looks up a few values in the archive by notification id, without loading whole records.

Replays, cancellations and similar operations use this to check the state or the labels of many ids
at once. An id has one record for each *generation*, which is each time that it was sent anew, and
only the latest counts here. ``prefixed_ids`` completes an id that a user has typed without the
``APPLICATION:`` prefix under which it is stored.
"""

import json
from collections.abc import Collection
from datetime import datetime
from typing import Final, NamedTuple

from sqlalchemy import Connection, func, select, union

from notify.core.lifecycle.record import State
from notify.core.time.times import instant
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among, chunks
from notify.stores.archive.schema import BATCHES, DEAD_LETTERS, NOTIFICATIONS

# The most prefixes to try. Programs may put anything before a colon, such as a user's number.
_MAX_PREFIXES: Final = 2000


class RecordState(NamedTuple):
    """The state of a notification's latest generation in the archive."""

    generation: int
    state: State
    created_at: datetime
    changed_at: datetime
    reason: str | None = None


def latest_states(archive: Database, ids: Collection[str]) -> dict[str, RecordState]:
    """Returns the states of those ids that have a record. Raises ``StoreUnavailable``."""
    columns = NOTIFICATIONS.c
    query = select(*columns["id", "generation", "state", "created_at", "changed_at", "reason"])
    with archive.reading() as connection:
        return {
            id: RecordState(generation, State(state), instant(created), instant(changed), reason)
            for chunk in chunks(ids)
            for id, generation, state, created, changed, reason in connection.execute(
                query.where(columns.id.in_(chunk)).order_by(columns.generation)
            )
        }


def latest_labels(archive: Database, ids: Collection[str]) -> dict[str, dict[str, str]]:
    """Returns the labels of those ids that have a record. Raises ``StoreUnavailable``."""
    columns = NOTIFICATIONS.c
    query = select(columns.id, columns.labels).order_by(columns.generation)
    with archive.reading() as connection:
        rows = connection.execute(query.where(among(connection, columns.id, ids)))
        return {id: json.loads(labels) for id, labels in rows}


def prefixed_ids(archive: Database, id: str, applications: Collection[str]) -> set[str]:
    """Returns the archived ids of the form ``APPLICATION:id``. Raises ``StoreUnavailable``.

    It tries ``applications`` and the prefixes that occur in the archive, such as the name of a
    revoked API key. The names of batches (many notifications that are submitted together) are not
    tried: their rows have ids like ``BATCH:7``, so a small number would match in every batch.
    """
    found: set[str] = set()
    with archive.reading() as connection:
        names = {*applications, *_prefixes(connection)}
        for chunk in chunks([clean(f"{name}:{id}") for name in names]):
            tables = NOTIFICATIONS, DEAD_LETTERS
            queries = (select(table.c.id).where(table.c.id.in_(chunk)) for table in tables)
            found.update(connection.scalars(union(*queries)))
    return found


def _prefixes(connection: Connection) -> list[str]:
    """Returns the distinct prefixes of archived ids, except the names of batches.

    Skips through the index from one prefix to the next; DISTINCT would read all of it.
    """
    prefix = NOTIFICATIONS.c.application
    lowest = select(func.min(prefix).label("name")).where(prefix.is_not(None))
    names = lowest.cte("prefixes", recursive=True)
    following = lowest.where(prefix > names.c.name).scalar_subquery()
    names = names.union_all(select(following).where(names.c.name.is_not(None)))
    some = select(names.c.name).where(names.c.name.is_not(None)).limit(_MAX_PREFIXES).subquery()
    return [*connection.scalars(select(some).where(some.c.name.not_in(select(BATCHES.c.name))))]
