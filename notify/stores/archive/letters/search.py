"""Builds the SQL queries that find or count dead letters (failed notifications) by a filter.

The table has an index for most fields of the filter, and a query is fast only if it reads the most
selective of them. SQLite does not know how often a value occurs, so ``Search`` chooses the index
itself, by counting a limited number of entries in each. It wraps the other columns in expressions,
so that the planner cannot use their indexes. PostgreSQL gets the same queries: it has statistics,
but relies on them too much when a query has a small limit.

If all the filter's values are common, no index is selective. The query then scans ``FACETS``, a
covering index of the filterable columns, which is quicker than reading the rows.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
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

from notify.core.channels import CHANNELS
from notify.core.labels import SECRET_LABEL
from notify.core.lifecycle.status import INTENDED_REASONS
from notify.core.time.times import EPOCH, micros
from notify.errors import NotFound
from notify.formats.recipients import hash_recipient
from notify.stores.archive.columns import clean, indexed
from notify.stores.archive.letters.rows import OPEN, label_pair
from notify.stores.archive.schema import DEAD_LETTERS, FACETS, LABELS

# The indexes that can drive a search, with their fields, from the usually most selective to the
# least. Channel and reason share an index.
INDEXES: Final = {
    "id": ("id",),
    "recipient": ("recipient",),
    "labels": ("labels",),
    **{name: (name,) for name in ("batch", "schedule", "template", "code")},
    "channel, reason": ("channel", "reason"),
    **{name: (name,) for name in ("provider", "state")},
}
_EXACT_FIELDS: Final = (
    *("id", "batch", "schedule", "template", "code", "channel", "reason", "provider", "state"),
)
_MAX_OFFSET: Final = 2**63 - 1
# Counting an index's entries stops here, which takes about a millisecond.
_MAX_COUNTED: Final = 5000

# What ``count_by`` can group by: a column, a span of time (with its seconds), or a label, whose
# name follows the prefix ``LABEL``.
COUNTABLE: Final = (
    *("reason", "provider", "channel", "code", "template", "batch", "schedule", "state"),
    "priority",
)
SPANS: Final = {"day": 86_400, "hour": 3_600}
LABEL: Final = "label."
# These columns have partial indexes, which hold only the letters with a value.
_SPARSE: Final = ("code", "template", "batch", "schedule")


@dataclass(frozen=True, kw_only=True, slots=True)
class SecretLetters:
    """Describes the letters whose content is secret, so that a text search must not match it.

    These are the letters with one of the ``templates`` or ``channels`` and, with
    ``finished_email``, emails that were submitted as MIME. Urgent letters and those labelled as
    secret always count.
    """

    templates: tuple[str, ...]
    channels: tuple[str, ...]
    finished_email: bool

    def condition(self) -> ColumnElement[bool]:
        letters = DEAD_LETTERS.c
        # The keys are searched as text in the stored JSON. The key "urgent" marks a message of an
        # urgent broadcast whose size has lowered its priority. A false match merely hides one more
        # letter.
        keys = SECRET_LABEL, "urgent", *(["mime"] if self.finished_email else [])
        stored = func.coalesce(letters.notification, "")
        return or_(
            func.coalesce(letters.priority, "") == "urgent",
            func.coalesce(letters.template, "").in_([*map(indexed, self.templates)]),
            func.coalesce(letters.channel, "").in_(self.channels),
            *(_Position(stored, literal(f'"{key}":', Text)) > 0 for key in keys),
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class DeadLetterFilter:
    """Selects the dead letters that match all given fields, with ``since <= dead_at < until``.

    An empty string selects letters without a value. ``recipient`` is compared in its normalized
    form. A letter must have all ``labels``. ``up_to`` is a letter's number, and leaves out those
    archived after it. ``needs_attention`` selects the letters that nobody has dealt with yet,
    except those that were held back on purpose (``INTENDED_REASONS``), such as cancelled and
    suppressed ones. ``except_codes`` is a tuple of error codes and a time in epoch seconds, and
    leaves out the letters that have died with one of these codes since then.

    ``text`` is a case-insensitive substring of subject, body, data or detail (the error's text). It
    has no index, so every letter that matches the rest is read. In the letters that ``secrets``
    describes, only the detail is searched.

    The remaining fields are for paging: ``limit`` with either ``offset`` or ``after``, the number
    of the previous page's last letter. The newest letters come first unless ``oldest`` is set.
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
    up_to: int | None = None
    needs_attention: bool | None = None
    limit: int | None = 50
    offset: int = 0
    after: int | None = None
    oldest: bool = False
    except_codes: tuple[tuple[str, ...], float] | None = None
    secrets: SecretLetters | None = None


class Search:
    """Builds the queries for one filter.

    ``index`` is the key in ``INDEXES`` of the index that they read, or "" if none helps.
    ``covered`` is true if they check their conditions in the covering index ``FACETS``.
    """

    def __init__(self, connection: Connection, wanted: DeadLetterFilter) -> None:
        # ``OPEN`` is the state of a letter that nobody has dealt with. Naming it lets the search
        # use the index of states.
        if wanted.needs_attention and wanted.state is None:
            wanted = replace(wanted, state=OPEN)
        self._filter = wanted
        self._labels = wanted.labels
        self.index, common = self._choose_index(connection)
        # If even the best index has many matches, use ``FACETS``, unless the filter needs a column
        # that it lacks: the text, the recipient or the id.
        self.covered = common and not wanted.text and wanted.recipient is wanted.id is None
        if self.covered and self.index != "labels":
            self.index = ""
        letters = DEAD_LETTERS.c
        self._source: FromClause = DEAD_LETTERS
        self._dead_at: ColumnElement[int] = letters.dead_at
        self._seq: ColumnElement[int] = letters.seq
        if self.index == "labels":
            # Labels have a table of their own, which repeats each letter's time and number
            # (``seq``). Sorting by those copies follows that table's key.
            same = LABELS.c.dead_seq == letters.seq
            if self.covered:
                # ``FACETS`` begins with the time, so the join needs the time to use it.
                same &= LABELS.c.dead_at == letters.dead_at
            self._source = LABELS.join(DEAD_LETTERS, same)
            self._dead_at, self._seq = LABELS.c.dead_at, LABELS.c.dead_seq
        self._conditions = self._build_conditions()

    @property
    def has_only_time_range(self) -> bool:
        """Whether the filter has no condition except its time range."""
        return not self._conditions

    def letters(self, *columns: Any) -> Select[Any]:
        """Selects these columns of all matching letters."""
        query = select(*columns).select_from(self._source)
        if self.covered:
            query = query.with_hint(DEAD_LETTERS, f"INDEXED BY {FACETS.name}", "sqlite")
        return query.where(*self._conditions, *self.within(self._dead_at))

    def page(self, *columns: Any) -> Select[Any]:
        """Selects these columns in the filter's order, with its limit and offset."""
        wanted, query = self._filter, self.letters(*columns)
        if wanted.oldest:
            query = query.order_by(self._dead_at, self._seq)
        else:
            query = query.order_by(self._dead_at.desc(), self._seq.desc())
        query = query.limit(wanted.limit)
        return query.offset(min(wanted.offset, _MAX_OFFSET)) if wanted.offset else query

    def after(self, connection: Connection) -> list[ColumnElement[bool]]:
        """Returns the condition for the filter's ``after``, if it has one. Raises ``NotFound``."""
        seq = self._filter.after
        if seq is None:
            return []
        last = select(DEAD_LETTERS.c.dead_at).where(DEAD_LETTERS.c.seq == seq)
        dead_at = connection.scalar(last) if seq <= _MAX_OFFSET else None
        if dead_at is None:
            raise NotFound(f"there is no dead letter {seq}")
        return [self.beyond(dead_at, seq)]

    def beyond(self, dead_at: int, seq: int) -> ColumnElement[bool]:
        """Returns the condition for letters that follow this one in the filter's order."""
        if self._filter.oldest:
            later = or_(self._dead_at > dead_at, self._seq > seq)
            return and_(self._dead_at >= dead_at, later)
        return and_(self._dead_at <= dead_at, or_(self._dead_at < dead_at, self._seq < seq))

    def within(self, dead_at: ColumnElement[int]) -> list[ColumnElement[bool]]:
        """Returns the conditions for the filter's time range."""
        since, until = self._filter.since, self._filter.until
        found = [] if since is None else [dead_at >= micros(since)]
        return found if until is None else [*found, dead_at < micros(until)]

    def _build_conditions(self) -> list[ColumnElement[bool]]:
        wanted, letters = self._filter, DEAD_LETTERS.c
        index_fields = INDEXES.get(self.index, ())

        def column(name: str, field: str) -> ColumnElement[Any]:
            """Wraps the column so that no index fits it, unless the chosen index has it."""
            usable = (self.covered or field in index_fields) and getattr(wanted, field)
            return letters[name] if usable else func.coalesce(letters[name], "")

        found = [
            # ``indexed`` cleans and cuts a value in the same way as the stored ones.
            column(name, name) == indexed(value)
            for name in _EXACT_FIELDS
            if (value := getattr(wanted, name)) is not None
        ]
        if wanted.recipient is not None:
            found.append(
                column("recipient_key", "recipient").in_(_recipient_keys(wanted.recipient))
            )
        for number, label in enumerate(self._labels):
            # The rarest label is checked in the joined table, and any other in a subquery.
            if number == 0 and self.index == "labels":
                found += _is_label(LABELS, label)
            else:
                other = LABELS.alias()
                same = (other.c.dead_seq == letters.seq, other.c.dead_at == letters.dead_at)
                found.append(exists().where(*_is_label(other, label), *same))
        if wanted.needs_attention:
            # Appending an empty string keeps the planner from using these columns' indexes instead
            # of the chosen one.
            found.append(letters.state + "" == OPEN)
            found.append((letters.reason + "").not_in([*map(str, INTENDED_REASONS)]))
        if wanted.except_codes:
            codes, since = wanted.except_codes
            is_earlier = letters.dead_at + 0 < round(since * 1e6)
            found.append(func.coalesce(letters.code, "").not_in(codes) | is_earlier)
        if wanted.up_to is not None:
            found.append(letters.seq + 0 <= wanted.up_to)
        if wanted.text:
            # The column ``words`` has the letter's searchable text, case-folded.
            text = clean(wanted.text.casefold())
            found.append(_Position(letters.words, literal(text, Text)) > 0)
            if wanted.secrets:
                in_detail = _Position(func.lower(letters.detail), literal(text, Text)) > 0
                found.append(in_detail | ~wanted.secrets.condition())
        return found

    def _choose_index(self, connection: Connection) -> tuple[str, bool]:
        """Returns the most selective index, and whether even that one has many matching entries.

        The flag is true only if there are other conditions to check those entries against. As a
        side effect, the labels are sorted so that the rarest is first.
        """
        wanted = self._filter
        found = [
            name
            for name, fields in INDEXES.items()
            if any(getattr(wanted, field) for field in fields)
        ]
        # The conditions that no index is chosen for, such as that a field has no value.
        unindexed = [name for name in _EXACT_FIELDS if getattr(wanted, name) == ""]
        unindexed += ["needs_attention"] if wanted.needs_attention else []
        # Counting is needless if an id is given, no index fits, or there is only one condition.
        if "id" in found or not found or len([*found, *unindexed, *wanted.labels[1:]]) < 2:
            return next(iter(found), ""), False

        def size(query: Select[Any]) -> int:
            subset = query.limit(_MAX_COUNTED).subquery()
            return int(connection.execute(select(func.count()).select_from(subset)).scalar_one())

        sizes = {name: size(self._entries(name)) for name in found if name != "labels"}
        if wanted.labels:
            dead_at = LABELS.c.dead_at
            labels = {
                each: size(select(dead_at).where(*_is_label(LABELS, each), *self.within(dead_at)))
                for each in wanted.labels
            }
            self._labels = tuple(sorted(labels, key=labels.__getitem__))
            sizes["labels"] = min(labels.values())
        # In a tie, the index that is usually more selective wins.
        return min(found, key=sizes.__getitem__), min(sizes.values()) == _MAX_COUNTED

    def _entries(self, index: str) -> Select[Any]:
        """Selects the entries that a search through this index would read."""
        wanted, letters = self._filter, DEAD_LETTERS.c
        query = select(letters.dead_at).where(*self.within(letters.dead_at))
        if index == "recipient":
            return query.where(letters.recipient_key.in_(_recipient_keys(wanted.recipient or "")))
        values = {name: getattr(wanted, name) for name in INDEXES[index]}
        return query.where(
            *(letters[name] == indexed(each) for name, each in values.items() if each)
        )


def count_by(connection: Connection, field: str, wanted: DeadLetterFilter) -> dict[str, int]:
    """Counts letters by a field: days and hours in their order, otherwise largest count first."""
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
            f"{EPOCH + timedelta(seconds=key * seconds):{style}}": count for key, count in found
        }
    if field.startswith(LABEL):
        name, _ = label_pair(field.removeprefix(LABEL), "")
        labels = LABELS.alias("counted")
        if search.has_only_time_range:
            query = select(labels.c.value, number).where(*search.within(labels.c.dead_at))
        else:
            query = search.letters(labels.c.value, number)
            query = query.where(labels.c.dead_seq == DEAD_LETTERS.c.seq)
        query = query.where(labels.c.name == name).group_by(labels.c.value)
    else:
        column = DEAD_LETTERS.c[field]
        query = search.letters(column, number).group_by(column)
        if field not in _SPARSE or search.index:
            return _most_first(connection.execute(query))
        # The column's partial index can count the letters with a value. The rest is computed below.
        query = query.where(column.is_not(None))
    rows = [(value, count) for value, count in connection.execute(query)]
    total = connection.execute(search.letters(number)).scalar_one()
    return _most_first([*rows, ("", total - sum(count for _, count in rows))])


def _most_first(found: Iterable[Any]) -> dict[str, int]:
    """Sorts by count, then by value, independently of the database's collation."""
    counts: Counter[str] = Counter()
    for value, count in found:
        counts[value or ""] += count
    subset = ((value, count) for value, count in counts.items() if count > 0)
    return dict(sorted(subset, key=lambda each: (-each[1], each[0])))


def _is_label(table: FromClause, label: tuple[str, str]) -> tuple[ColumnElement[bool], ...]:
    name, value = label_pair(*label)
    return table.c.name == name, table.c.value == value


def _recipient_keys(recipient: str) -> list[str]:
    """Returns the recipient's hashes for each channel and for an unknown channel. An empty
    recipient also matches letters without a hash."""
    found = [hash_recipient(channel, recipient) for channel in ("", *CHANNELS)]
    return found if recipient else ["", *found]


class _Position(FunctionElement[int]):
    """The position of a substring, or 0. LIKE would limit the length of the pattern."""

    inherit_cache = True
    type = Integer()


@compiles(_Position)
def _on_sqlite(element: _Position, compiler: SQLCompiler, **options: Any) -> str:
    return f"instr({compiler.process(element.clauses, **options)})"


@compiles(_Position, "postgresql")
def _on_postgresql(element: _Position, compiler: SQLCompiler, **options: Any) -> str:
    return f"strpos({compiler.process(element.clauses, **options)})"
