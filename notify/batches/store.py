"""Batches in the archive's database: their progress, their owners, and the letters of replays.

A replay's letters are fixed when it begins. Before it sends a letter, the replay *takes* it: it
records which generation of the id the letter becomes, and no other replay can record the same.
"""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

from sqlalchemy import (
    BigInteger,
    Connection,
    Select,
    bindparam,
    case,
    cast,
    delete,
    func,
    insert,
    literal,
    select,
    update,
)

from notify.batches.batch import PAUSED, PUBLISHED, RUNNING, Batch
from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.errors import NotFound
from notify.stores.archive import ArchivedLetter, DeadLetterFilter
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database
from notify.stores.archive.letters.dismissing import lock_replays
from notify.stores.archive.letters.rows import DISMISSED, REPLAYED, from_row
from notify.stores.archive.letters.search import Search
from notify.stores.archive.schema import BATCH_ROWS, BATCHES, DEAD_LETTERS, REPLAY_LETTERS

SENT: Final = "sent"
FAILED: Final = "failed"
_PAGE: Final = 500
_PURGED_AT_ONCE: Final = 1000
_RUNNABLE: Final = (RUNNING, PAUSED, PUBLISHED)
# The stored JSON of a batch's source begins with its kind.
_REPLAY: Final = '{"replay"'
_SCHEDULE: Final = '{"schedule"'
_FILE: Final = '{"path"'
_JSON: Final = ("source", "corrections", "published")
_TIMES: Final = ("beat_at", "created_at", "changed_at")
_UPDATE_LETTER: Final = update(REPLAY_LETTERS).where(
    REPLAY_LETTERS.c.batch == bindparam("at_batch"),
    REPLAY_LETTERS.c.number == bindparam("at_number"),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredRow:
    """A row with an id of its own, or with the ``error`` for which it was not published."""

    number: int
    id: str
    error: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayLetter:
    """A dead letter as a row of a replay.

    ``generation`` is set when the replay takes the letter, ``result`` when the outcome is known,
    and ``at`` both times. ``other`` names a replay that took the letter first.
    """

    batch: str
    number: int
    dead_seq: int
    id: str | None = None
    generation: int | None = None
    result: str | None = None
    other: str | None = None
    note: str = ""
    at: datetime | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class TakeResult:
    """The answer to a replay that wants to take a letter.

    Either the replay has the letter as ``generation`` (``before``: it had already), or ``other``
    names the replay that has the id. That is the same replay if two of its letters share an id.
    """

    generation: int = 0
    before: bool = False
    other: str = ""
    is_dismissed: bool = False
    """Whether it was dismissed after the replay had read it, so that nobody has it."""


class BatchStore(Database):
    """The batches at an SQLAlchemy URL. Every method raises ``StoreUnavailable``."""

    def add(self, batch: Batch) -> Batch:
        """Stores a new batch, or returns the existing one of this name."""
        with self.writing() as connection:
            lock_replays(connection)
            found = _find(connection, batch.name)
            if found is None:
                connection.execute(insert(BATCHES).values(_to_row(batch)))
            return found or batch

    def get(self, name: str) -> Batch:
        """Raises ``NotFound``."""
        found = self.find(name)
        if found is None:
            raise NotFound(f"there is no batch {name}")
        return found

    def find(self, name: str) -> Batch | None:
        with self.reading() as connection:
            return _find(connection, name)

    def latest(
        self, limit: int, *, replays: bool = False, before: datetime | None = None
    ) -> list[Batch]:
        """Lists batches, or only ``replays``, that were created ``before``; newest first."""
        query = select(BATCHES).order_by(BATCHES.c.created_at.desc(), BATCHES.c.name)
        if replays:
            query = query.where(BATCHES.c.source.startswith(_REPLAY, autoescape=True))
        if before is not None:
            query = query.where(BATCHES.c.created_at < micros(before))
        return self._batches(query.limit(limit))

    def of_files(self, *, since: datetime) -> list[Batch]:
        """Lists the batches of files that were created ``since``, oldest first."""
        query = select(BATCHES).where(
            BATCHES.c.created_at >= micros(since),
            BATCHES.c.source.startswith(_FILE, autoescape=True),
        )
        return self._batches(query.order_by(BATCHES.c.created_at, BATCHES.c.name))

    def own_ids(self, name: str, first: int, last: int) -> dict[int, str]:
        """The ids of the stored rows from ``first`` to ``last``, by number."""
        columns = BATCH_ROWS.c
        query = select(columns.number, columns.id).where(
            columns.batch == name, columns.number.between(first, last)
        )
        with self.reading() as connection:
            return {row.number: row.id for row in connection.execute(query)}

    def unfinished(self, *, paused: bool = False, limit: int | None = None) -> list[Batch]:
        """Lists the running, the interrupted and perhaps the ``paused`` batches, newest first."""
        states = (RUNNING, PAUSED) if paused else (RUNNING,)
        query = select(BATCHES).where(BATCHES.c.state.in_(states)).limit(limit)
        return self._batches(query.order_by(BATCHES.c.created_at.desc(), BATCHES.c.name))

    def set_state(self, name: str, state: str, only: Collection[str]) -> bool:
        """Changes the state if it is one of ``only``. The owner sees that at its next save."""
        change = _update_batch(name).where(BATCHES.c.state.in_(only)).returning(BATCHES.c.name)
        with self.writing() as connection:
            changed = connection.execute(change.values(state=state, changed_at=_now()))
            return changed.scalar() is not None

    def rewind(self, batch: Batch) -> bool:
        """Pauses a batch before its first row, unless it has changed since it was read."""
        start = {"cursor": 0, "published": "{}", "rejected": 0, "failed": 0}
        change = _update_batch(batch.name).where(BATCHES.c.changed_at == micros(batch.changed_at))
        change = change.values(
            **start, state=PAUSED, repeats=batch.repeats + batch.sent, changed_at=_now()
        )
        with self.writing() as connection:
            if connection.execute(change.returning(BATCHES.c.name)).scalar() is None:
                return False
            connection.execute(delete(BATCH_ROWS).where(BATCH_ROWS.c.batch == batch.name))
        return True

    def take(self, name: str, owner: str, window: int) -> Batch | None:
        """Makes ``owner`` the batch's owner; returns None if it has a living one, or has ended.

        A killed owner may have published up to ``window`` rows that it could not save.
        """
        with self.writing() as connection:
            found = _find(connection, name, lock=True)
            if found is None or found.running or found.state not in _RUNNABLE:
                return None
            repeats = found.repeats + (window if found.owner else 0)
            change = _update_batch(name).values(
                owner=owner, state=RUNNING, repeats=repeats, beat_at=_now(), changed_at=_now()
            )
            connection.execute(change)
            return _find(connection, name)

    def save(
        self, batch: Batch, rows: Sequence[StoredRow] = (), done: Collection[int] = ()
    ) -> str | None:
        """Saves the owner's progress, stores ``rows``, and deletes the stored rows that are
        ``done``.

        Returns the batch's state, or None if another process owns it now.
        """
        names = ("cursor", "rejected", "failed")
        values: dict[str, Any] = {name: getattr(batch, name) for name in names}
        values |= {"published": json.dumps(dict(batch.published)), "beat_at": _now()}
        values |= {"changed_at": _now()}
        with self.writing() as connection:
            change = _update_batch(batch.name).where(BATCHES.c.owner == batch.owner)
            state: str | None = connection.execute(
                change.values(values).returning(BATCHES.c.state)
            ).scalar()
            if state is not None and (rows or done):
                obsolete = [*done, *(row.number for row in rows)]
                columns = BATCH_ROWS.c
                deletion = delete(BATCH_ROWS).where(columns.batch == batch.name)
                connection.execute(deletion.where(columns.number.in_(obsolete)))
                new = [
                    {"batch": batch.name, "number": row.number, "id": row.id}
                    | {"error": clean(row.error)}
                    for row in rows
                ]
                if new:
                    connection.execute(insert(BATCH_ROWS), new)
        return state

    def release(self, batch: Batch, state: str = "") -> bool:
        """Ends the ownership, and sets ``state`` if the batch is still running. Returns False if
        the caller was not the owner."""
        values: dict[str, Any] = {"owner": None, "changed_at": _now()}
        if state:
            # Somebody may have paused or cancelled it at the last moment.
            values["state"] = case((BATCHES.c.state == RUNNING, state), else_=BATCHES.c.state)
        change = _update_batch(batch.name).where(BATCHES.c.owner == batch.owner)
        with self.writing() as connection:
            changed = connection.execute(change.values(values).returning(BATCHES.c.name))
            return changed.scalar() is not None

    def purge(self, before: datetime) -> int:
        """Deletes some of the schedules' batches that ended ``before``; returns how many."""
        columns = BATCHES.c
        old = select(columns.name).where(
            columns.changed_at < micros(before),
            columns.state.not_in((RUNNING, PAUSED)),
            columns.source.startswith(_SCHEDULE, autoescape=True),
        )
        with self.writing() as connection:
            names = [*connection.scalars(old.order_by(columns.name).limit(_PURGED_AT_ONCE))]
            connection.execute(delete(BATCH_ROWS).where(BATCH_ROWS.c.batch.in_(names)))
            connection.execute(delete(BATCHES).where(columns.name.in_(names)))
        return len(names)

    def stored_rows(self, name: str, *, failed: bool = False) -> Iterator[StoredRow]:
        """Rows with an id of their own or an error, in order; with ``failed`` the latter only."""
        columns = BATCH_ROWS.c
        query = select(columns.number, columns.id, columns.error).where(columns.batch == name)
        if failed:
            query = query.where(columns.error.is_not(None))
        for rows in self.pages(query, columns.number, _PAGE):
            yield from (StoredRow(**row._asdict()) for row in rows)

    def errors(self, name: str) -> dict[str, int]:
        """How many rows were not published for each reason, the most first."""
        columns = BATCH_ROWS.c
        return self._count_by(columns.error, columns.batch == name, columns.error.is_not(None))

    # Replays: their letters.

    def begin(
        self, batch: Batch, wanted: DeadLetterFilter | Sequence[int], at_most: int | None = None
    ) -> None:
        """Stores a replay and its letters, oldest first, in one transaction. Raises ``NotFound`` if
        no letter matches."""
        letters = DEAD_LETTERS.c
        columns: tuple[Any, ...] = (letters.seq, letters.id, letters.dead_at)
        with self.writing() as connection:
            connection.execute(insert(BATCHES).values(_to_row(batch)))
            if isinstance(wanted, DeadLetterFilter):
                oldest = replace(wanted, oldest=True, limit=None, offset=0)
                query = Search(connection, oldest).page(*columns)
            else:
                query = select(*columns).where(letters.seq.in_(wanted))
                query = query.order_by(letters.dead_at, letters.seq)
            found = query.limit(at_most).subquery()
            order = (found.c.dead_at, found.c.seq)
            number = cast(func.row_number().over(order_by=order), BigInteger)
            chosen = select(literal(batch.name), number, found.c.seq, found.c.id, literal(""))
            names = ["batch", "number", "dead_seq", "id", "note"]
            connection.execute(insert(REPLAY_LETTERS).from_select(names, chosen))
            count = select(func.count()).where(REPLAY_LETTERS.c.batch == batch.name)
            total = int(connection.execute(count).scalar_one())
            if not total:
                raise NotFound("no dead letter matches")
            connection.execute(_update_batch(batch.name).values(total=total))

    def letters(
        self,
        name: str,
        numbers: Sequence[int] = (),
        *,
        after: int = 0,
        result: str | None = None,
        limit: int | None = None,
    ) -> list[ReplayLetter]:
        """Lists a replay's letters in order: those with these ``numbers``, or those ``after``
        one."""
        columns = REPLAY_LETTERS.c
        wanted = columns.number.in_(numbers) if numbers else columns.number > after
        query = select(REPLAY_LETTERS).where(columns.batch == name, wanted)
        if result is not None:
            query = query.where(columns.result == result)
        return self._letters(query.order_by(columns.number).limit(limit))

    def open_letters(self, name: str) -> list[ReplayLetter]:
        """A page of the letters that a replay has taken and that have no result yet."""
        columns = REPLAY_LETTERS.c
        query = select(REPLAY_LETTERS).where(columns.batch == name, columns.result.is_(None))
        query = query.where(columns.generation.is_not(None)).order_by(columns.number)
        return self._letters(query.limit(_PAGE))

    def of_letter(self, seq: int) -> list[tuple[ReplayLetter, Batch]]:
        """The replays that included one dead letter, oldest first."""
        query = select(REPLAY_LETTERS).join(BATCHES, BATCHES.c.name == REPLAY_LETTERS.c.batch)
        query = query.where(REPLAY_LETTERS.c.dead_seq == seq)
        letters = self._letters(query.order_by(BATCHES.c.created_at, REPLAY_LETTERS.c.number))
        return [(letter, self.get(letter.batch)) for letter in letters]

    def generations(self, ids: Collection[str]) -> dict[str, list[ReplayLetter]]:
        """For each id, the letters that replays have taken as its generations."""
        with self.reading() as connection:
            return _generations(connection, ids)

    def letter_channels(self, name: str, *, only_urgent: bool) -> set[str]:
        """The channels of a replay's letters, or of those that have the priority urgent."""
        own, dead = REPLAY_LETTERS.c, DEAD_LETTERS.c
        query = select(dead.channel).join_from(
            REPLAY_LETTERS, DEAD_LETTERS, dead.seq == own.dead_seq
        )
        query = query.where(own.batch == name).distinct()
        if only_urgent:
            query = query.where(dead.priority == "urgent")
        with self.reading() as connection:
            return set(connection.scalars(query))

    def archived(self, seqs: Collection[int]) -> dict[int, ArchivedLetter]:
        """The dead letters with these numbers, by number, the oldest first."""
        columns = DEAD_LETTERS.c
        query = select(DEAD_LETTERS).where(columns.seq.in_(seqs))
        with self.reading() as connection:
            found = connection.execute(query.order_by(columns.dead_at, columns.seq))
            return {row.seq: from_row(row._asdict()) for row in found}

    def deaths(self, ids: Collection[str]) -> dict[str, list[tuple[int, datetime]]]:
        """For each id, the generation and the time of each of its dead letters."""
        columns = DEAD_LETTERS.c
        query = select(columns.id, columns.generation, columns.dead_at).where(columns.id.in_(ids))
        found: dict[str, list[tuple[int, datetime]]] = {}
        with self.reading() as connection:
            for row in connection.execute(query):
                found.setdefault(row.id, []).append((row.generation, instant(row.dead_at)))
        return found

    def last_deaths(self, ids: Collection[str]) -> dict[str, tuple[int, str]]:
        """Of each id in the archive the highest generation, and the reason of its death."""
        columns = DEAD_LETTERS.c
        query = select(columns.id, columns.generation, columns.reason).where(columns.id.in_(ids))
        with self.reading() as connection:
            found = connection.execute(query.order_by(columns.generation, columns.seq))
            return {row.id: (row.generation, row.reason) for row in found}

    def waiting_in(self, seqs: Collection[int]) -> dict[int, list[str]]:
        """For each dead letter, the names of the unfinished replays in which it waits."""
        columns = REPLAY_LETTERS.c
        query = select(columns.dead_seq, columns.batch)
        query = query.join(BATCHES, BATCHES.c.name == columns.batch)
        query = query.where(columns.dead_seq.in_(seqs), columns.result.is_(None))
        query = query.where(BATCHES.c.state.in_((RUNNING, PAUSED)))
        found: dict[int, list[str]] = {}
        with self.reading() as connection:
            for seq, name in connection.execute(query):
                found.setdefault(seq, []).append(name)
        return found

    def take_letters(
        self, letters: Sequence[ReplayLetter], again: Collection[int] = ()
    ) -> dict[int, TakeResult]:
        """Takes each letter as its ``generation``, unless another replay has it. Idempotent.

        Letters whose numbers are in ``again`` are taken even if an earlier replay has sent them.
        Returns the answers by number.
        """
        with self.writing() as connection:
            lock_replays(connection)
            by_id = _generations(connection, {letter.id or "" for letter in letters})
            answers: dict[int, TakeResult] = {}
            new = []
            dismissed = _dismissed(connection, letters)
            for letter in letters:
                if (letter.batch, letter.number) in dismissed:
                    answers[letter.number] = TakeResult(is_dismissed=True)
                    continue
                taken = by_id.setdefault(letter.id or "", [])
                answer = answers[letter.number] = _decide_take(
                    letter, letter.number in again, taken
                )
                if not answer.other and not answer.before:
                    taken.append(replace(letter, generation=answer.generation))
                    new.append(
                        _letter_key(letter) | {"generation": answer.generation, "at": _now()}
                    )
            if new:
                names = ("generation", "at")
                connection.execute(_UPDATE_LETTER.values({n: bindparam(n) for n in names}), new)
        return answers

    def record_results(self, letters: Sequence[ReplayLetter]) -> None:
        """Stores the letters' results; ``sent`` is never overwritten. A letter that is stored
        without a generation is free for another replay to take."""
        if not letters:
            return
        names = ("generation", "result", "other", "note")
        notes = [
            _letter_key(letter)
            | {name: getattr(letter, name) for name in names}
            | {"note": clean(letter.note), "at": _now()}
            for letter in letters
        ]
        change = _UPDATE_LETTER.where(REPLAY_LETTERS.c.result.is_distinct_from(SENT))
        values: dict[str, Any] = {name: bindparam(name) for name in (*names, "at")}
        seqs = [letter.dead_seq for letter in letters if letter.result == SENT]
        with self.writing() as connection:
            lock_replays(connection)  # A dismissal changes these rows in another order.
            connection.execute(change.values(values), notes)
            if seqs:
                sent = update(DEAD_LETTERS).where(DEAD_LETTERS.c.seq.in_(seqs))
                connection.execute(sent.values(state=REPLAYED))

    def end_replay(self, name: str, left_out: str = "", note: str = "") -> None:
        """Deletes the replay's corrections, which are personal data. ``left_out``, if given,
        becomes the result of the letters that were never taken."""
        columns = REPLAY_LETTERS.c
        rest = update(REPLAY_LETTERS).where(columns.batch == name, columns.result.is_(None))
        rest = rest.where(columns.generation.is_(None))
        with self.writing() as connection:
            if left_out:
                connection.execute(rest.values(result=left_out, note=note, at=_now()))
            connection.execute(_update_batch(name).values(corrections=None))

    def results(self, name: str) -> dict[str, int]:
        """Counts a replay's letters by result, "" for none yet; the largest count first."""
        columns = REPLAY_LETTERS.c
        return self._count_by(func.coalesce(columns.result, ""), columns.batch == name)

    def others(self, name: str) -> dict[str, int]:
        """Counts the letters that other replays had taken, by replay; the largest count first."""
        columns = REPLAY_LETTERS.c
        return self._count_by(columns.other, columns.batch == name, columns.other.is_not(None))

    def _count_by(self, value: Any, *conditions: Any) -> dict[str, int]:
        count = func.count().label("number")
        query = select(value.label("value"), count).where(*conditions).group_by("value")
        with self.reading() as connection:
            found = connection.execute(query.order_by(count.desc(), "value"))
            return {row.value: row.number for row in found}

    def _batches(self, query: Select[Any]) -> list[Batch]:
        with self.reading() as connection:
            return [_to_batch(row._asdict()) for row in connection.execute(query)]

    def _letters(self, query: Select[Any]) -> list[ReplayLetter]:
        with self.reading() as connection:
            return [_to_letter(row._asdict()) for row in connection.execute(query)]


def _decide_take(wanted: ReplayLetter, again: bool, taken: Sequence[ReplayLetter]) -> TakeResult:
    """Decides whether a letter may be taken, given the letters already ``taken`` for its id."""
    generation = wanted.generation or 0
    for letter in taken:
        if (letter.batch, letter.number) == (wanted.batch, wanted.number):
            return TakeResult(generation=letter.generation or generation, before=True)
    if any(letter.batch == wanted.batch for letter in taken):
        return TakeResult(other=wanted.batch)
    later = [letter for letter in taken if (letter.generation or 0) >= generation]
    for letter in reversed(later):
        if not again or letter.result is None:
            return TakeResult(other=letter.batch)
    return TakeResult(
        generation=max([generation, *(1 + (letter.generation or 0) for letter in later)])
    )


def _dismissed(connection: Connection, letters: Sequence[ReplayLetter]) -> set[tuple[str, int]]:
    columns = REPLAY_LETTERS.c
    wanted = columns.dead_seq.in_([each.dead_seq for each in letters]), columns.result == DISMISSED
    found = connection.execute(select(columns.batch, columns.number).where(*wanted))
    return {(row.batch, row.number) for row in found}


def _generations(connection: Connection, ids: Collection[str]) -> dict[str, list[ReplayLetter]]:
    columns = REPLAY_LETTERS.c
    query = select(REPLAY_LETTERS).where(columns.id.in_(ids), columns.generation.is_not(None))
    found: dict[str, list[ReplayLetter]] = {}
    for row in connection.execute(query.order_by(columns.generation)):
        letter = _to_letter(row._asdict())
        found.setdefault(letter.id or "", []).append(letter)
    return found


def _find(connection: Connection, name: str, *, lock: bool = False) -> Batch | None:
    query = select(BATCHES).where(BATCHES.c.name == name)
    row = connection.execute(query.with_for_update() if lock else query).one_or_none()
    return _to_batch(row._asdict()) if row else None


def _update_batch(name: str) -> Any:
    return update(BATCHES).where(BATCHES.c.name == name)


def _letter_key(letter: ReplayLetter) -> dict[str, Any]:
    return {"at_batch": letter.batch, "at_number": letter.number}


def _to_row(batch: Batch) -> dict[str, Any]:
    values = {column.name: getattr(batch, column.name) for column in BATCHES.columns}
    for name in _JSON:
        values[name] = None if values[name] is None else json.dumps(dict(values[name]))
    values["beat_at"] = batch.beat_at and micros(batch.beat_at)
    return values | {"actor": clean(batch.actor), "created_at": _now(), "changed_at": _now()}


def _to_batch(row: Mapping[str, Any]) -> Batch:
    values = dict(row) | {name: instant(row[name]) for name in _TIMES}
    return Batch(**values | {name: row[name] and json.loads(row[name]) for name in _JSON})


def _to_letter(row: Mapping[str, Any]) -> ReplayLetter:
    return ReplayLetter(**dict(row) | {"at": instant(row["at"])})


def _now() -> int:
    return micros(site_now())
