"""Stores the content of sent messages, so that it can be viewed or sent again later.

A notification's *record* in the archive has only its outcome. If a site also keeps the content, the
archiver process stores a compressed *copy* of each sent message here. Copies are deleted when they
expire, when the table exceeds its size limit, or when their recipient's data is erased. Addresses
and people are identified by hashes, which are called keys.

A row of the table ``meta`` has the total size of the copies. Every writer locks that row first, so
only one writes at a time.
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from itertools import accumulate
from typing import Any, Final, NamedTuple

from sqlalchemy import ColumnElement, Connection, delete, func, or_, select, text, update

from notify.core.lifecycle.kept_content import KeptContent, KeptCopy, unpack
from notify.core.lifecycle.record import NotificationRecord
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.stores.archive.database import Database, among, insert_rows
from notify.stores.archive.schema import KEPT_CONTENT, META, NOTIFICATIONS

_SIZE_ROW: Final = "content_bytes"
PAGE: Final = 1000
# About what a row's other columns and its index entries occupy.
_ROW_BYTES: Final = 250
# A copy belongs to a record if their times of acceptance differ by at most this many microseconds.
# A record that was rebuilt after a data loss may have a less precise time.
_SAME_TIME: Final = 1_000_000
# The page size for reading contents. It is small, because one row may hold a megabyte.
_CONTENTS_AT_ONCE: Final = 50
_KEPT: Final = KEPT_CONTENT.c
_HEAD: Final = _KEPT["seq", "created_at", "recipient_key", "person_key", "others"]
_ADD_TO_SIZE: Final = text(
    f"INSERT INTO meta (name, value) VALUES ('{_SIZE_ROW}', :bytes)"
    " ON CONFLICT (name) DO UPDATE SET value = meta.value + excluded.value"
)
_SIZE: Final = select(META.c.value).where(META.c.name == _SIZE_ROW)


class ContentHead(NamedTuple):
    """A stored copy without its content: its number, and the hashes of whom it was sent to.

    ``others`` are an email's further addressees. ``created_at`` is when the notification was
    created. The number ``seq`` is also the approximate time at which the copy was stored, in
    microseconds.
    """

    seq: int
    created_at: int
    recipient_key: str
    person_key: str | None
    others: tuple[str, ...]


class ContentStore(Database):
    """Stores the content of sent messages."""

    def add(self, copies: Collection[KeptCopy]) -> int:
        """Stores the copies that the table does not have yet, and returns their number."""
        # A copy is identified by its first three fields: the notification's id, the generation (the
        # number of the send under that id), and the time of acceptance, which tells two uses of an
        # id apart.
        new = {each[:3]: each for each in copies}
        if not new:
            return 0
        with self.writing() as connection:
            _add_to_size(connection, 0)
            for row in _with_ids(connection, {each.id for each in copies}):
                new.pop(row[1:], None)
            # Number the new rows from the current time, but always above the existing rows.
            last = connection.scalar(select(func.max(_KEPT.seq))) or 0
            rows = [
                each._asdict()
                | {"seq": seq, "others": " ".join(each.others) or None}
                | {"size": len(each.content) + _ROW_BYTES}
                for seq, each in enumerate(new.values(), max(last + 1, micros(site_now())))
            ]
            insert_rows(connection, KEPT_CONTENT, rows)
            _add_to_size(connection, sum(each["size"] for each in rows))
        return len(rows)

    def get(self, record: NotificationRecord, now: datetime) -> tuple[ContentHead, bytes] | None:
        """Returns the packed content that belongs to a record, unless it has expired."""
        query = select(*_HEAD, _KEPT.content).where(
            _KEPT.id == record.id,
            _KEPT.generation == record.generation,
            func.abs(_KEPT.accepted_at - micros(record.created_at)) <= _SAME_TIME,
            _KEPT.recipient_key == record.recipient_key,
            _KEPT.expires_at > micros(now),
        )
        with self.reading() as connection:
            row = connection.execute(query).first()
        return None if row is None else (_head(row), bytes(row.content))

    def heads(self, after: int, before: int) -> list[tuple[ContentHead, bool]]:
        """Returns a page of the copies whose ``seq`` lies between ``after`` and ``before``.

        Each comes with a flag that says whether its notification has a record.
        """
        records = NOTIFICATIONS.c
        # PostgreSQL would turn EXISTS into a join, for which it may read all records.
        recorded = select(func.count()).where(
            records.id == _KEPT.id,
            records.generation == _KEPT.generation,
            func.abs(records.created_at - _KEPT.accepted_at) <= _SAME_TIME,
        )
        query = select(*_HEAD, recorded.scalar_subquery()).where(
            _KEPT.seq > after, _KEPT.seq < before
        )
        with self.reading() as connection:
            rows = connection.execute(query.order_by(_KEPT.seq).limit(PAGE))
            return [(_head(row), bool(row[-1])) for row in rows]

    def contents(self) -> Iterator[tuple[ContentHead, KeptContent]]:
        """Yields every copy that can be read. This reads the whole table."""
        for rows in self.pages(select(*_HEAD, _KEPT.content), _KEPT.seq, _CONTENTS_AT_ONCE):
            for row in rows:
                if content := unpack(row.content):
                    yield _head(row), content

    def addressed_to(
        self, keys: Sequence[str], people: Sequence[str], until: datetime | None = None
    ) -> list[int]:
        """Returns the ``seq`` of each copy that went to one of these addresses or people.

        ``keys`` and ``people`` are hashes. An email's further addressees count too. With ``until``,
        only the notifications that were created up to that time count.
        """
        conditions: list[ColumnElement[bool]] = [_KEPT.recipient_key.in_(keys)]
        if people:
            conditions.append(_KEPT.person_key.in_(people) & _KEPT.person_key.is_not(None))
        if keys:
            listed = or_(*map(_KEPT.others.contains, keys))
            conditions.append(_KEPT.others.is_not(None) & listed)
        query = select(_KEPT.seq)
        query = query.where(_KEPT.created_at <= micros(until)) if until else query
        with self.reading() as connection:
            return sorted({seq for e in conditions for seq in connection.scalars(query.where(e))})

    def numbers_of(self, copies: Collection[KeptCopy]) -> list[int]:
        """Returns the ``seq`` of each of these copies that is stored."""
        wanted = {each[:3] for each in copies}
        with self.reading() as connection:
            rows = _with_ids(connection, {each.id for each in copies})
        return [row.seq for row in rows if row[1:] in wanted]

    def remove(self, seqs: Sequence[int]) -> int:
        """Deletes these copies in short transactions, and returns how many there were."""
        total = 0
        for start in range(0, len(seqs), PAGE):
            with self.writing() as connection:
                _add_to_size(connection, 0)
                chosen = among(connection, _KEPT.seq, seqs[start : start + PAGE])
                size = connection.scalar(select(func.sum(_KEPT.size)).where(chosen))
                total += connection.execute(delete(KEPT_CONTENT).where(chosen)).rowcount
                _add_to_size(connection, -int(size or 0))
        return total

    def remove_expired(self, now: datetime) -> int:
        """Deletes one page of the copies that have expired by ``now``, and returns their number."""
        query = select(_KEPT.seq).where(_KEPT.expires_at <= micros(now))
        with self.reading() as connection:
            seqs = connection.scalars(query.order_by(_KEPT.expires_at).limit(PAGE)).all()
        return self.remove(seqs)

    def remove_excess(self, budget: int) -> int:
        """Deletes the oldest copies until the rest fit in ``budget`` bytes; returns how many."""
        total, oldest = 0, select(_KEPT.seq, _KEPT.size).order_by(_KEPT.seq).limit(PAGE)
        while True:
            with self.reading() as connection:
                excess = (connection.scalar(_SIZE) or 0) - budget
                rows = connection.execute(oldest).all() if excess > 0 else []
            if not rows:
                return total
            # For each row, the bytes that deleting the rows before it would free.
            freed = accumulate((row.size for row in rows), initial=0)
            total += self.remove(
                [r.seq for r, sum in zip(rows, freed, strict=False) if sum < excess]
            )

    def recount(self) -> None:
        """Recomputes the total size, which is wrong after a restore or a release's rollback."""
        with self.writing() as connection:
            _add_to_size(connection, 0)
            size = int(connection.scalar(select(func.sum(_KEPT.size))) or 0)
            connection.execute(update(META).where(META.c.name == _SIZE_ROW).values(value=size))

    def is_empty(self) -> bool:
        return not self.query(select(_KEPT.seq).limit(1))


def _add_to_size(connection: Connection, size: int) -> None:
    """Adds to the stored total size, and locks its row. Callers add 0 just to take the lock."""
    connection.execute(_ADD_TO_SIZE, {"bytes": size})


def _with_ids(connection: Connection, ids: Collection[str]) -> Sequence[Any]:
    """Returns each stored copy of these ids as its ``seq``, and then its identifying fields."""
    query = select(*_KEPT["seq", "id", "generation", "accepted_at"])
    return connection.execute(query.where(among(connection, _KEPT.id, ids))).all()


def _head(row: Sequence[Any]) -> ContentHead:
    seq, created_at, recipient_key, person_key, others = row[:5]
    return ContentHead(seq, created_at, recipient_key, person_key, tuple((others or "").split()))
