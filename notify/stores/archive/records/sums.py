"""Keeps counts of notifications for each quarter hour, so that charts need not read any record.

The transaction that saves a notification's record in the archive also adds to these sums. There are
four tables: the states reached by channel and provider, the same by application, the providers'
failed attempts, and the sent messages with what the providers' delivery receipts say about them.
The console reads them for longer periods, which are multiples of a quarter hour.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from typing import Any, Final

from sqlalchemy import Connection, Table, TextClause, delete, func, select, text

from notify.core.kinds import CALLBACK_PREFIX, Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import SENT_STATES, is_interruption
from notify.core.outcomes import Reason
from notify.core.time.times import instant, micros, read_time
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.stores.archive.columns import clean
from notify.stores.archive.records.rows import MAX_TEXT, QUARTER_HOUR
from notify.stores.archive.schema import (
    ACTIVITY,
    APPLICATION_ACTIVITY,
    DELIVERY_SUMS,
    PROVIDER_ERRORS,
)

_APPLICATION: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}")
_FAILED_OUTCOMES: Final = ("temporary", "permanent", "unknown")
_REJECTIONS: Final = (Reason.REFUSED, Reason.RECIPIENT_REFUSED, Reason.ENDPOINT_GONE)
# How much longer than the records each table is kept. An id's prefix, which is taken as its
# application, may be unique to one notification. So the sums by application can be many, and are
# kept only as long as charts need.
_OUTLIVES: Final = {
    ACTIVITY: timedelta(days=90),
    PROVIDER_ERRORS: timedelta(days=90),
    DELIVERY_SUMS: timedelta(days=15),
    APPLICATION_ACTIVITY: timedelta(days=8),
}
_SAMPLED_ROWS: Final = 2000


@dataclass(frozen=True, kw_only=True, slots=True)
class ActivityCount:
    """How many notifications reached ``state`` in the period that begins ``at``.

    A notification that was sent and then delivered counts in both states. ``seconds`` is the total
    time that they took from their acceptance to this state. ``provider`` is empty if none was
    tried.
    """

    at: datetime
    channel: str
    provider: str
    state: State
    count: int
    seconds: float


@dataclass(frozen=True, kw_only=True, slots=True)
class ApplicationCount:
    """Like ``ActivityCount``, for the ids that begin with "APPLICATION:"."""

    at: datetime
    application: str
    state: State
    count: int


@dataclass(frozen=True, kw_only=True, slots=True)
class DeliveryCount:
    """The messages that were sent in the period that begins ``at``, and what their receipts say.

    ``template`` is empty for messages without one.
    """

    at: datetime
    channel: str
    provider: str
    template: str
    sent: int
    delivered: int
    undelivered: int
    complaints: int
    rejected: int = 0
    """The period's messages that the provider permanently refused. They are not ``sent``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Periods:
    """``number`` consecutive periods. ``start`` and ``length`` are whole quarter hours."""

    start: datetime
    length: timedelta
    number: int

    @property
    def starts(self) -> list[datetime]:
        return [self.start + each * self.length for each in range(self.number)]

    @property
    def end(self) -> datetime:
        return self.start + self.number * self.length


class DeliveryChanges:
    """Collects one transaction's changes to the table ``delivery_sums``, to write them at once.

    A row's five counts are sent, delivered, undelivered, complaints and rejected, in that order.
    """

    def __init__(self) -> None:
        self._rows: dict[tuple[int, str, str, str], list[int]] = defaultdict(lambda: [0] * 5)

    def replace(self, old: NotificationRecord | None, new: NotificationRecord) -> None:
        """Subtracts a message's old record from the sums, and adds its new one.

        So a message counts only in its latest state, even if it bounces after its delivery.
        """
        for record, sign in (old, -1), (new, 1):
            if record and (row := self._row(record)):
                row[4 if _was_rejected(record) else 0] += sign
                row[1] += sign * (record.state is State.DELIVERED)
                row[2] += sign * (record.state is State.UNDELIVERED)

    def add_complaint(self, record: NotificationRecord) -> None:
        if row := self._row(record):
            row[3] += 1

    def write(self, connection: Connection) -> None:
        """Writes in the order of the keys, so that concurrent transactions cannot deadlock."""
        add_to_sums(connection, DELIVERY_SUMS, dict(sorted(self._rows.items())))

    def _row(self, record: NotificationRecord) -> list[int] | None:
        """Returns the counts to which a record belongs, or None if it is not counted.

        Counted are the messages that a provider has accepted or rejected, whether sent directly
        (``PLAIN``) or by a workflow (``MESSAGE``). Items of the in-app inbox are left out.
        """
        was_answered = record.state in SENT_STATES or _was_rejected(record)
        is_message = record.kind in (Kind.PLAIN, Kind.MESSAGE) and record.channel != INBOX_CHANNEL
        if not (was_answered and is_message):
            return None
        return self._rows[
            _quarter(record.sent_at or record.created_at),
            record.channel,
            clean(record.provider or "", MAX_TEXT),
            clean(record.template or "", MAX_TEXT),
        ]


def _was_rejected(record: NotificationRecord) -> bool:
    return record.state is State.FAILED and record.reason in _REJECTIONS and bool(record.provider)


def count_changes(
    connection: Connection, records: Iterable[NotificationRecord], sign: int = 1
) -> None:
    """Adds records that have reached a new state, or subtracts them if ``sign`` is -1."""
    totals: dict[tuple[Any, ...], list[float]] = defaultdict(lambda: [0, 0.0])
    by_prefix: Counter[tuple[int, str, str]] = Counter()
    for record in records:
        at, state = _quarter(record.changed_at), record.state.value
        total = totals[at, record.channel, clean(record.provider or "", MAX_TEXT), state]
        total[0] += sign
        total[1] += sign * max(0.0, (record.changed_at - record.created_at).total_seconds())
        prefix, colon, _ = record.id.partition(":")
        # An id's prefix names its application, unless Notify has made that prefix itself. It does
        # so for status callbacks, and for a workflow's message such as "order-7:sms", where
        # "order-7" is the id of the run (the workflow sent to one person).
        is_own = (
            record.id.startswith(CALLBACK_PREFIX) or InternalLabels(record.labels).run == prefix
        )
        if colon and not is_own:
            by_prefix[at, prefix, state] += sign
    add_to_sums(connection, ACTIVITY, totals)
    named = {key: [count] for key, count in by_prefix.items() if _APPLICATION.fullmatch(key[1])}
    add_to_sums(connection, APPLICATION_ACTIVITY, named)


def new_failures(
    record: NotificationRecord, old: NotificationRecord | None
) -> list[tuple[int, str, str]]:
    """Returns the quarter hour, channel and provider of each failed attempt that ``old`` lacks.

    The attempts of a dead letter (a notification that was given up) may come from any publisher,
    and so may be malformed. An interruption, where a worker died on a notification that only
    produces others, is no failure of a provider.
    """
    known = [_identity(each) for each in old.attempts] if old else []
    return [
        (
            _quarter(min(read_time(each.get("at")) or record.changed_at, record.changed_at)),
            record.channel,
            clean(each["provider"], MAX_TEXT),
        )
        for each in record.attempts
        if each.get("outcome") in _FAILED_OUTCOMES
        and not is_interruption(each, record.kind)
        and isinstance(each.get("provider"), str)
        and _identity(each) not in known
    ]


def count_failures(connection: Connection, failures: Iterable[tuple[int, str, str]]) -> None:
    """Adds the failed attempts that ``new_failures`` has returned to the sums."""
    add_to_sums(
        connection, PROVIDER_ERRORS, {key: [count] for key, count in Counter(failures).items()}
    )


def purge_sums(connection: Connection, before: datetime) -> None:
    """Deletes old sums. ``before`` is the records' cutoff, and ``_OUTLIVES`` extends it."""
    for table, longer in _OUTLIVES.items():
        connection.execute(delete(table).where(table.c.at < micros(before - longer)))


def read_activity(connection: Connection, periods: Periods) -> list[ActivityCount]:
    """Returns the sums of each period, oldest first."""
    columns = ACTIVITY.c
    keys = _period(ACTIVITY, periods), columns.channel, columns.provider, columns.state
    query = select(*keys, func.sum(columns.count), func.sum(columns.seconds))
    query = query.where(columns.at >= micros(periods.start), columns.at < micros(periods.end))
    starts = periods.starts
    return [
        ActivityCount(
            at=starts[period],
            channel=channel,
            provider=provider,
            state=State(state),
            count=int(count),
            seconds=seconds,
        )
        for period, channel, provider, state, count, seconds in connection.execute(
            query.group_by(*keys).order_by(*keys)
        )
    ]


def read_application_activity(
    connection: Connection, periods: Periods, names: Collection[str], states: Collection[State]
) -> list[ApplicationCount]:
    """Returns the sums of these applications in each period."""
    columns = APPLICATION_ACTIVITY.c
    keys = _period(APPLICATION_ACTIVITY, periods), columns.application, columns.state
    query = select(*keys, func.sum(columns.count)).where(
        # Unlike a range, a list lets the database seek past the rows of all other prefixes.
        columns.at.in_(range(micros(periods.start), micros(periods.end), QUARTER_HOUR)),
        columns.application.in_(names),
        columns.state.in_(states),
    )
    starts = periods.starts
    return [
        ApplicationCount(at=starts[period], application=name, state=State(state), count=int(count))
        for period, name, state, count in connection.execute(query.group_by(*keys))
    ]


def read_provider_errors(connection: Connection, periods: Periods) -> dict[tuple[str, str], int]:
    """Returns the failed attempts of all periods together, by channel and provider."""
    columns = PROVIDER_ERRORS.c
    query = select(columns.channel, columns.provider, func.sum(columns.count))
    query = query.where(columns.at >= micros(periods.start), columns.at < micros(periods.end))
    rows = connection.execute(query.group_by(columns.channel, columns.provider))
    return {(channel, provider): int(count) for channel, provider, count in rows}


def read_deliveries(connection: Connection, periods: Periods) -> list[DeliveryCount]:
    """Returns the sums of each period, by channel, provider and template.

    Release 0.5 and earlier stored no sums, so a receipt may have been counted although its message
    was not. The counts are adjusted so that they stay consistent.
    """
    columns = DELIVERY_SUMS.c
    keys = _period(DELIVERY_SUMS, periods), columns.channel, columns.provider, columns.template
    query = select(*keys, *(func.sum(each) for each in columns if not each.primary_key)).where(
        columns.at >= micros(periods.start),
        columns.at < micros(periods.end),
        (columns.sent > 0) | (columns.rejected > 0),
    )
    starts, counts = periods.starts, []
    for period, channel, provider, template, *sums in connection.execute(query.group_by(*keys)):
        sent, delivered, undelivered, complaints, rejected = (max(0, int(each)) for each in sums)
        counts.append(
            DeliveryCount(
                at=starts[period],
                channel=channel,
                provider=provider,
                template=template,
                sent=max(sent, delivered + undelivered),
                delivered=delivered,
                undelivered=undelivered,
                complaints=min(sent, complaints),
                rejected=rejected,
            )
        )
    return counts


def recent_prefixes(connection: Connection) -> dict[str, int]:
    """Returns the id prefixes in the latest sums, each with its count, the busiest first."""
    columns = APPLICATION_ACTIVITY.c
    query = select(columns.application, columns.count).order_by(columns.at.desc())
    counts: Counter[str] = Counter()
    for name, count in connection.execute(query.limit(_SAMPLED_ROWS)):
        counts[name] += count
    return dict(counts.most_common())


def quarters(since: datetime, until: datetime) -> Periods:
    """Returns the quarter hours that overlap this time."""
    start = _quarter(since)
    number = max(0, -((start - micros(until)) // QUARTER_HOUR))
    return Periods(start=instant(start), length=timedelta(microseconds=QUARTER_HOUR), number=number)


def _quarter(time: datetime) -> int:
    return micros(time) // QUARTER_HOUR * QUARTER_HOUR


def _period(table: Table, periods: Periods) -> Any:
    length = periods.length // timedelta(microseconds=1)
    return ((table.c.at - micros(periods.start)) // length).label("period")


def _identity(attempt: Mapping[str, Any]) -> tuple[Any, ...]:
    return attempt.get("attempt"), attempt.get("provider"), attempt.get("at")


def add_to_sums(connection: Connection, table: Table, sums: Mapping[Any, Sequence[float]]) -> None:
    """Adds to the rows with these primary keys. The values are those of the remaining columns."""
    if not sums:
        return
    names = table.c.keys()
    rows = [dict(zip(names, (*key, *values), strict=True)) for key, values in sums.items()]
    connection.execute(_upsert(table), rows)


@cache
def _upsert(table: Table) -> TextClause:
    """Returns the statement that inserts a row of sums, or adds to the existing row.

    SQLAlchemy would compile its own form anew for each transaction.
    """
    names = table.c.keys()
    keys = ", ".join(each.name for each in table.primary_key)
    sums = (each.name for each in table.c if not each.primary_key)
    added = ", ".join(f"{name} = {table.name}.{name} + excluded.{name}" for name in sums)
    return text(
        f"INSERT INTO {table.name} ({', '.join(names)}) VALUES (:{', :'.join(names)})"
        f" ON CONFLICT ({keys}) DO UPDATE SET {added}"
    )
