"""Which dead letters are meant, and the query that finds them by one index.

SQLite knows nothing of how often a value occurs, so the query tells it where to begin: with the
condition that leaves the least to look at. The others are written so that no index fits them.
PostgreSQL gets the same: it has its statistics, but trusts them where a list is short.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    FromClause,
    Integer,
    Select,
    Text,
    and_,
    exists,
    func,
    literal,
    or_,
    select,
)
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

from notify.archive.letters import clean, label_pair, micros
from notify.archive.schema import DEAD_LETTERS, LABELS
from notify.core.notification import CHANNELS
from notify.errors import NotFound
from notify.recipients.spelling import digest

# What a search can begin with, the narrowest first as a rule; channel and reason have an index
# together.
BEGINNINGS: Final = {
    "id": ("id",),
    "recipient": ("recipient",),
    "labels": ("labels",),
    **{name: (name,) for name in ("batch", "schedule", "template", "code")},
    "channel, reason": ("channel", "reason"),
    **{name: (name,) for name in ("provider", "state")},
}
_EQUAL: Final = (
    *("id", "batch", "schedule", "template", "code", "channel", "reason", "provider", "state"),
)
_MOST: Final = 2**63 - 1
# What has more is not narrow. So many entries of an index are counted in a millisecond.
_MANY: Final = 5000

COUNTABLE: Final = (
    *("reason", "provider", "channel", "code", "template", "batch", "schedule", "state"),
    "priority",
)
SPANS: Final = {"day": 86_400, "hour": 3_600}
LABEL: Final = "label."
# An index of these has only the letters with a value.
_SPARSE: Final = ("code", "template", "batch", "schedule")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, kw_only=True, slots=True)
class Filter:
    """Dead letters that match all of what is given; ``since`` <= dead_at < ``until``.

    An empty value means: without one. ``recipient`` matches however it is written; ``labels`` are
    names and values, all of which a letter must have. ``text`` stands somewhere in subject, body,
    data or detail, in capital or small letters, within a word too: every letter that matches the
    rest is looked at. ``begin``, one of ``BEGINNINGS``, is where the search begins; it is found
    out where it is not given. The others concern lists only: ``limit`` and ``offset``, or
    ``after``, the number of the last letter of the page before; ``oldest`` first.
    """

    channel: str | None = None
    reason: str | None = None
    provider: str | None = None
    id: str | None = None
    recipient: str | None = None
    state: str | None = None
    code: str | None = None
    schedule: str | None = None
    batch: str | None = None
    template: str | None = None
    labels: tuple[tuple[str, str], ...] = ()
    text: str | None = None
    since: datetime | None = None
    until: datetime | None = None
    begin: str | None = None
    limit: int | None = 50
    offset: int = 0
    after: int | None = None
    oldest: bool = False


class Search:
    """A filter as queries. ``begin`` is where they begin, "" where no index helps."""

    def __init__(self, connection: Connection, wanted: Filter) -> None:
        self._wanted = wanted
        self._labels = wanted.labels
        self.begin = wanted.begin or self._narrowest(connection)
        letters = DEAD_LETTERS.c
        self._source: FromClause = DEAD_LETTERS
        self._when: ColumnElement[int] = letters.dead_at
        self._seq: ColumnElement[int] = letters.seq
        if self.begin == "labels":
            self._source = LABELS.join(DEAD_LETTERS, LABELS.c.dead_seq == letters.seq)
            self._when, self._seq = LABELS.c.dead_at, LABELS.c.dead_seq
        self._conditions = self._written()

    @property
    def is_by_time_alone(self) -> bool:
        """Whether letters are meant whatever they are; those without a value are something too."""
        return not self._conditions

    def letters(self, *columns: Any) -> Select[Any]:
        """These columns of all that are meant."""
        query = select(*columns).select_from(self._source)
        return query.where(*self._conditions, *self.within(self._when))

    def page(self, *columns: Any) -> Select[Any]:
        """The same in order, and as many as the filter says."""
        wanted, query = self._wanted, self.letters(*columns)
        if wanted.oldest:
            query = query.order_by(self._when, self._seq)
        else:
            query = query.order_by(self._when.desc(), self._seq.desc())
        query = query.limit(wanted.limit)
        return query.offset(min(wanted.offset, _MOST)) if wanted.offset else query

    def beyond(self, dead_at: int, seq: int) -> ColumnElement[bool]:
        """What comes after this letter in that order."""
        if self._wanted.oldest:
            later = or_(self._when > dead_at, self._seq > seq)
            return and_(self._when >= dead_at, later)
        return and_(self._when <= dead_at, or_(self._when < dead_at, self._seq < seq))

    def within(self, when: ColumnElement[int]) -> list[ColumnElement[bool]]:
        since, until = self._wanted.since, self._wanted.until
        found = [] if since is None else [when >= micros(since)]
        return found if until is None else [*found, when < micros(until)]

    def _written(self) -> list[ColumnElement[bool]]:
        wanted, letters = self._wanted, DEAD_LETTERS.c
        first = BEGINNINGS.get(self.begin, ())

        def column(name: str, field: str) -> ColumnElement[Any]:
            """Without an index, unless the search begins with it."""
            begins = field in first and getattr(wanted, field)
            return letters[name] if begins else func.coalesce(letters[name], "")

        found = [
            column(name, name) == clean(value)
            for name in _EQUAL
            if (value := getattr(wanted, name)) is not None
        ]
        if wanted.recipient is not None:
            found.append(column("recipient_key", "recipient").in_(_keys(wanted.recipient)))
        for number, label in enumerate(self._labels):
            if number == 0 and self.begin == "labels":
                found += _is_label(LABELS, label)
            else:
                other = LABELS.alias()
                same = (other.c.dead_seq == letters.seq, other.c.dead_at == letters.dead_at)
                found.append(exists().where(*_is_label(other, label), *same))
        if wanted.text:
            text = clean(wanted.text.casefold())
            found.append(_Position(letters.words, literal(text, Text)) > 0)
        return found

    def _narrowest(self, connection: Connection) -> str:
        """With what to begin; of the labels, the rarest becomes the first."""
        wanted = self._wanted
        found = [
            name
            for name, fields in BEGINNINGS.items()
            if any(getattr(wanted, field) for field in fields)
        ]
        if "id" in found or len(found) + len(wanted.labels[1:]) < 2:
            return next(iter(found), "")

        def size(query: Select[Any]) -> int:
            some = query.limit(_MANY).subquery()
            return int(connection.execute(select(func.count()).select_from(some)).scalar_one())

        sizes = {name: size(self._entries(name)) for name in found if name != "labels"}
        if wanted.labels:
            dead_at = LABELS.c.dead_at
            labels = {
                each: size(select(dead_at).where(*_is_label(LABELS, each), *self.within(dead_at)))
                for each in wanted.labels
            }
            self._labels = tuple(sorted(labels, key=labels.__getitem__))
            sizes["labels"] = min(labels.values())
        # Of those that have many, the one that has the fewest as a rule.
        return min(found, key=sizes.__getitem__)

    def _entries(self, begin: str) -> Select[Any]:
        """What a search would look at that began so."""
        wanted, letters = self._wanted, DEAD_LETTERS.c
        query = select(letters.dead_at).where(*self.within(letters.dead_at))
        if begin == "recipient":
            return query.where(letters.recipient_key.in_(_keys(wanted.recipient or "")))
        given = {name: getattr(wanted, name) for name in BEGINNINGS[begin]}
        return query.where(*(letters[name] == clean(each) for name, each in given.items() if each))


def count_by(connection: Connection, field: str, wanted: Filter) -> dict[str, int]:
    """The most first, days and hours in their order; "" where there is no value."""
    if field not in (*COUNTABLE, *SPANS) and not field.startswith(LABEL):
        known = ", ".join((*COUNTABLE, *SPANS, f"{LABEL}NAME"))
        raise NotFound(f"{field}: must be one of {known}")
    search, number = Search(connection, wanted), func.count()
    if field in SPANS:
        seconds = SPANS[field]
        span = (DEAD_LETTERS.c.dead_at // (seconds * 1_000_000)).label("span")
        style = "%Y-%m-%d" if field == "day" else "%Y-%m-%d %H:00"
        found = connection.execute(search.letters(span, number).group_by("span").order_by("span"))
        return {
            f"{_EPOCH + timedelta(seconds=key * seconds):{style}}": count for key, count in found
        }
    if field.startswith(LABEL):
        name, _ = label_pair(field.removeprefix(LABEL), "")
        labels = LABELS.alias("counted")
        if search.is_by_time_alone:
            query = select(labels.c.value, number).where(*search.within(labels.c.dead_at))
        else:
            query = search.letters(labels.c.value, number)
            query = query.where(labels.c.dead_seq == DEAD_LETTERS.c.seq)
        query = query.where(labels.c.name == name).group_by(labels.c.value)
    else:
        column = DEAD_LETTERS.c[field]
        query = search.letters(column, number).group_by(column)
        if field not in _SPARSE or search.begin:
            return _most_first(connection.execute(query))
        # The column's index is enough to count these.
        query = query.where(column.is_not(None))
    rows = [(value, count) for value, count in connection.execute(query)]
    total = connection.execute(search.letters(number)).scalar_one()
    return _most_first([*rows, ("", total - sum(count for _, count in rows))])


def _most_first(found: Iterable[Any]) -> dict[str, int]:
    """Equal numbers by their values: in the order of characters, whatever the database's is."""
    counts: Counter[str] = Counter()
    for value, count in found:
        counts[value or ""] += count
    some = ((value, count) for value, count in counts.items() if count > 0)
    return dict(sorted(some, key=lambda each: (-each[1], each[0])))


def _is_label(table: FromClause, label: tuple[str, str]) -> tuple[ColumnElement[bool], ...]:
    name, value = label_pair(*label)
    return table.c.name == name, table.c.value == value


def _keys(recipient: str) -> list[str]:
    """What stands for it in each of the channels, and where the channel is not known; for none
    at all, no key too."""
    found = [digest(channel, recipient) for channel in ("", *CHANNELS)]
    return found if recipient else ["", *found]


class _Position(FunctionElement[int]):
    """Where in a text another one stands, 0 for nowhere; LIKE has limits that a text has not."""

    inherit_cache = True
    type = Integer()


@compiles(_Position)
def _on_sqlite(element: _Position, compiler: SQLCompiler, **options: Any) -> str:
    return f"instr({compiler.process(element.clauses, **options)})"


@compiles(_Position, "postgresql")
def _on_postgresql(element: _Position, compiler: SQLCompiler, **options: Any) -> str:
    return f"strpos({compiler.process(element.clauses, **options)})"
