"""Merges new results into the stored records, and deletes records.

Workers' results, dead letters and receipts arrive by separate paths: late, twice and in any order.
All of them go through ``save_records``, which decides what is new.

Writers take turns: each locks a counter until it commits, and numbers its changes from that
counter. The numbers therefore follow the order of the commits, and a reader that continues from the
last number misses nothing.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import product
from typing import Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    delete,
    exists,
    select,
    update,
)

from notify.archive.callbacks import insert_callbacks
from notify.archive.database import among, chunks, insert_rows
from notify.archive.receipts import (
    match_receipts,
    release_receipts,
)
from notify.archive.records.rows import (
    CHANGES,
    STATES,
    label_row,
    record_from_row,
    record_row,
)
from notify.archive.records.sums import count_changes, count_failures, new_failures
from notify.archive.schema import (
    CALLBACKS,
    DEAD_LETTERS,
    META,
    NOTIFICATION_LABELS,
    NOTIFICATIONS,
    RECEIPTS,
)
from notify.core.record import NotificationRecord, State
from notify.core.runs import left_its_digest
from notify.core.status import DEAD_STATES

_MAX_CLOCK_SKEW: Final = timedelta(days=1)


def lock_records(connection: Connection) -> int:
    """Keep other writers out until the transaction ends, and return the last change's number.

    Call it before locking any dead letter, or a receipt that closes that letter would deadlock.
    """
    query = select(META.c.value).where(CHANGES).with_for_update()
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
    theirs = among(connection, columns.id, {record.id for record in records})
    for row in connection.execute(select(NOTIFICATIONS).where(theirs)):
        known[row.id][row.generation] = record_from_row(row)
        numbers[row.id, row.generation] = row.seq, row.change
    stored = dict(numbers)

    news, counted, failures = [], [], []
    for record in records:
        if record.created_at - record.changed_at > _MAX_CLOCK_SKEW:
            # A publisher's word must not keep a record at the top of all lists, and from expiring.
            record = replace(record, created_at=record.changed_at)
        generations, key = known[record.id], (record.id, record.generation)
        if generations and any(_is_later_use(other, record) for other in generations.values()):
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
        if record.attempts:
            failures += new_failures(record, old)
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
                labels += [label_row(label, values) for label in record.labels.items()]
    _delete_rows(connection, [seq for (id, _), (seq, _) in stored.items() if id in changed])
    insert_rows(connection, NOTIFICATIONS, rows)
    insert_rows(connection, NOTIFICATION_LABELS, labels)
    count_changes(connection, counted)
    count_failures(connection, failures)
    connection.execute(update(META).where(CHANGES).values(value=change))
    named = [each for each in counted if each.callback]
    insert_callbacks(connection, [e for e in named if e.generation == max(known[e.id])])
    save_records(connection, match_receipts(connection, known))
    return news


def _progress(record: NotificationRecord) -> tuple[int, datetime]:
    """An item that is withdrawn from its digest is cancelled after it was routed."""
    withdrawn = record.state is State.CANCELLED and left_its_digest(record.attempts)
    return len(STATES) if withdrawn else STATES.index(record.state), record.changed_at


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
