"""Stores the in-app inbox: the notifications that an application shows to each of its users.

The archiver process adds the items, and the API lists, marks and deletes them. An item's ``run`` is
the id of the workflow execution that sent it.

Every query for a person reads one range of one index, so its cost does not depend on the size of
the table. Unread items are counted by such a query too: there is no counter that could drift.
"""

import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from datetime import datetime
from itertools import starmap
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from sqlalchemy import (
    ColumnElement,
    Connection,
    Row,
    Select,
    bindparam,
    delete,
    func,
    select,
    tuple_,
    update,
)
from sqlalchemy.dialects import sqlite

from notify.core.lifecycle.guard_retention import DEFAULT_RETENTION, is_later_use
from notify.core.notification import ID_PATTERN
from notify.core.time.times import instant, micros
from notify.core.workflows.inbox import INBOX_CHANNEL, InboxItem, InboxPage, InboxPart, NewItem
from notify.errors import InvalidInput
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among, postgresql_inserts
from notify.stores.archive.schema import INBOX_ITEMS

View: TypeAlias = Literal["current", "unread", "archived"]

_ITEMS: Final = INBOX_ITEMS.c
# The lists of an inbox. Each has a partial index with the same condition and the list's name.
_VIEWS: Final[dict[View, ColumnElement[bool]]] = {
    "current": _ITEMS.archived_at.is_(None),
    "unread": _ITEMS.read_at.is_(None),
    "archived": _ITEMS.archived_at.is_not(None),
}
# A cursor is the time and the id of the last item of a page.
_CURSOR: Final = re.compile(rf"([0-9]{{1,18}})\.({ID_PATTERN.pattern})")
_PURGED_AT_ONCE: Final = 2000
_KEYS: Final = select(_ITEMS.person_key, _ITEMS.id, _ITEMS.run)


class ItemKey(NamedTuple):
    """Identifies a stored item, and the run that has sent it."""

    person_key: str
    id: str
    run: str | None


class InboxStore(Database):
    """Adds, lists, marks and deletes inbox items.

    ``key`` is always the hash of a person's id. ``part`` limits a method to the items of one tenant
    (a customer organization), optionally together with the items that have no tenant.
    """

    def __init__(
        self,
        source: str | Database,
        *,
        retention: Callable[[str], float] = lambda _: DEFAULT_RETENTION,
    ) -> None:
        """``retention(channel)`` gives the seconds after which an id may be used again."""
        super().__init__(source)
        self._retention = retention

    def add(self, items: Sequence[NewItem]) -> int:
        """Stores the items that their inboxes do not have yet, and returns their number.

        An item with the id of a stored item is normally a duplicate. But if it was accepted more
        than the retention after the stored item was sent, it is a new notification that reuses the
        id, and replaces the stored item.
        """
        # Sorted, so that two archivers that insert the same items cannot deadlock.
        items = sorted(items, key=lambda each: (each.person_key, each.item.id))
        rows, retention = [*map(_to_row, items)], self._retention(INBOX_CHANNEL)
        with self.writing() as connection:
            if self.dialect == "sqlite":
                insert = sqlite.insert(INBOX_ITEMS).on_conflict_do_nothing()
                new = connection.execute(insert, rows).rowcount if rows else 0
            else:
                new = sum(
                    len(
                        connection.execute(each.on_conflict_do_nothing().returning(_ITEMS.at)).all()
                    )
                    for each in postgresql_inserts(INBOX_ITEMS, rows)
                )
            return new if new == len(rows) else new + _replace_older(connection, items, retention)

    def page(
        self,
        key: str,
        view: View,
        *,
        limit: int,
        cursor: str | None = None,
        part: InboxPart | None = None,
    ) -> InboxPage:
        """Returns up to ``limit`` items, newest first. Raises ``InvalidInput`` for a bad cursor."""
        query = _newest_first(select(INBOX_ITEMS), key, view, part).limit(limit + 1)
        if cursor is not None:
            position = _CURSOR.fullmatch(cursor) if isinstance(cursor, str) else None
            if position is None:
                raise InvalidInput(
                    "must be the value of next from the previous page", field="cursor"
                )
            query = query.where(tuple_(_ITEMS.at, _ITEMS.id) < (int(position[1]), position[2]))
        with self.reading() as connection:
            rows = connection.execute(query).all() if limit else []
            count = _in_view(select(func.count()).select_from(INBOX_ITEMS), key, "unread", part)
            unread = connection.execute(count).scalar_one()
        following = f"{rows[limit - 1].at}.{rows[limit - 1].id}" if len(rows) > limit else None
        return InboxPage(items=tuple(map(_from_row, rows[:limit])), unread=unread, next=following)

    def get(self, key: str, id: str) -> InboxItem | None:
        query = select(INBOX_ITEMS).where(_ITEMS.person_key == key, _ITEMS.id == id)
        with self.reading() as connection:
            row = connection.execute(query).first()
        return None if row is None else _from_row(row)

    def all_items(self, key: str) -> list[InboxItem]:
        """Returns all that is stored for a person, archived items too, newest first."""
        query = select(INBOX_ITEMS).where(_ITEMS.person_key == key)
        with self.reading() as connection:
            rows = connection.execute(query.order_by(_ITEMS.at.desc(), _ITEMS.id.desc()))
            return [*map(_from_row, rows)]

    def unread(self, key: str, limit: int, part: InboxPart | None = None) -> dict[str, str | None]:
        """Returns the ids of the newest unread items, each with its run."""
        query = _newest_first(select(_ITEMS.id, _ITEMS.run), key, "unread", part).limit(limit)
        with self.reading() as connection:
            return {row.id: row.run for row in connection.execute(query)}

    def runs_of(
        self, key: str, ids: Collection[str], part: InboxPart | None = None
    ) -> dict[str, str | None]:
        """Maps each of these ids that is in the inbox to its run, or to None if it was read."""
        with self.reading() as connection:
            query = select(_ITEMS.id, _ITEMS.run, _ITEMS.read_at).where(
                _ITEMS.person_key == key, among(connection, _ITEMS.id, ids)
            )
            rows = connection.execute(_in_part(query, part))
            return {row.id: row.run if row.read_at is None else None for row in rows}

    def mark(self, key: str, ids: Collection[str], at: datetime, *, archive: bool = False) -> int:
        """Marks items as read, and with ``archive`` also as archived. Returns how many changed.

        An item keeps the time at which it was first marked.
        """
        mark = _ITEMS.archived_at if archive else _ITEMS.read_at
        values = {"read_at": func.coalesce(_ITEMS.read_at, micros(at)), mark.name: micros(at)}
        with self.writing() as connection:
            chosen = (_ITEMS.person_key == key, among(connection, _ITEMS.id, ids), mark.is_(None))
            return connection.execute(update(INBOX_ITEMS).where(*chosen).values(values)).rowcount

    def unarchive(self, key: str, ids: Collection[str]) -> int:
        """Brings archived items back, as read ones. Returns how many have changed."""
        with self.writing() as connection:
            own = _ITEMS.person_key == key, among(connection, _ITEMS.id, ids)
            chosen = update(INBOX_ITEMS).where(*own, _ITEMS.archived_at.is_not(None))
            return connection.execute(chosen.values(archived_at=None)).rowcount

    def erase(self, key: str) -> int:
        """Deletes all items of a person, and returns their number."""
        with self.writing() as connection:
            return connection.execute(delete(INBOX_ITEMS).where(_ITEMS.person_key == key)).rowcount

    def delete(self, key: str, ids: Collection[str]) -> int:
        """Deletes these items of a person, and returns how many there were."""
        with self.writing() as connection:
            chosen = (_ITEMS.person_key == key, among(connection, _ITEMS.id, ids))
            return connection.execute(delete(INBOX_ITEMS).where(*chosen)).rowcount

    def with_ids(self, ids: Collection[str]) -> list[ItemKey]:
        """Returns the items with these ids, in whichever inbox."""
        with self.reading() as connection:
            query = _KEYS.where(among(connection, _ITEMS.id, ids))
            return [*starmap(ItemKey, connection.execute(query))]

    def sent_times(self, ids: Collection[str]) -> dict[str, datetime]:
        """Returns when the latest item with each of these ids was sent, to whichever inbox."""
        with self.reading() as connection:
            query = select(_ITEMS.at, _ITEMS.id).where(among(connection, _ITEMS.id, ids))
            return {id: instant(at) for at, id in sorted(connection.execute(query))}

    def with_prefix(self, prefix: str, *, after: str, limit: int) -> list[ItemKey]:
        """Returns the next items whose ids begin with ``prefix``, in the order of their ids."""
        # "~" sorts after every character that an id can have.
        query = _KEYS.where(_ITEMS.id > max(prefix, after), _ITEMS.id < f"{prefix}~")
        with self.reading() as connection:
            return [*starmap(ItemKey, connection.execute(query.order_by(_ITEMS.id).limit(limit)))]

    def scan(self, limit: int) -> Iterator[dict[ItemKey, datetime]]:
        """Yields pages of all items, each with the time at which it was sent."""
        identity, after = (_ITEMS.person_key, _ITEMS.id), ("", "")
        query = _KEYS.add_columns(_ITEMS.at).order_by(*identity).limit(limit)
        while True:
            with self.reading() as connection:
                rows = connection.execute(query.where(tuple_(*identity) > after)).all()
            if not rows:
                return
            yield {ItemKey(row.person_key, row.id, row.run): instant(row.at) for row in rows}
            after = rows[-1].person_key, rows[-1].id

    def remove(self, items: Iterable[NewItem]) -> None:
        """Deletes these items."""
        self.remove_keys(ItemKey(each.person_key, each.item.id, each.item.run) for each in items)

    def remove_keys(self, items: Iterable[ItemKey]) -> None:
        own = _ITEMS.person_key == bindparam("key"), _ITEMS.id == bindparam("item")
        if rows := [{"key": key, "item": id} for key, id in sorted(each[:2] for each in items)]:
            with self.writing() as connection:
                connection.execute(delete(INBOX_ITEMS).where(*own), rows)

    def purge(self, before: datetime, stop: Callable[[], bool] = lambda: False) -> int:
        """Deletes the items sent before that time, and returns their number.

        It works in short transactions, and ends early if ``stop`` returns true between them.
        """
        identity = (_ITEMS.person_key, _ITEMS.id)
        old = select(*identity).where(_ITEMS.at < micros(before)).order_by(_ITEMS.at)
        some = delete(INBOX_ITEMS).where(tuple_(*identity).in_(old.limit(_PURGED_AT_ONCE)))
        total = 0
        while True:
            with self.writing() as connection:
                deleted = connection.execute(some).rowcount
            total += deleted
            if deleted < _PURGED_AT_ONCE or stop():
                return total


def _replace_older(connection: Connection, items: Sequence[NewItem], retention: float) -> int:
    """Overwrites the stored items whose ids these items reuse, and returns their number."""
    query = select(_ITEMS.person_key, _ITEMS.id, _ITEMS.at)
    query = query.where(among(connection, _ITEMS.id, {each.item.id for each in items}))
    stored, replaced = {(key, id): at for key, id, at in connection.execute(query)}, 0
    for each in items:
        at = stored.get((each.person_key, each.item.id))
        accepted = min(each.created_at, each.item.at)  # the publisher's clock may be ahead
        if at is not None and is_later_use(accepted, instant(at), retention):
            same = _ITEMS.person_key == each.person_key, _ITEMS.id == each.item.id, _ITEMS.at == at
            values = _to_row(each) | {"read_at": None, "archived_at": None}
            replaced += connection.execute(update(INBOX_ITEMS).where(*same).values(values)).rowcount
    return replaced


def _in_view(query: Select[Any], key: str, view: View, part: InboxPart | None) -> Select[Any]:
    # Name the index, because without statistics SQLite may prefer the primary key, and read all of
    # the person's items. ``with_general`` says that the items without a tenant are wanted too.
    is_one_tenant = part and not part.with_general
    index = f"inbox_items_{view}_tenant" if is_one_tenant else f"inbox_items_{view}"
    query = query.with_hint(INBOX_ITEMS, f"INDEXED BY {index}", "sqlite")
    query = query.where(_ITEMS.person_key == key, _VIEWS[view])
    return _in_part(query, part)


def _in_part(query: Select[Any], part: InboxPart | None) -> Select[Any]:
    if part is None:
        return query
    own = _ITEMS.tenant == part.tenant
    return query.where(own | _ITEMS.tenant.is_(None) if part.with_general else own)


def _newest_first(query: Select[Any], key: str, view: View, part: InboxPart | None) -> Select[Any]:
    return _in_view(query, key, view, part).order_by(_ITEMS.at.desc(), _ITEMS.id.desc())


def _to_row(new: NewItem) -> dict[str, Any]:
    item = new.item
    texts = ("id", "title", "body", "link", "category", "run", "tenant")
    return {
        "person_key": new.person_key,
        "at": micros(item.at),
        "data": None if item.data is None else json.dumps(item.data),
        **{name: clean(getattr(item, name)) for name in texts},
    }


def _from_row(row: Row[Any]) -> InboxItem:
    return InboxItem(
        id=row.id,
        at=instant(row.at),
        title=row.title,
        body=row.body,
        link=row.link,
        data=None if row.data is None else json.loads(row.data),
        category=row.category,
        run=row.run,
        tenant=row.tenant,
        read_at=instant(row.read_at),
        archived_at=instant(row.archived_at),
    )
