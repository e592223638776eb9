"""``DeadLetterStore``, which adds, finds, counts and purges the dead letters in the archive.

A dead letter is a notification that Notify has given up on, with its content and the reason. The
archiver process adds them. Operators inspect them through the console and the command line, and may
start a *replay*, which sends them again.

Adding a letter also writes the notification's *record*, which is its entry in the list of all
notifications. Letters contain personal data, so the store also logs who has viewed them.
"""

import secrets
import shutil
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final

from sqlalchemy import Connection, Select, delete, exists, func, insert, or_, select, union, update

from notify.core.deadletter import DeadLetter
from notify.core.lifecycle.guard_retention import DEFAULT_RETENTION
from notify.core.text.key_masking import without_api_keys
from notify.core.time.times import instant, micros
from notify.errors import StoreUnavailable
from notify.stores.archive import migrations
from notify.stores.archive.columns import clean
from notify.stores.archive.database import (
    Database,
    RowValues,
    among,
    insert_rows,
    postgresql_inserts,
)
from notify.stores.archive.letters.identities import letter_identities
from notify.stores.archive.letters.rows import (
    ERASED,
    OPEN,
    ArchivedLetter,
    from_row,
    label_rows,
    to_rows,
)
from notify.stores.archive.letters.search import DeadLetterFilter, Search, count_by
from notify.stores.archive.records.results import record_conflicts
from notify.stores.archive.records.rows import record_of_letter
from notify.stores.archive.records.writing import (
    delete_records_of_letters,
    lock_records,
    save_records,
)
from notify.stores.archive.schema import DEAD_LETTERS, LABELS, META, REPLAY_LETTERS, REVEALS

_PAGE_SIZE: Final = 500
_MIN_FREE_BYTES: Final = 2**20
_SEQ_LIMIT: Final = 2**63  # larger than any row number

# A letter is never purged while a replay of it has no result yet.
_REPLAY_SEQ: Final = REPLAY_LETTERS.c.dead_seq
_REPLAY_PENDING: Final = REPLAY_LETTERS.c.result.is_(None)
_SQLITE_LAST_SEQ: Final = "SELECT seq FROM sqlite_sequence WHERE name = 'dead_letters'"
_POSTGRESQL_NEXT_SEQS: Final = """
SELECT nextval(pg_get_serial_sequence('dead_letters', 'seq')) FROM generate_series(1, %(many)s)
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class Reveal:
    """An audit record: ``actor`` ran the command ``what``, which showed personal data."""

    at: datetime
    actor: str
    what: str
    letters: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Purge:
    """Selects the letters to delete.

    They match ``filter``, died before ``before``, and are not among the newest ``keep``. If
    ``open_before`` is set, open letters (those that nobody has dealt with) stay unless they died
    before that time, because somebody may still want to send them. A letter that is part of an
    unfinished replay always stays.
    """

    filter: DeadLetterFilter
    open_before: datetime | None
    before: datetime | None = None
    keep: int | None = None


class DeadLetterStore(Database):
    """The dead letters in the archive at an SQLAlchemy URL. Methods raise ``StoreUnavailable``.

    ``retention(channel)`` gives the seconds after which an id may be used for a new notification.
    """

    def __init__(
        self,
        source: str | Database,
        *,
        retention: Callable[[str | None], float] = lambda _: DEFAULT_RETENTION,
    ) -> None:
        super().__init__(source)
        self._retention = retention

    def check(self) -> None:
        """Verifies that the archive has our schema and can be written. It changes nothing."""
        name = f"probe {secrets.token_hex(4)}"
        with self.writing() as connection:
            migrations.check_version(connection)
            # A transaction that touches no row would not reach the disk.
            connection.execute(insert(META).values(name=name, value=0))
            connection.execute(delete(META).where(META.c.name == name))
        if self.dialect == "sqlite" and self.url.database:
            # The write above can succeed on a full disk, in space that SQLite's log already has.
            with suppress(OSError):
                disk = shutil.disk_usage(self.url.database)
                if disk.free < _MIN_FREE_BYTES < disk.total:
                    raise StoreUnavailable("the archive cannot be used: its disk is full")

    def version(self) -> int | None:
        """Returns the schema version, or None if the database has no tables."""
        with self.reading() as connection:
            return migrations.version(connection)

    def add(self, letters: Sequence[DeadLetter]) -> int:
        """Archives the letters and their records in one transaction; returns how many were new.

        A letter that is already archived stays unchanged, except that repeats of a letter without
        an id are counted.
        """
        if not letters:
            return 0
        add = _add_to_sqlite if self.dialect == "sqlite" else _add_to_postgresql
        with self.writing() as connection:
            lock_records(connection)
            # An *identity* is the unique key by which a letter is recognized if it arrives twice.
            keys = letter_identities(connection, letters, self._retention)
            rows = to_rows(letters, datetime.now(UTC), keys)
            new = add(connection, rows)
            insert_rows(connection, LABELS, [label for row in new for label in label_rows(row)])
            if len(new) < len(rows):
                # A duplicate of a letter whose personal data was erased gets no record, because
                # that record would bring the data back.
                columns = DEAD_LETTERS.c
                these = columns.identity.in_([row["identity"] for row in rows])
                found = connection.execute(select(columns.identity, columns.state).where(these))
                erased = {row.identity for row in found if row.state == ERASED}
                letters = [e for key, e in zip(keys, letters, strict=True) if key not in erased]
            records = filter(None, map(record_of_letter, letters))
            save_records(connection, records, self.subscriptions, self.sharing)
            # A message that failed because its id was in use has no record. Mark its workflow as
            # changed, so that the failure shows in the workflow's result.
            record_conflicts(connection, letters)
        return len(new)

    def find(self, wanted: DeadLetterFilter) -> list[ArchivedLetter]:
        """Returns one page of matching letters. Raises ``NotFound`` for an unknown ``after``."""
        with self.reading() as connection:
            search = Search(connection, wanted)
            query = search.page(DEAD_LETTERS).where(*search.after(connection))
            return [from_row(row._asdict()) for row in connection.execute(query)]

    def stream(self, wanted: DeadLetterFilter) -> Iterator[ArchivedLetter]:
        """Yields all matching letters, reading one page in each transaction."""
        with self.reading() as connection:
            search = Search(connection, replace(wanted, limit=_PAGE_SIZE, offset=0))
        query = search.page(DEAD_LETTERS)
        rows = self._fetch(query)
        while rows:
            yield from rows
            last = rows[-1]
            rows = self._fetch(query.where(search.beyond(micros(last.letter.dead_at), last.seq)))

    def get(self, key: int | str) -> list[ArchivedLetter]:
        """Returns the letters with this number, or with this notification id, oldest first."""
        columns = DEAD_LETTERS.c
        if isinstance(key, int):
            query = select(DEAD_LETTERS).where(columns.seq == (key if key < _SEQ_LIMIT else 0))
        else:
            query = select(DEAD_LETTERS).where(columns.id == clean(key))
        return self._fetch(query.order_by(columns.seq))

    def get_many(self, ids: Collection[str]) -> list[ArchivedLetter]:
        """Returns the letters with these notification ids, oldest first."""
        with self.reading() as connection:
            own = among(connection, DEAD_LETTERS.c.id, [*map(clean, ids)])
            rows = connection.execute(select(DEAD_LETTERS).where(own))
            return [from_row(row._asdict()) for row in sorted(rows, key=lambda row: row.seq)]

    def _fetch(self, query: Select[Any]) -> list[ArchivedLetter]:
        with self.reading() as connection:
            return [from_row(row._asdict()) for row in connection.execute(query)]

    def count(self, wanted: DeadLetterFilter, at_most: int | None = None) -> int:
        """Counts the matching letters. ``at_most`` stops early: counting a million is slow."""
        with self.reading() as connection:
            search = Search(connection, wanted)
            if at_most is None:
                query = search.letters(func.count())
            else:
                limited = search.letters(DEAD_LETTERS.c.seq).limit(at_most)
                query = select(func.count()).select_from(limited.subquery())
            return int(connection.execute(query).scalar_one())

    def counts_by(self, field: str, wanted: DeadLetterFilter) -> dict[str, int]:
        """Counts the matching letters for each value of a field; "" stands for no value.

        ``field`` may also be ``day``, ``hour`` or ``label.NAME``. Raises ``NotFound``.
        """
        with self.reading() as connection:
            return count_by(connection, field, wanted)

    def count_purgeable(self, *purges: Purge) -> dict[str, int]:
        """Counts the letters that any of the purges would delete, by reason, largest first."""
        columns = (DEAD_LETTERS.c.seq, DEAD_LETTERS.c.reason)
        with self.reading() as connection:
            letters = union(
                *(_select_purgeable(connection, each, *columns) for each in purges)
            ).subquery()
            number = func.count().label("number")
            query = select(letters.c.reason, number).group_by(letters.c.reason)
            rows = connection.execute(query.order_by(number.desc(), letters.c.reason))
            return {row.reason: row.number for row in rows}

    def purge(self, purge: Purge, stop: Callable[[], bool] = lambda: False) -> int:
        """Deletes letters permanently, with their records, and returns their number.

        The transactions are short, so that they do not hold up the archiver. ``stop`` is called
        between two of them: it may sleep, and ends the purge by returning true.
        """
        with self.reading() as connection:
            query = _select_purgeable(connection, purge, DEAD_LETTERS.c.seq)
        # Skip the letters that other writers have locked, and lock the rest against them.
        query = query.with_for_update(skip_locked=True, of=DEAD_LETTERS).limit(_PAGE_SIZE)
        deleted = 0
        while True:
            with self.writing() as connection:
                lock_records(connection)
                locked = list(connection.scalars(query))
                # A replay may have taken a letter just before it was locked.
                pending = select(_REPLAY_SEQ).where(_REPLAY_SEQ.in_(locked), _REPLAY_PENDING)
                in_replay = set(connection.scalars(pending))
                seqs = [seq for seq in locked if seq not in in_replay]
                connection.execute(delete(LABELS).where(LABELS.c.dead_seq.in_(seqs)))
                letters = delete(DEAD_LETTERS).where(DEAD_LETTERS.c.seq.in_(seqs))
                ids = connection.scalars(letters.returning(DEAD_LETTERS.c.id)).all()
                delete_records_of_letters(connection, ids)
            deleted += len(seqs)
            if len(locked) < _PAGE_SIZE or stop():
                return deleted

    def store_reveal(self, actor: str, what: str, letters: int) -> None:
        """Records that personal data is about to be shown. ``what`` must not contain any."""
        now = micros(datetime.now(UTC))
        what = without_api_keys(what)
        values = {"at": now, "actor": clean(actor), "what": clean(what), "letters": letters}
        with self.writing() as connection:
            connection.execute(insert(REVEALS).values(values))

    def reveals(self, limit: int) -> list[Reveal]:
        """Returns who has looked at personal data, newest first."""
        query = select(REVEALS).order_by(REVEALS.c.seq.desc()).limit(limit)
        with self.reading() as connection:
            return [
                Reveal(at=instant(row.at), actor=row.actor, what=row.what, letters=row.letters)
                for row in connection.execute(query)
            ]


def _add_to_sqlite(connection: Connection, letters: Sequence[RowValues]) -> Sequence[RowValues]:
    """Inserts and returns the new letters. SQLite has one writer, so we can look them up first."""
    columns = DEAD_LETTERS.c
    identities = [row["identity"] for row in letters]
    query = select(columns.identity).where(columns.identity.in_(identities))
    known = set(connection.execute(query).scalars())
    first = 1 + (connection.exec_driver_sql(_SQLITE_LAST_SEQ).scalar() or 0)
    missing = [row for row in letters if row["identity"] not in known]
    new = [{**row, "seq": seq} for seq, row in enumerate(missing, first)]
    insert_rows(connection, DEAD_LETTERS, new)
    for row in letters:
        if row["identity"] in known and row["id"] is None:
            repeat = update(DEAD_LETTERS).where(columns.identity == row["identity"])
            connection.execute(repeat.values(count=columns.count + row["count"]))
    return new


def _add_to_postgresql(connection: Connection, letters: Sequence[RowValues]) -> Sequence[RowValues]:
    """Inserts and returns the new letters.

    PostgreSQL itself decides which ones are new, because another archiver may add the same letter
    at the same moment.
    """
    numbers = connection.exec_driver_sql(_POSTGRESQL_NEXT_SEQS, {"many": len(letters)}).scalars()
    numbered = [{**row, "seq": seq} for row, seq in zip(letters, numbers, strict=True)]
    # All archivers insert in the same order, so that they cannot deadlock.
    numbered.sort(key=lambda row: str(row["identity"]))
    columns = DEAD_LETTERS.c
    seqs: dict[str, int] = {}
    for statement in postgresql_inserts(DEAD_LETTERS, numbered):
        # Count only the repeats of a letter that never had an id. An erased letter has lost its id,
        # but its repeat has one.
        upsert = statement.on_conflict_do_update(
            index_elements=[columns.identity],
            set_={"count": columns.count + statement.excluded.count},
            where=columns.id.is_(None) & statement.excluded.id.is_(None),
        )
        rows = connection.execute(upsert.returning(columns.identity, columns.seq))
        seqs |= dict(rows.all())
    # RETURNING also yields the counted repeats, which have kept their old numbers.
    return [row for row in numbered if seqs.get(row["identity"]) == row["seq"]]


def _select_purgeable(connection: Connection, purge: Purge, *columns: Any) -> Select[Any]:
    """Builds the query for the letters that a purge deletes."""
    letters = DEAD_LETTERS.c
    search = Search(connection, replace(purge.filter, oldest=False))
    query = search.letters(*columns)
    if purge.before is not None:
        query = query.where(letters.dead_at < micros(purge.before))
    if purge.open_before is not None:
        old = letters.dead_at < micros(purge.open_before)
        query = query.where(or_(letters.state != OPEN, old))
    if purge.keep:
        # The boundary is fixed now, so that letters that arrive during the purge do not move it.
        latest = search.page(letters.dead_at, letters.seq).offset(purge.keep - 1).limit(1)
        last = connection.execute(latest).first()
        query = query.where(letters.seq < 0 if last is None else search.beyond(*last))
    return query.where(~exists().where(letters.seq == _REPLAY_SEQ, _REPLAY_PENDING))
