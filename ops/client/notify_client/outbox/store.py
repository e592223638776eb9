"""All SQL of the outbox. Django and SQLAlchemy only run it."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from notify_client.outbox.rows import (
    PERSON_CHANGES,
    SENDS,
    URGENT,
    VERSION,
    AsideReason,
    NewRow,
    PendingRow,
    RowKind,
    StoredRequest,
)

_T = TypeVar("_T")
ROWS_TABLE: Final = "notify_outbox"
LEASE_TABLE: Final = "notify_outbox_lease"
_PAGE: Final = 500
_IS_SEND: Final = f"kind IN {tuple(map(str, SENDS))}"
_IS_CHANGE: Final = f"kind IN {tuple(map(str, PERSON_CHANGES))}"
_IS_FAILED_CHANGE: Final = (
    f"aside AND NOT superseded AND {_IS_CHANGE} AND reason <> '{AsideReason.FIELD_REFUSED}'"
)
_POSTGRESQL_SETTINGS: Final = {
    # The transaction of a frozen relay, whose lock would stop its standby, ends well within the
    # lease. The standby waits longer than that, but not forever.
    "idle_in_transaction_session_timeout": "15s",
    "tcp_user_timeout": "15s",
    "lock_timeout": "30s",
    # With a large backlog, PostgreSQL would compile ``pending``, for longer than it runs.
    "jit": "off",
}
_PENDING_COLUMNS: Final = tuple(each.name for each in fields(PendingRow))
_ASIDE_COLUMNS: Final = (
    *("id", "kind", "send_id", "person", "handles", "created_at"),
    *("reason", "error_type", "error", "superseded", "path", "query"),
)
PENDING: Final[Mapping[str, Any]] = {
    "aside": False,
    "failing_since": None,
    "retry_at": 0.0,
    "reason": "",
    "error_type": "",
    "error": "",
}
"""The values of a row that is new, or is retried after it was set aside."""


class OutboxSummary(NamedTuple):
    waiting: int
    oldest: float | None
    set_aside: dict[str, int]
    """The number of rows for each reason."""
    first: tuple[int, str]
    """The key and the latest error of the first row that waits."""


class PersonsRow(NamedTuple):
    id: int
    kind: str
    reason: str
    handles: str


@dataclass(frozen=True)
class OutboxStore:
    """The two tables, on one connection.

    A row that is set aside is ``superseded`` if it is a send that has been cancelled, or a change
    to a person that a successful one has followed.

    A collation may ignore case or accents. So SQL only narrows a search for a person, and Python
    compares the ids.
    """

    execute: Callable[[str, Mapping[str, Any]], Any]
    """Runs SQL with ``:name`` parameters. Its result has ``fetchall`` and ``rowcount``."""
    rows: str = ROWS_TABLE
    lease: str = LEASE_TABLE

    def add(self, rows: Sequence[NewRow]) -> None:
        for row in rows:
            if row.kind is RowKind.ERASURE:
                self._change(f"DELETE FROM {self.rows} WHERE id < 0")  # SQLite needs a write first.
                self.delete([each.id for each in self._rows_of(row.person, "")])
            values = {
                "version": row.version,
                "created_at": time.time(),
                "kind": str(row.kind),
                "send_id": row.send_id,
                "person": row.person,
                "handles": row.handles,
                "size": len(row.request.body),
                "superseded": False,
                **vars(row.request),
                **PENDING,
            }
            columns = ", ".join(values)
            self._change(f"INSERT INTO {self.rows} ({columns}) VALUES ({_marks(values)})", **values)

    def set_up_postgresql(self) -> None:
        """Applies settings to this transaction, such as how long it can hold or await a lock."""
        calls = (
            f"set_config('{name}', '{value}', true)" for name, value in _POSTGRESQL_SETTINGS.items()
        )
        self._select(f"SELECT {', '.join(calls)}")

    def create_lease(self) -> None:
        self._change(f"INSERT INTO {self.lease} (id, holder, expires_at) VALUES (1, '', 0)")

    def has_lease_row(self) -> bool:
        return bool(self._select(f"SELECT id FROM {self.lease}"))

    def take_lease(self, holder: str, now: float, until: float) -> bool:
        sql = (
            f"UPDATE {self.lease} SET holder = :holder, expires_at = :until"
            " WHERE holder = :holder OR expires_at < :now"
        )
        return self._change(sql, holder=holder, now=now, until=until) > 0

    def lock_lease(self, holder: str) -> bool:
        """Returns whether nobody has taken the lease over, and prevents that until the commit."""
        sql = f"UPDATE {self.lease} SET holder = :holder WHERE holder = :holder"
        return self._change(sql, holder=holder) > 0

    def release_lease(self, holder: str) -> None:
        sql = f"UPDATE {self.lease} SET holder = '', expires_at = 0 WHERE holder = :holder"
        self._change(sql, holder=holder)

    def has_due_rows(self, now: float) -> bool:
        sql = f"SELECT id FROM {self.rows} WHERE aside = FALSE AND retry_at <= :now"
        return bool(self._select(f"{sql} ORDER BY id LIMIT 1", now=now))

    def pending(self, now: float, limit: int) -> list[PendingRow]:
        """Returns the first pending rows, without most of the sends that wait for a retry.

        It includes those that hold up another row: the very first, broadcasts, and sends to a
        person who is changed later. One statement reads them all: a second could see the end of a
        transaction whose beginning the first did not.
        """
        first = f"SELECT id FROM {self.rows} WHERE aside = FALSE ORDER BY id LIMIT 1"
        later_change = (
            f"SELECT 1 FROM {self.rows} later WHERE later.person = this.person"
            f" AND later.id > this.id AND later.kind = '{RowKind.CHANGE}'"
        )
        condition = (
            f"retry_at <= :now OR NOT {_IS_SEND} OR kind = '{RowKind.BROADCAST}'"
            f" OR id = ({first}) OR (person <> '' AND EXISTS ({later_change}))"
        )
        return self._pending(condition, limit, now=now)

    def last_key(self) -> int:
        return int(self._select(f"SELECT max(id) FROM {self.rows}")[0][0] or 0)

    def urgent(self, now: float, after: int) -> dict[int, str]:
        """Returns the people, by key, of the first urgent rows that are due."""
        sql = (
            f"SELECT id, person FROM {self.rows} WHERE aside = FALSE AND id > :after"
            f" AND retry_at <= :now AND handles LIKE :mark ORDER BY id LIMIT {_PAGE}"
        )
        return dict(map(tuple, self._select(sql, now=now, after=after, mark=f"%{URGENT}")))

    def with_obstacles(self, urgent: Mapping[int, str], limit: int) -> list[PendingRow]:
        """Returns the ``urgent`` rows, with the earlier ones that can hold them up."""
        people = _numbered(set(urgent.values()))
        condition = (
            f"id <= {max(urgent):d} AND ({_among(urgent)} OR version > {VERSION} OR NOT {_IS_SEND}"
            f" AND kind <> '{RowKind.CHANGE}' OR kind = '{RowKind.BROADCAST}'"
            f" OR person IN ({_marks(people) or 'NULL'}))"
        )
        return self._pending(condition, limit, **people)

    def summary(self) -> OutboxSummary:
        groups = self._select(
            f"SELECT aside, reason, count(*), min(created_at) FROM {self.rows}"
            " GROUP BY aside, reason"
        )
        waiting = [(count, oldest) for aside, _, count, oldest in groups if not aside]
        sql = f"SELECT id, error FROM {self.rows} WHERE aside = FALSE ORDER BY id LIMIT 1"
        key, error = next(iter(self._select(sql)), (0, ""))
        return OutboxSummary(
            waiting=sum(count for count, _ in waiting),
            oldest=min((oldest for _, oldest in waiting), default=None),
            set_aside={reason: count for aside, reason, count, _ in groups if aside},
            first=(key, error),
        )

    def requests(self, keys: Collection[int]) -> dict[int, StoredRequest]:
        sql = f"SELECT id, method, path, query, body FROM {self.rows} WHERE {_among(keys)}"
        return {
            key: StoredRequest(method=method, path=path, query=query, body=body)
            for key, method, path, query, body in self._select(sql)
        }

    def update(self, keys: Collection[int], **values: Any) -> None:
        if keys:
            self._update(_among(keys), values)

    def delete(self, keys: Collection[int]) -> int:
        return self._change(f"DELETE FROM {self.rows} WHERE {_among(keys)}") if keys else 0

    def with_failed_change(self, people: Collection[str]) -> set[str]:
        """Returns those of the people whose latest change was set aside."""
        if not (names := _numbered(people)):
            return set()
        sql = f"SELECT person FROM {self.rows} WHERE person IN ({_marks(names)})"
        found = self._select(f"{sql} AND {_IS_FAILED_CHANGE}", **names)
        return {person for (person,) in found} & set(people)

    def set_aside_of(self, person: str) -> list[PersonsRow]:
        return self._rows_of(person, "AND aside = TRUE")

    def next_changes(self, person: str, after: int) -> list[PersonsRow]:
        """Returns the person's next few changes and erasures that are still to be sent."""
        rest = f"AND aside = FALSE AND {_IS_CHANGE} AND id > {after:d} ORDER BY id LIMIT 20"
        return self._rows_of(person, rest)

    def supersede_sends(self, handles: str) -> None:
        """Marks the sends that were set aside, and that a cancellation covers."""
        shared, patterns = _sharing(handles)
        self._update(f"aside = TRUE AND {_IS_SEND} AND {shared}", {"superseded": True}, **patterns)

    def has_cancellation(self, handles: str, after: int) -> bool:
        shared, patterns = _sharing(handles)
        sql = (
            f"SELECT id FROM {self.rows} WHERE aside = FALSE AND id > :after"
            f" AND kind = '{RowKind.CANCELLATION}' AND {shared} LIMIT 1"
        )
        return bool(self._select(sql, after=after, **patterns))

    def has_start(self, handles: str, before: int) -> bool:
        """Whether an earlier row, perhaps one that is set aside, may yet start this sequence."""
        shared, patterns = _sharing(handles)
        sql = (
            f"SELECT id FROM {self.rows} WHERE id < :before AND NOT superseded"
            f" AND kind = '{RowKind.SEQUENCE}' AND {shared} LIMIT 1"
        )
        return bool(self._select(sql, before=before, **patterns))

    def reopen_acknowledgements(self, handles: str, after: int) -> None:
        """Gives back to the relay the acknowledgements that have followed a sequence's start."""
        shared, patterns = _sharing(handles)
        condition = f"aside = TRUE AND id > {after:d} AND kind = '{RowKind.ACKNOWLEDGEMENT}'"
        self._update(f"{condition} AND {shared}", {**PENDING, "attempted_at": None}, **patterns)

    def cancelled_until(self, after: int) -> dict[str, int]:
        """Returns the last key, by handle, of the cancellations that Notify has not got yet."""
        sql = f"SELECT id, handles FROM {self.rows} WHERE kind = '{RowKind.CANCELLATION}'"
        found = self._select(f"{sql} AND id > :after ORDER BY id", after=after)
        return {handle: key for key, handles in found for handle in handles.split()}

    def set_aside_rows(self, after: int, limit: int = _PAGE) -> Iterator[dict[str, Any]]:
        sql = (
            f"SELECT {', '.join(_ASIDE_COLUMNS)} FROM {self.rows}"
            f" WHERE aside = TRUE AND id > :after ORDER BY id LIMIT {limit:d}"
        )
        found = self._select(sql, after=after)
        return (dict(zip(_ASIDE_COLUMNS, each, strict=True)) for each in found)

    def reopen(self, key: int, **values: Any) -> bool:
        condition = f"{_among([key])} AND aside AND NOT superseded"
        return self._update(condition, {**PENDING, **values}) > 0

    def _pending(self, condition: str, limit: int, **parameters: Any) -> list[PendingRow]:
        sql = (
            f"SELECT {', '.join(_PENDING_COLUMNS)} FROM {self.rows} this"
            f" WHERE aside = FALSE AND ({condition}) ORDER BY id LIMIT {limit:d}"
        )
        found = self._select(sql, **parameters)
        return [PendingRow(**dict(zip(_PENDING_COLUMNS, each, strict=True))) for each in found]

    def _rows_of(self, person: str, rest: str) -> list[PersonsRow]:
        sql = f"SELECT person, {', '.join(PersonsRow._fields)} FROM {self.rows}"
        found = self._select(f"{sql} WHERE person = :person {rest}", person=person)
        return [PersonsRow(*values) for name, *values in found if name == person]

    def _update(self, condition: str, values: Mapping[str, Any], **parameters: Any) -> int:
        assignments = ", ".join(f"{name} = :{name}" for name in values)
        sql = f"UPDATE {self.rows} SET {assignments} WHERE {condition}"
        return self._change(sql, **values, **parameters)

    def _select(self, sql: str, **parameters: Any) -> list[Any]:
        return [*self.execute(sql, parameters).fetchall()]

    def _change(self, sql: str, **parameters: Any) -> int:
        return int(self.execute(sql, parameters).rowcount)


class OutboxDatabase(Protocol):
    """The application's database, outside the application's transactions."""

    errors: tuple[type[Exception], ...]
    """What it raises during an outage."""
    integrity_error: type[Exception]
    vendor: str
    """Such as "sqlite" or "postgresql"."""

    def read(self, work: Callable[[OutboxStore], _T]) -> _T:
        """Runs queries, and takes no write lock."""

    def commit(self, work: Callable[[OutboxStore], _T]) -> _T:
        """Runs one transaction. It must begin with a write, or SQLite will not wait for a lock."""

    def disconnect(self) -> None:
        """Drops this thread's connection, unless a pool takes care of that."""


def _marks(names: Collection[str]) -> str:
    return ", ".join(f":{name}" for name in names)


def _numbered(people: Collection[str]) -> dict[str, str]:
    return {f"p{number}": each for number, each in enumerate(people) if each}


def _among(keys: Collection[int]) -> str:
    return f"id IN ({', '.join(f'{key:d}' for key in keys)})"


def _sharing(handles: str) -> tuple[str, dict[str, str]]:
    patterns = {f"h{number}": f"%{each}%" for number, each in enumerate(handles.split())}
    return f"({' OR '.join(f'handles LIKE :{name}' for name in patterns)})", patterns
