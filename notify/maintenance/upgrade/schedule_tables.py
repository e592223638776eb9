"""Reads the schedules and their history, which release 0.1 kept in the archive."""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from sqlalchemy import BindParameter, String, bindparam, inspect, text

from notify.core.time.times import instant
from notify.stores.archive.database import Database

_PAGE_SIZE: Final = 500
_HISTORY: Final = 20
# An occurrence that was fired a week before the last one no longer waits in a queue.
_MAX_WAIT: Final = 7 * 86_400_000_000


@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduleRow:
    """``spec`` is empty once there is an ``ending``: "removed", or the outcome of a one-off.

    Nothing that was planned before ``since`` fires. ``change`` numbers the writes to the table.
    """

    name: str
    spec: dict[str, Any]
    revision: str
    channel: str | None
    origin: str
    paused: bool
    since: datetime
    change: int
    created_at: datetime
    changed_at: datetime
    ending: str


@dataclass(frozen=True, kw_only=True, slots=True)
class OccurrenceRow:
    """``count`` planned instants up to ``planned``. ``ref`` is an id, or the name of a batch."""

    schedule: str
    planned: datetime
    actual: datetime
    outcome: str
    count: int
    ref: str
    note: str


class ScheduleTables(Database):
    """Every method raises ``StoreUnavailable``."""

    def numbers(self) -> dict[str, int]:
        """Returns the ``identity`` of the database, its last ``change``, and its ``pulse``, which
        counts comparisons with Redis. Empty if there is nothing to take over."""
        query = text("SELECT name, value FROM meta WHERE name LIKE 'schedules%'")
        with self.reading() as connection:
            if not {"meta", "schedules", "occurrences"} <= {*inspect(connection).get_table_names()}:
                return {}
            return {name.partition("_")[2]: value for name, value in connection.execute(query)}

    def names(self) -> list[str]:
        with self.reading() as connection:
            return [*connection.scalars(text("SELECT name FROM schedules"))]

    def schedules(self, names: Sequence[str]) -> dict[str, ScheduleRow]:
        query = text("SELECT * FROM schedules WHERE name IN :names")
        query = query.bindparams(_list_of(names))
        with self.reading() as connection:
            rows = connection.execute(query).mappings().all()
        return {
            row["name"]: ScheduleRow(
                **{name: row[name] for name in ("name", "revision", "channel", "origin")},
                **{name: instant(row[name]) for name in ("since", "created_at", "changed_at")},
                spec=json.loads(row["spec"]),
                paused=bool(row["paused"]),
                change=row["change"],
                ending=row["ending"],
            )
            for row in rows
        }

    def histories(self, names: Sequence[str]) -> dict[str, list[OccurrenceRow]]:
        """Returns the latest occurrences of each schedule, newest first."""
        query = text(
            "SELECT * FROM (SELECT *, row_number() OVER"
            " (PARTITION BY schedule ORDER BY planned DESC) AS place"
            " FROM occurrences WHERE schedule IN :names) AS numbered"
            " WHERE place <= :most ORDER BY planned DESC"
        ).bindparams(_list_of(names), most=_HISTORY)
        found = defaultdict(list)
        with self.reading() as connection:
            for row in connection.execute(query):
                found[row.schedule].append(_occurrence(row))
        return found

    def recently_fired(self) -> Iterator[OccurrenceRow]:
        """Yields the occurrences whose notifications may still wait in a queue."""
        query = text(
            "SELECT * FROM occurrences WHERE ref LIKE 'schedule:%'"
            " AND actual > (SELECT max(actual) FROM occurrences) - :wait"
        ).bindparams(wait=_MAX_WAIT)
        with self.reading() as connection:
            rows = connection.execute(query, execution_options={"yield_per": _PAGE_SIZE})
            yield from map(_occurrence, rows)

    def finish(self) -> None:
        """Notes that the schedules are in Redis, so that one which is removed there stays removed.

        The content of one-offs is deleted, as it would have been when they fired.
        """
        with self.writing() as connection:
            connection.execute(text("DELETE FROM meta WHERE name LIKE 'schedules%'"))
            connection.execute(text("UPDATE schedules SET spec = '{}' WHERE kind = 'at'"))


def _list_of(names: Sequence[str]) -> BindParameter[str]:
    """Without a type, an empty list would be one of integers, which PostgreSQL refuses here."""
    return bindparam("names", names, String(), expanding=True)


def _occurrence(row: Any) -> OccurrenceRow:
    values = {name: row._mapping[name] for name in ("schedule", "outcome", "count", "ref", "note")}
    return OccurrenceRow(**values, planned=instant(row.planned), actual=instant(row.actual))
