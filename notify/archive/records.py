"""The record: one row for each generation of every notification, sent and dead alike.

Workers' results, dead letters and receipts arrive on separate ways, late, twice and in any order.
All of them go through ``save_records``, which decides what is news.

Writers take turns: each locks a counter until it commits, and numbers its changes from that. So the
numbers are in the order of the commits, and a reader who goes on from the last one misses nothing.
"""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from hashlib import blake2b
from itertools import product
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    Row,
    Select,
    delete,
    exists,
    false,
    func,
    select,
    tuple_,
    union_all,
    update,
)
from sqlalchemy.dialects import postgresql, sqlite

from notify.archive.callbacks import insert_callbacks
from notify.archive.database import Database, chunks, insert_rows
from notify.archive.letters import clean, instant, micros
from notify.archive.receipts import (
    DueReceipt,
    insert_receipts,
    match_receipts,
    receipt_from_row,
    release_receipts,
)
from notify.archive.schema import (
    ACTIVITY,
    CALLBACKS,
    DEAD_LETTERS,
    META,
    NOTIFICATION_LABELS,
    NOTIFICATIONS,
    RECEIPTS,
)
from notify.core.callbacks import CallbackEvent
from notify.core.deadletter import DeadLetter
from notify.core.notification import CHANNELS
from notify.core.outcomes import Reason
from notify.core.receipts import AppliedReceipt, DeliveryReceipt
from notify.core.recipients import channel_of
from notify.core.record import NotificationRecord, State
from notify.core.settlement import contradicts
from notify.errors import InvalidInput
from notify.recipients import digest
from notify.telemetry.logs import mask

DEAD_STATES: Final = (State.CANCELLED, State.FAILED, State.UNKNOWN)
# The states that a record can have. It only ever moves to the right: a mail can bounce after it was
# delivered, and a copy that died says nothing against the one that was sent.
STATES: Final = (State.WAITING, *DEAD_STATES, State.SENT, State.DELIVERED, State.UNDELIVERED)

_TEXTS: Final = (
    *("id", "channel", "priority", "recipient", "recipient_key", "template", "callback"),
    *("provider", "provider_id", "reason", "code"),
)
_EXACT_FIELDS: Final = (
    "id",
    "recipient_key",
    "provider",
    "provider_id",
    "channel",
    "template",
)
_TIMES: Final = ("created_at", "changed_at", "sent_at")
_MAX_TEXT: Final = 256
_IDS_PER_QUERY: Final = 2000
_MAX_CLOCK_SKEW: Final = timedelta(days=1)
# The sums name nobody and are small, so they stay that much longer than the records.
_ACTIVITY_OUTLIVES: Final = timedelta(days=90)
_MAX_COUNTED: Final = 5000
_QUARTER_HOUR: Final = 900_000_000  # in microseconds
_CHANGES: Final = META.c.name == "changes"
# Written like this, it fits none of the indexes for lists, for a query that needs another one.
_LATEST_UNINDEXED: Final = func.coalesce(NOTIFICATIONS.c.latest, false())
_PAGE_CURSOR: Final = re.compile(r"(-?[0-9]{1,18})_([0-9]{1,18})")
_CHANGE_CURSOR: Final = re.compile(r"[0-9]{0,18}")
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordFilter:
    """Selects the records that match all given fields, with ``since <= created_at < until``.

    An id is listed once, as its latest generation. A recipient gets the latest that was addressed
    to them, and a ``provider_id`` the one that has it. A phone number must be in E.164 form.
    ``application`` selects the ids that begin with that name and a colon.

    The newest come first, and ``cursor`` is the previous page's ``next``. With ``changed_after``,
    which is "0" at first and then the previous ``next``, they come in the order of their changes.
    """

    id: str | None = None
    recipient: str | None = None
    recipient_key: str | None = None
    provider: str | None = None
    provider_id: str | None = None
    state: State | Collection[State] | None = None
    channel: str | None = None
    template: str | None = None
    labels: Mapping[str, str] | Sequence[tuple[str, str]] = ()
    application: str | None = None
    since: datetime | None = None
    until: datetime | None = None
    changed_after: str | None = None
    limit: int = 50
    cursor: str | None = None

    @property
    def states(self) -> list[State]:
        """The states of which a record must have one; empty if any will do."""
        return [self.state] if isinstance(self.state, str) else sorted(set(self.state or ()))


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordPage:
    """``next`` is None on the last page. A list of changes has no last page."""

    records: list[NotificationRecord] = field(default_factory=list)
    next: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ActivityCount:
    """How many notifications reached ``state`` in the quarter of an hour that begins ``at``.

    One that was sent and then delivered counts in both states. ``seconds`` is the sum of the times
    that they took since they were accepted. ``provider`` is empty if none was tried.
    """

    at: datetime
    channel: str
    provider: str
    state: State
    count: int
    seconds: float


class RecordStore(Database):
    """Adds, finds and purges records. Every method raises ``StoreUnavailable``."""

    def add(self, records: Iterable[NotificationRecord]) -> int:
        """Save the records in one transaction, and return how many of them were news."""
        with self.writing() as connection:
            return len(save_records(connection, records))

    def add_receipts(self, receipts: Iterable[DeliveryReceipt]) -> int:
        """Save the receipts and apply them in one transaction; return how many were new."""
        columns = NOTIFICATIONS.c
        with self.writing() as connection:
            lock_records(connection)
            new = insert_receipts(connection, receipts)
            ids = {row["id"] for row in new if row["id"]}
            if others := {row["provider_id"] for row in new if not row["id"]}:
                ids |= {
                    *connection.scalars(select(columns.id).where(columns.provider_id.in_(others)))
                }
            known: dict[str, dict[int, NotificationRecord]] = defaultdict(dict)
            for row in connection.execute(select(NOTIFICATIONS).where(columns.id.in_(ids))):
                known[row.id][row.generation] = record_from_row(row)
            save_records(connection, match_receipts(connection, known))
        return len(new)

    def receipts(self, ids: Collection[str]) -> dict[str, list[AppliedReceipt]]:
        """Return the receipts of those notifications that have any, oldest first."""
        columns, records = RECEIPTS.c, NOTIFICATIONS.c
        query = select(RECEIPTS, records.state.label("result")).where(
            columns.id.in_([clean(id) for id in ids]),
            ~columns.unmatched,
            records.id == columns.id,
            records.generation == columns.generation,
        )
        found: dict[str, list[AppliedReceipt]] = {}
        with self.reading() as connection:
            for row in connection.execute(query.order_by(columns.received_at, columns.at)):
                receipt = receipt_from_row(row)
                conflict = contradicts(receipt, State(row.result))
                applied = AppliedReceipt(
                    receipt=receipt, generation=row.generation, conflict=conflict
                )
                found.setdefault(row.id, []).append(applied)
        return found

    def due_receipts(self, limit: int) -> list[DueReceipt]:
        """Return receipts whose effects on Redis are pending."""
        with self.reading() as connection:
            return [
                DueReceipt(
                    identity=row.identity,
                    id=row.id,
                    generation=row.generation,
                    receipt=receipt_from_row(row),
                )
                for row in connection.execute(select(RECEIPTS).where(RECEIPTS.c.due).limit(limit))
            ]

    def finish_receipts(self, receipts: Iterable[DueReceipt]) -> None:
        """Record that the effects of these receipts were applied."""
        done = RECEIPTS.c.identity.in_([each.identity for each in receipts])
        with self.writing() as connection:
            connection.execute(update(RECEIPTS).where(done).values(due=False))

    def sweep_receipts(
        self, *, stray_before: datetime, delete_before: datetime, limit: int
    ) -> tuple[Sequence[str], int]:
        """Mark unmatched receipts as stray, and delete old strays; at most ``limit`` of each.

        Returns the provider of each new stray, and the number of deleted ones.
        """
        columns = RECEIPTS.c
        unmatched = select(columns.identity).where(columns.unmatched).limit(limit)
        new = unmatched.where(~columns.stray, columns.received_at < micros(stray_before))
        old = unmatched.where(columns.stray, columns.received_at < micros(delete_before))
        with self.writing() as connection:
            lock_records(connection)
            mark = update(RECEIPTS).where(columns.identity.in_(new)).values(stray=True)
            providers = connection.scalars(mark.returning(columns.provider)).all()
            deleted = connection.execute(delete(RECEIPTS).where(columns.identity.in_(old))).rowcount
        return providers, deleted

    def callbacks(self, id: str) -> list[CallbackEvent]:
        """Return what is reported to the application of a notification, oldest first."""
        query = select(CALLBACKS).where(CALLBACKS.c.id == clean(id)).order_by(CALLBACKS.c.seq)
        with self.reading() as connection:
            return [
                CallbackEvent(
                    id=json.loads(row.webhook)["id"],
                    name=row.name,
                    generation=row.generation,
                    state=State(row.state),
                    at=instant(row.at),
                    published_at=instant(row.published_at),
                )
                for row in connection.execute(query)
            ]

    def get(self, id: str) -> list[NotificationRecord]:
        """Return the generations of a notification, oldest first."""
        query = select(NOTIFICATIONS).where(NOTIFICATIONS.c.id == clean(id))
        with self.reading() as connection:
            return [*map(record_from_row, connection.execute(query.order_by("generation")))]

    def find(self, wanted: RecordFilter) -> RecordPage:
        """Return one page. Raises ``InvalidInput`` for a cursor that no page has given."""
        with self.reading() as connection:
            if wanted.changed_after is not None:
                return _changes(connection, wanted)
            rows = connection.execute(_select_newest(connection, wanted)).all()
        page, more = rows[: wanted.limit], len(rows) > wanted.limit
        return RecordPage(
            records=[*map(record_from_row, page)],
            next=f"{page[-1].created_at}_{page[-1].seq}" if more else None,
        )

    def activity(self, since: datetime, until: datetime) -> list[ActivityCount]:
        """Return the counts of the quarters of an hour that overlap this time, oldest first."""
        at = ACTIVITY.c.at
        query = select(ACTIVITY).where(at > micros(since) - _QUARTER_HOUR, at < micros(until))
        with self.reading() as connection:
            return [
                ActivityCount(**row._asdict() | {"at": instant(row.at), "state": State(row.state)})
                for row in connection.execute(query.order_by(*ACTIVITY.primary_key))
            ]

    def purge(self, before: datetime, stop: Callable[[], bool] = lambda: False) -> int:
        """Delete the records that last changed before that time, and return their number.

        An id stays as long as it has a dead letter, which would otherwise look as if it had never
        been sent again. ``stop`` is called between two transactions, as in ``Store.purge``.
        """
        with self.writing() as connection:
            connection.execute(
                delete(ACTIVITY).where(ACTIVITY.c.at < micros(before - _ACTIVITY_OUTLIVES))
            )
        columns, deleted = NOTIFICATIONS.c, 0
        expired = select(columns.id, columns.created_at).where(
            columns.latest,
            columns.created_at < micros(before),
            columns.changed_at < micros(before),
            select(func.count()).where(DEAD_LETTERS.c.id == columns.id).scalar_subquery() == 0,
        )
        for state, channel in product(set(STATES) - set(DEAD_STATES), CHANNELS):
            query = expired.where(columns.state == state, columns.channel == channel)
            page = query = query.order_by(columns.created_at).limit(_IDS_PER_QUERY)
            while True:
                with self.reading() as connection:
                    rows = connection.execute(page).all()
                if not rows:
                    break
                with self.writing() as connection:
                    unchanged = columns.changed_at < micros(before)
                    deleted += delete_records(connection, [row.id for row in rows], unchanged)
                if stop():
                    return deleted
                page = query.where(columns.created_at >= rows[-1].created_at)
        return deleted


# Writing.


def lock_records(connection: Connection) -> int:
    """Keep other writers out until the transaction ends, and return the last change's number.

    Call it before locking any dead letter, or a receipt that closes that letter would deadlock.
    """
    query = select(META.c.value).where(_CHANGES).with_for_update()
    return int(connection.execute(query).scalar_one())


def save_records(
    connection: Connection, records: Iterable[NotificationRecord]
) -> list[NotificationRecord]:
    """Write the records in the caller's transaction, and return those that were news.

    Repeats and order make no difference, and a state never goes back. An id that is used again
    after the ledger has forgotten it begins anew: the records of its earlier use are deleted.
    Each new state gets its callback, and receipts that came early are applied.
    """
    records, columns = list(records), NOTIFICATIONS.c
    if not records:
        return []
    change = lock_records(connection)
    known: dict[str, dict[int, NotificationRecord]] = defaultdict(dict)
    numbers: dict[tuple[str, int], tuple[int, int]] = {}  # of the row, and of its last change
    for ids in chunks({record.id for record in records}):
        for row in connection.execute(select(NOTIFICATIONS).where(columns.id.in_(ids))):
            known[row.id][row.generation] = record_from_row(row)
            numbers[row.id, row.generation] = row.seq, row.change
    stored = dict(numbers)

    news, counted = [], []
    for record in records:
        if record.created_at - record.changed_at > _MAX_CLOCK_SKEW:
            # A publisher's word must not keep a record at the top of all lists, and from expiring.
            record = replace(record, created_at=record.changed_at)
        generations, key = known[record.id], (record.id, record.generation)
        if any(_is_later_use(other, record) for other in generations.values()):
            continue
        for other in [each for each in generations.values() if _is_later_use(record, each)]:
            release_receipts(connection, record)
            delete_records(connection, [other.id], columns.generation == other.generation)
            del generations[other.generation]
        old = generations.get(record.generation)
        if old is None or _progress(record) > _progress(old):
            generations[record.generation] = record
            news.append(record)
        elif record.state is State.SENT and old.sent_at is None:  # its receipt has overtaken it
            generations[record.generation] = replace(
                record, state=old.state, changed_at=old.changed_at, reason=old.reason, code=old.code
            )
        else:
            continue
        if old is None or old.state != record.state:
            counted.append(record)
        change += 1
        numbers[key] = numbers[key][0] if key in numbers else change, change

    # All generations of a changed id are written anew, since another may be the latest now.
    changed = dict.fromkeys(key[0] for key in numbers if numbers[key] != stored.get(key))
    rows, labels = [], []
    for id in changed:
        for generation, record in known[id].items():
            values = record_row(record, *numbers[id, generation], generation == max(known[id]))
            rows.append(values)
            if values["latest"]:
                place = {name: values[name] for name in ("state", "channel", "created_at", "seq")}
                labels += [{"label": label_key(*each), **place} for each in record.labels.items()]
    _delete_rows(connection, [seq for (id, _), (seq, _) in stored.items() if id in changed])
    insert_rows(connection, NOTIFICATIONS, rows)
    insert_rows(connection, NOTIFICATION_LABELS, labels)
    _count_activity(connection, counted)
    connection.execute(update(META).where(_CHANGES).values(value=change))
    latest = [each for each in counted if each.generation == max(known[each.id])]
    insert_callbacks(connection, latest)
    save_records(connection, match_receipts(connection, known))
    return news


def _progress(record: NotificationRecord) -> tuple[int, datetime]:
    return STATES.index(record.state), record.changed_at


def _is_later_use(record: NotificationRecord, other: NotificationRecord) -> bool:
    """Whether ``record`` is of another notification, which has taken over the id of ``other``.

    That is so if it was accepted after the other's result, is no replay of it, and was granted an
    attempt. A dead letter without an attempt may be a mere copy, which the ledger never saw.
    """
    # The publisher's clock may be ahead.
    accepted = min(record.created_at, record.sent_at or record.changed_at)
    return (
        record.generation <= other.generation
        and accepted > max(other.created_at, other.sent_at or other.changed_at)
        and (record.state not in DEAD_STATES or bool(record.attempts))
    )


def _count_activity(connection: Connection, records: Iterable[NotificationRecord]) -> None:
    counts: Counter[tuple[Any, ...]] = Counter()
    seconds: dict[tuple[Any, ...], float] = defaultdict(float)
    for record in records:
        at = micros(record.changed_at) // _QUARTER_HOUR * _QUARTER_HOUR
        key = at, record.channel, clean(record.provider or "", _MAX_TEXT), record.state.value
        counts[key] += 1
        seconds[key] += max(0.0, (record.changed_at - record.created_at).total_seconds())
    if not counts:
        return
    insert = (sqlite if connection.dialect.name == "sqlite" else postgresql).insert(ACTIVITY)
    sums = {name: ACTIVITY.c[name] + insert.excluded[name] for name in ("count", "seconds")}
    rows = [(*key, count, seconds[key]) for key, count in counts.items()]
    connection.execute(
        insert.on_conflict_do_update(index_elements=ACTIVITY.primary_key, set_=sums),
        [dict(zip(ACTIVITY.c.keys(), row, strict=True)) for row in rows],
    )


def delete_records(
    connection: Connection, ids: Collection[str], *conditions: ColumnElement[bool]
) -> int:
    """Delete the records of these ids that meet the conditions, and return their number."""
    columns, deleted = NOTIFICATIONS.c, 0
    for chunk in chunks(ids):
        lock_records(connection)
        query = select(columns.seq).where(columns.id.in_(chunk), *conditions)
        seqs = connection.scalars(query).all()
        for table, own in ((RECEIPTS, [~RECEIPTS.c.unmatched]), (CALLBACKS, [])):
            same = columns.id == table.c.id, columns.generation == table.c.generation
            theirs = select(columns.seq).where(*same, *conditions).exists()
            connection.execute(delete(table).where(table.c.id.in_(chunk), theirs, *own))
        _delete_rows(connection, seqs)
        deleted += len(seqs)
    return deleted


def delete_records_of_letters(connection: Connection, ids: Iterable[str | None]) -> None:
    """Delete the records that were kept for dead letters of these ids which are gone now."""
    columns, letters = NOTIFICATIONS.c, DEAD_LETTERS.c
    delete_records(
        connection,
        set(filter(None, ids)),
        columns.state.in_(DEAD_STATES) | ~columns.latest,
        ~exists().where(letters.id == columns.id, letters.generation == columns.generation),
    )


def _delete_rows(connection: Connection, seqs: Collection[int]) -> None:
    for chunk, table in product(chunks(seqs), (NOTIFICATION_LABELS, NOTIFICATIONS)):
        connection.execute(delete(table).where(table.c.seq.in_(chunk)))


# Searching.


def _select_newest(connection: Connection, wanted: RecordFilter) -> Select[Any]:
    """Build the query for a page, and for one row more.

    Indexes for lists are in the order of state, channel and time. We take the newest of each state
    and channel and merge them, so that a rare combination is found as quickly as a common one.
    """
    columns, labels = NOTIFICATIONS.c, NOTIFICATION_LABELS.c
    keys = [label_key(*each) for each in dict(wanted.labels).items()]
    index = columns
    if _is_lookup(wanted):
        query = select(index.created_at, index.seq).where(*_conditions(wanted, keys))
    elif keys:

        def frequency(key: int) -> int:
            some = select(labels.seq).where(labels.label == key).limit(_MAX_COUNTED).subquery()
            return connection.execute(select(func.count()).select_from(some)).scalar_one()

        index, (rarest, *others) = labels, sorted(keys, key=frequency)
        matching = select(columns.seq).where(columns.seq == labels.seq)
        query = select(index.created_at, index.seq).where(
            labels.label == rarest,
            # Unlike a join, this leaves the database no other index to begin with.
            matching.where(*_conditions(wanted, others)).scalar_subquery().is_not(None),
        )
    else:
        query = select(index.created_at, index.seq).where(columns.latest, *_conditions(wanted, ()))

    query = query.where(*_within(index.created_at, wanted))
    if wanted.cursor is not None:
        if not (last := _PAGE_CURSOR.fullmatch(wanted.cursor)):
            raise InvalidInput("cursor: must be what the previous page gave as next")
        query = query.where(tuple_(index.created_at, index.seq) < (int(last[1]), int(last[2])))
    query = query.order_by(index.created_at.desc(), index.seq.desc()).limit(wanted.limit + 1)

    parts = [query]
    if not _is_lookup(wanted):
        states = wanted.states or STATES
        channels = [clean(wanted.channel)] if wanted.channel else CHANNELS
        parts = [
            query.where(index.state == state, index.channel == channel)
            for state, channel in product(states, channels)
        ]
    merged = union_all(*(part.subquery().select() for part in parts)).subquery().c
    newest = select(merged.seq).order_by(merged.created_at.desc(), merged.seq.desc())
    page = select(NOTIFICATIONS).where(columns.seq.in_(newest.limit(wanted.limit + 1)))
    return page.order_by(columns.created_at.desc(), columns.seq.desc())


def _changes(connection: Connection, wanted: RecordFilter) -> RecordPage:
    """Return the records that have changed since the filter's cursor, in that order."""
    columns, after = NOTIFICATIONS.c, wanted.cursor or wanted.changed_after or "0"
    last = connection.execute(select(META.c.value).where(_CHANGES)).scalar_one()
    # A cursor from the future is that of another archive, or from before a backup was restored.
    if not _CHANGE_CURSOR.fullmatch(after) or int(after) > last:
        raise InvalidInput("changed_after: must be 0, or what the previous page gave as next")
    query = select(NOTIFICATIONS).where(
        columns.change.between(int(after) + 1, last),
        *_conditions(wanted, [label_key(*each) for each in dict(wanted.labels).items()]),
        *_within(columns.created_at, wanted),
    )
    if not _is_lookup(wanted):
        query = query.where(_LATEST_UNINDEXED)
    rows = connection.execute(query.order_by(columns.change).limit(wanted.limit)).all()
    return RecordPage(
        records=[*map(record_from_row, rows)],
        next=str(rows[-1].change if len(rows) == wanted.limit else last),
    )


def _is_lookup(wanted: RecordFilter) -> bool:
    """Whether the filter asks for something that has an index over all generations."""
    return {wanted.id, wanted.recipient, wanted.recipient_key, wanted.provider_id} != {None}


def _conditions(wanted: RecordFilter, label_keys: Iterable[int]) -> list[ColumnElement[bool]]:
    """Return the filter's conditions on a row, except those on its time."""
    columns = NOTIFICATIONS.c
    found = [
        columns[name] == clean(value, _MAX_TEXT)
        for name in _EXACT_FIELDS
        if (value := getattr(wanted, name)) is not None
    ]
    if wanted.states:
        found.append(columns.state.in_(wanted.states))
    if wanted.application is not None:
        # SQLite cannot know that an application has more rows than a recipient: hide its index.
        application = columns.application + "" if _is_lookup(wanted) else columns.application
        found.append(application == clean(wanted.application))
    if wanted.recipient is not None:
        channel = wanted.channel or channel_of(wanted.recipient)
        found.append(columns.recipient_key == digest(channel, wanted.recipient))
    if wanted.id or wanted.recipient or wanted.recipient_key:
        other = NOTIFICATIONS.alias().c
        later = select(func.count()).where(
            other.id == columns.id, other.generation > columns.generation
        )
        if not wanted.id:
            later = later.where(other.recipient_key + "" == columns.recipient_key)
        found.append(_LATEST_UNINDEXED | (later.scalar_subquery() == 0))
    for key in label_keys:
        labels = NOTIFICATION_LABELS.alias().c
        found.append(exists().where(labels.seq == columns.seq, labels.label == key))
    return found


def _within(created_at: ColumnElement[int], wanted: RecordFilter) -> list[ColumnElement[bool]]:
    found = [] if wanted.since is None else [created_at >= micros(wanted.since)]
    return found if wanted.until is None else [*found, created_at < micros(wanted.until)]


# Records, rows and dead letters.


def label_key(name: str, value: str) -> int:
    """Return the 64-bit hash that stands for a label in the table of labels."""
    hashed = blake2b(f"{name}={value}".encode(errors="replace"), digest_size=8)
    return int.from_bytes(hashed.digest(), signed=True)


def record_row(record: NotificationRecord, seq: int, change: int, latest: bool) -> dict[str, Any]:
    """Return the row of ``notifications`` for a record. No content makes this raise."""
    application, colon, _ = record.id.partition(":")
    return {
        **{name: clean(getattr(record, name), _MAX_TEXT) for name in _TEXTS},
        **{name: micros(getattr(record, name)) for name in _TIMES},
        "seq": seq,
        "change": change,
        "latest": latest,
        "generation": record.generation,
        "state": record.state.value,
        "application": application if colon else None,
        "labels": _encode(dict(record.labels)),
        "attempts": _encode(record.attempts),
    }


def record_from_row(row: Row[Any]) -> NotificationRecord:
    """Read a whole row of ``notifications``."""
    stored = row._mapping
    values = {name: stored[name] for name in (*_TEXTS, "generation")}
    values |= {name: instant(stored[name]) for name in _TIMES}
    return NotificationRecord(
        **values,
        state=State(row.state),
        labels=json.loads(row.labels),
        attempts=tuple(json.loads(row.attempts)),
    )


def dead_state(reason: str, attempts: Iterable[Mapping[str, Any]]) -> State:
    """Return the state of a generation that was given up after these attempts."""
    if reason == Reason.CANCELLED:
        return State.CANCELLED
    unanswered = any(attempt.get("outcome") == "unknown" for attempt in attempts)
    return State.UNKNOWN if unanswered or reason == Reason.UNKNOWN_OUTCOME else State.FAILED


def record_of_letter(letter: DeadLetter) -> NotificationRecord | None:
    """Return the record of a dead letter.

    A message without an id or a channel has none. Nor has a conflict, whose id is another's.
    """
    if letter.id is None or letter.channel not in CHANNELS or letter.reason == Reason.CONFLICT:
        return None
    attempts = [each for each in letter.attempts if each.get("generation") == letter.generation]
    unanswered = [each for each in attempts if each.get("outcome") == "unknown"]
    # A foreign publisher may have put anything into these.
    content, last = letter.notification or {}, (unanswered or attempts or [{}])[-1]
    texts = {name: content.get(name) for name in ("template", "callback")}
    texts |= {name: last.get(name) for name in ("provider", "code")}
    valid: dict[str, Any] = {k: v for k, v in texts.items() if v and isinstance(v, str)}
    return NotificationRecord(
        id=letter.id,
        generation=letter.generation,
        state=dead_state(letter.reason, attempts),
        channel=letter.channel,
        priority=letter.priority or "",
        recipient=mask(letter.recipient or ""),
        recipient_key=digest(letter.channel, letter.recipient or ""),
        created_at=letter.first_queued or letter.dead_at,
        changed_at=letter.dead_at,
        labels=letter.labels,
        reason=letter.reason,
        attempts=tuple(attempts),
        **valid,
    )
