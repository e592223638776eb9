"""Lists and counts dead letters (notifications that were given up) for the web console.

A page must load quickly however many letters match. So these queries do not read the letters'
content, and count only up to a given limit. ``freeze`` fixes a selection while an operator confirms
an action on it.
"""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, tzinfo

from sqlalchemy import Connection, func, select

from notify.core.kinds import Kind, kind_from_labels
from notify.core.time.times import instant
from notify.stores.archive.database import Database, avoid_sorting
from notify.stores.archive.letters.search import DeadLetterFilter, Search
from notify.stores.archive.records.rows import QUARTER_HOUR
from notify.stores.archive.schema import DEAD_LETTERS


@dataclass(frozen=True, kw_only=True, slots=True)
class LetterSummary:
    """What a list shows of a dead letter. ``recipient`` is not masked."""

    seq: int
    id: str | None
    dead_at: datetime
    channel: str | None
    recipient: str | None
    provider: str | None
    reason: str
    code: str | None
    state: str
    labels: Mapping[str, str]

    @property
    def kind(self) -> Kind:
        return kind_from_labels(self.id or "", self.channel, self.labels)


@dataclass(frozen=True, kw_only=True, slots=True)
class LetterPage:
    """A page of ``letters``, with counts by value for the console's filters.

    The counts cover ``counted`` matching letters, beginning with the page's first. ``counts`` has a
    counter for each of the keys reason, provider, template and day; "" stands for no value.
    """

    letters: Sequence[LetterSummary]
    counted: int
    counts: Mapping[str, Counter[str]]


def browse(
    archive: Database, wanted: DeadLetterFilter, *, count: int, zone: tzinfo = UTC
) -> LetterPage:
    """Returns the filter's page, and counts at most ``count`` letters in the same pass.

    Days are those of ``zone``. Raises ``NotFound`` if the filter's ``after``, the number of the
    previous page's last letter, is unknown.
    """
    columns = DEAD_LETTERS.c
    # First read the columns to count by (``facets``), and then the other columns for the page's
    # letters only. Times are read as quarter hours, each of which lies within one day in any time
    # zone.
    facets = (columns.reason, columns.provider, columns.template, columns.dead_at // QUARTER_HOUR)
    with archive.reading() as connection:
        search = _search(connection, replace(wanted, limit=count))
        query = search.page(columns.seq, *facets).where(*search.after(connection))
        found = [tuple(row) for rows in connection.execute(query).partitions(200) for row in rows]
        seqs = [row[0] for row in found[: wanted.limit]]
        shown = select(*(columns[name] for name in LetterSummary.__annotations__))
        letters = {
            row.seq: LetterSummary(
                **row._asdict()
                | {"dead_at": instant(row.dead_at), "labels": json.loads(row.labels)}
            )
            for row in connection.execute(shown.where(columns.seq.in_(seqs)))
        }
    counts = {name: Counter[str]() for name in ("reason", "provider", "template", "day")}
    quarters = {row[-1] for row in found}
    days = {each: _day(instant(each * QUARTER_HOUR), zone) for each in quarters}
    for values, number in Counter((*row[1:-1], days[row[-1]]) for row in found).items():
        for counter, value in zip(counts.values(), values, strict=True):
            counter[value or ""] += number
    page = [letters[seq] for seq in seqs if seq in letters]
    return LetterPage(letters=page, counted=len(found), counts=counts)


def _day(time: datetime, zone: tzinfo) -> str:
    with suppress(OverflowError):  # A publisher may have sent a time near the year 1 or 9999.
        time = time.astimezone(zone)
    return time.date().isoformat()


def freeze(
    archive: Database, wanted: DeadLetterFilter, at_most: int
) -> tuple[DeadLetterFilter, int]:
    """Returns a filter for only the letters that match now, and the number of those letters.

    It covers the ``at_most`` oldest matches. The filter is narrowed to their time range and their
    highest number, so that letters that are archived later do not match it.
    """
    with archive.reading() as connection:
        search = _search(connection, replace(wanted, oldest=True, limit=at_most))
        found = search.page(DEAD_LETTERS.c.seq, DEAD_LETTERS.c.dead_at).subquery()
        times = func.min(found.c.dead_at), func.max(found.c.dead_at) + 1
        query = select(func.count(), func.max(found.c.seq), *times)
        number, last, since, until = (each or 0 for each in connection.execute(query).one())
    return replace(wanted, up_to=last, since=instant(since), until=instant(until)), number


def last_number(archive: Database) -> int:
    """Returns the number of the letter that was archived last, or 0."""
    with archive.reading() as connection:
        return connection.scalar(select(func.max(DEAD_LETTERS.c.seq))) or 0


def _search(connection: Connection, wanted: DeadLetterFilter) -> Search:
    """Builds the search for a filter, and makes PostgreSQL use the covering index if it should.

    ``search.covered`` says that the search should use that index. PostgreSQL takes no index hints.
    But the covering index, ``schema.FACETS``, is the only one that needs no sorting, so
    discouraging sorts selects it.
    """
    search = Search(connection, wanted)
    if search.covered:
        avoid_sorting(connection)
    return search
