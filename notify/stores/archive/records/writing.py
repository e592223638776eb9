"""Saves the outcomes of notifications in their records in the archive, and deletes records.

A *record* says what became of one *generation* of a notification, which is one send under its id.
Outcomes come from workers, from dead letters and from the providers' delivery receipts. They arrive
by separate paths: late, twice and in any order. All of them go through ``_merge``, which decides
what is new, and updates the sums for charts and the outbox of callbacks in the same transaction.

Every change gets a number. A writer locks a counter until it commits, and numbers its changes from
that counter. The numbers therefore follow the order of the commits, and a reader that continues
from the last number misses nothing.

Terms from other modules:

- A *turn* (module ``turns``) is a transaction that locks only some *partitions* (groups of ids, by
  hash), so that several can write at once. It gets its own block of change numbers.
- A *receipt* is a provider's report on a sent message. It stays ``unmatched`` until its record has
  arrived.
- A *dead letter* is the stored copy of a failed notification. A *replay* sends it again, as the
  next generation.
- A *callback* is a webhook that tells an application of a new state. It waits in an outbox table.
- ``DEAD_STATES`` are cancelled, failed and unknown: no provider is known to have the notification.
- ``STATES`` orders the states by progress: waiting, the dead states, routed (a finished workflow),
  skipped, sent, delivered, undelivered.
- ``delivery_changes`` collects changes to the sums of deliveries, and writes them together.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cache
from typing import Any, Final

from sqlalchemy import (
    ColumnElement,
    Connection,
    Select,
    Text,
    bindparam,
    delete,
    exists,
    func,
    select,
    update,
)

from notify.core.kinds import Kind
from notify.core.lifecycle.logged_send_at import lost_send_time
from notify.core.lifecycle.receipts import CLICKED, DeliveryReceipt
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.second_tries import with_first_delivery
from notify.core.lifecycle.settlement import SharingProviders, no_sharing
from notify.core.lifecycle.status import DEAD_STATES
from notify.core.storage.partitions import partition_of
from notify.core.workflows.runs import left_its_digest
from notify.stores.archive.callbacks import OUTBOXES, insert_callbacks, insert_click_callbacks
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among, among_json, insert_rows, update_rows
from notify.stores.archive.receipts import (
    any_unmatched,
    close_letter,
    insert_receipts,
    match_receipts,
    new_receipts,
    release_receipts,
)
from notify.stores.archive.records.digest_items import link_written
from notify.stores.archive.records.expired_digests import lacks_its_items, unsent_items
from notify.stores.archive.records.rows import (
    CHANGES,
    MAX_TEXT,
    STATES,
    differ_in_outcome_only,
    get_bookkeeping,
    label_row,
    outcome_row,
    record_from_row,
    record_row,
)
from notify.stores.archive.records.second_tries import add_unsent_attempts
from notify.stores.archive.records.sums import count_changes, count_failures, new_failures
from notify.stores.archive.records.turns import (
    NeedsAllPartitions,
    current_turn,
    delivery_changes,
    exclude_turns,
)
from notify.stores.archive.records.usage import count_before_deleting
from notify.stores.archive.schema import (
    DEAD_LETTERS,
    META,
    NOTIFICATION_LABELS,
    NOTIFICATIONS,
    RECEIPTS,
)
from notify.stores.archive.subscriptions import Subscriptions

_MAX_CLOCK_SKEW: Final = timedelta(days=1)
_LOCK: Final = select(META.c.value).where(CHANGES).with_for_update()
_COUNT: Final = update(META).where(CHANGES)


def lock_records(connection: Connection) -> int:
    """Keeps other writers out until the transaction ends, and returns the last change's number.

    Call it before locking any dead letter. Saving a receipt takes this lock first and may then
    update the dead letter, so the opposite order could deadlock.

    A *turn* (``WriteTurn``) is a transaction that runs in parallel with other writers. It has
    already locked its own partitions and has its own block of numbers, so nothing more is locked.
    """
    if turn := current_turn(connection):
        return turn.change
    exclude_turns(connection)
    return int(connection.execute(_LOCK).scalar_one())


@cache
def _select_by_ids(dialect: str) -> Select[Any]:
    """Returns a statement for reuse, because building it costs more than a small batch's query."""
    ids = bindparam("ids", type_=Text)
    return select(NOTIFICATIONS).where(among_json(dialect, NOTIFICATIONS.c.id, ids))


class _StoredRecords:
    """The records of some ids by id and generation, and the numbers of their rows and changes."""

    def __init__(self, connection: Connection, ids: Collection[str]) -> None:
        self.known: dict[str, dict[int, NotificationRecord]] = defaultdict(dict)
        self.numbers: dict[tuple[str, int], tuple[int, int]] = {}
        self.without_replay: dict[str, NotificationRecord] = {}
        """The record, as it was read, of each id that has only generation 1.

        Merging changes ``known`` and leaves this alone, so the two can be compared.
        """
        query = _select_by_ids(connection.dialect.name)
        for row in connection.execute(query, {"ids": json.dumps([*ids])}).all():
            record = record_from_row(row)
            self.known[record.id][record.generation] = record
            seq, change, latest = get_bookkeeping(row)
            self.numbers[record.id, record.generation] = seq, change
            if latest and record.generation == 1:
                self.without_replay[record.id] = record


def save_records(
    connection: Connection,
    records: Iterable[NotificationRecord],
    subscriptions: Subscriptions,
    sharing: SharingProviders = no_sharing,
) -> list[NotificationRecord]:
    """Writes the records in the caller's transaction, and returns those that are new or advanced.

    Repeats and order make no difference, and a state never goes back. If an id is used for a new
    notification after its retention has ended, the records of its earlier use are deleted. Each new
    state gets its callback, and receipts that arrived before their record are applied.

    ``subscriptions`` says which callbacks (status webhooks) the applications want. ``sharing``
    gives the providers that use the same vendor account, whose receipts may arrive at one URL.
    """
    records = list(records)
    if not records:
        return []
    change = lock_records(connection)
    # If no provider has accepted a second try (the resending of an undelivered message), it gets no
    # record. Its attempts are added to the record of the first try.
    if unsent := [each for each in records if each.is_unsent]:
        add_unsent_attempts(connection, unsent)
        records = [each for each in records if not each.is_unsent]
    stored = _StoredRecords(connection, {record.id for record in records})
    news = _merge(connection, records, stored, change, subscriptions)
    # Save what follows from these records: the outcomes from receipts that were waiting for them,
    # and the failures of the runs in a digest (a combined message) that has expired unsent.
    save_records(
        connection, _match_receipts(connection, stored.known, sharing), subscriptions, sharing
    )
    save_records(connection, unsent_items(connection, news), subscriptions)
    return news


def save_receipts(
    connection: Connection,
    receipts: Iterable[DeliveryReceipt],
    subscriptions: Subscriptions,
    sharing: SharingProviders,
) -> int:
    """Stores and applies the receipts in the caller's transaction; returns how many were new."""
    change, columns = lock_records(connection), NOTIFICATIONS.c
    # Drop the duplicates, and find the notifications' ids. Some receipts have only the provider's
    # own message id.
    new = new_receipts(connection, receipts)
    ids = {each.id for each in new.values() if each.id}
    if others := {each.provider_id for each in new.values() if each.provider_id and not each.id}:
        theirs = among(connection, columns.provider_id, others), columns.provider_id.is_not(None)
        ids.update(connection.scalars(select(columns.id).where(*theirs)))
    turn = current_turn(connection)
    # ``NeedsAllPartitions`` rolls the turn back, and the work is repeated under the full lock.
    if turn and any(partition_of(id) not in turn.partitions for id in ids):
        raise NeedsAllPartitions
    stored = _StoredRecords(connection, ids)
    # ``settled`` are the records as the receipts change them. They are not saved yet.
    with delivery_changes(connection) as deliveries:
        settled = insert_receipts(connection, new, stored.known, deliveries.add_complaint, sharing)
    # A receipt that lacks the notification's id may belong to any partition, so another writer may
    # be storing its record right now.
    if turn and any_unmatched(connection, [key for key, each in new.items() if not each.id]):
        raise NeedsAllPartitions
    if settled:
        # If a record has just got its provider's message id, stored receipts that name only that id
        # can be matched too.
        learned = [e.id for e in settled if _lacks_provider(stored.known[e.id][e.generation])]
        _merge(connection, settled, stored, change, subscriptions)
        if known := {id: stored.known[id] for id in learned}:
            save_records(
                connection, _match_receipts(connection, known, sharing), subscriptions, sharing
            )
    return len(new)


def receipts_by_partition(
    connection: Connection, receipts: Collection[DeliveryReceipt]
) -> dict[int | None, list[DeliveryReceipt]]:
    """Groups receipts by the partition of their notification's id, or None if it is unknown."""
    columns, ids = NOTIFICATIONS.c, {}
    if named := {clean(e.provider_id, MAX_TEXT) for e in receipts if e.provider_id and not e.id}:
        theirs = among(connection, columns.provider_id, named), columns.provider_id.is_not(None)
        query = select(columns.provider_id, columns.id).where(*theirs)
        ids = {row.provider_id: row.id for row in connection.execute(query)}
    grouped = defaultdict(list)
    for each in receipts:
        id = each.id or ids.get(each.provider_id)
        grouped[partition_of(id) if id else None].append(each)
    return grouped


def _match_receipts(
    connection: Connection,
    known: dict[str, dict[int, NotificationRecord]],
    sharing: SharingProviders,
) -> list[NotificationRecord]:
    with delivery_changes(connection) as deliveries:
        return match_receipts(connection, known, deliveries.add_complaint, sharing)


def _lacks_provider(record: NotificationRecord) -> bool:
    return not (record.provider and record.provider_id)


def _merge(
    connection: Connection,
    records: Iterable[NotificationRecord],
    before: _StoredRecords,
    change: int,
    subscriptions: Subscriptions,
) -> list[NotificationRecord]:
    """Merges records into the stored ones, and returns those that are new or further advanced.

    ``before`` and the last ``change`` were read under the lock. ``before.known`` is updated.
    """
    columns, known, numbers = NOTIFICATIONS.c, before.known, dict(before.numbers)
    # Step 1: merge in memory. ``news`` are the records to return, ``counted`` those with a new
    # state, ``failures`` the new failed attempts, and ``replaced`` each change as (old, new).
    news, counted, failures, replaced = [], [], [], []
    for record in _with_first_deliveries(connection, records, known):
        if record.created_at - record.changed_at > _MAX_CLOCK_SKEW:
            # ``created_at`` comes from the publisher's clock. A time far in the future would keep
            # the record at the top of all lists, and keep it from expiring.
            record = replace(record, created_at=record.changed_at)
        generations, key = known[record.id], (record.id, record.generation)
        # If the id was reused for a new notification, only the later use is kept.
        if generations and any(_is_later_use(other, record) for other in generations.values()):
            continue
        for other in [each for each in generations.values() if _is_later_use(record, each)]:
            # Detach the new notification's receipts from the old record, so that they outlive it.
            release_receipts(connection, record)
            delete_records(connection, [other.id], columns.generation == other.generation)
            del generations[other.generation], numbers[other.id, other.generation]
        # Keep whichever record has advanced further. One that has not may still add the details of
        # the send, or a click on a link.
        old = generations.get(record.generation)
        if old and old.clicked_at:
            record = replace(record, clicked_at=old.clicked_at)
        if old is None or _progress(record) > _progress(old):
            generations[record.generation] = record
            news.append(record)
        elif record.state is State.SENT and old.sent_at is None:  # its receipt arrived first
            generations[record.generation] = replace(
                record, state=old.state, changed_at=old.changed_at, reason=old.reason, code=old.code
            )
        elif record.clicked_at and not old.clicked_at:
            record = generations[record.generation] = replace(old, clicked_at=record.clicked_at)
        else:
            continue
        replaced.append((old, generations[record.generation]))
        if old is None or old.state != record.state:
            counted.append(record)
        if record.attempts:
            failures += new_failures(record, old)
        change += 1
        # A record keeps its row number (``seq``), which is the number of its first change.
        numbers[key] = numbers[key][0] if key in numbers else change, change

    # Step 2: update the sums for charts and the counter. A turn does so just before its commit. An
    # "undelivered" that has turned out to be wrong is subtracted.
    corrected = [old for old, new in replaced if old and _was_delivered_after_all(old, new)]
    if turn := current_turn(connection):
        turn.advance(change)
        turn.corrected += corrected
        turn.counted += counted
        turn.failures += failures
    else:
        count_changes(connection, counted)
        count_changes(connection, corrected, -1)
        count_failures(connection, failures)
        connection.execute(_COUNT, {"value": change})
    with delivery_changes(connection) as deliveries:
        for old, new in replaced:
            deliveries.replace(old, new)
    # Step 3: write the records, and add the callbacks. Only an id's latest generation reports a new
    # state.
    _write_changes(connection, before, numbers)
    named = filter(subscriptions.include, counted)
    insert_callbacks(connection, [e for e in named if e.generation == max(known[e.id])])
    if clicked := [new for old, new in replaced if new.clicked_at and not (old and old.clicked_at)]:
        insert_click_callbacks(
            connection, (e for e in clicked if subscriptions.include(e, CLICKED))
        )
    return news


def _with_first_deliveries(
    connection: Connection,
    records: Iterable[NotificationRecord],
    known: Mapping[str, Mapping[int, NotificationRecord]],
) -> Iterator[NotificationRecord]:
    """Yields the records, each followed by a correction if its id was delivered after all.

    An undelivered message may get a second try through another provider. If the first try turns out
    to have arrived, the second try's record is yielded as delivered, because it is the id's latest.
    The caller must merge each record into ``known`` before it asks for the next.
    """
    for record in records:
        yield record
        if len(known[record.id]) > 1 and (delivered := with_first_delivery(known[record.id])):
            # If the second try has left a dead letter, mark that as delivered too.
            close_letter(connection, delivered)
            yield delivered


def _write_changes(
    connection: Connection, stored: _StoredRecords, numbers: dict[tuple[str, int], tuple[int, int]]
) -> None:
    """Writes the records of ``stored.known`` whose numbers differ from those that were read.

    ``numbers`` has each record's ``seq`` and last change number, by id and generation.
    """
    changed = dict.fromkeys(key[0] for key in numbers if numbers[key] != stored.numbers.get(key))
    # Collect the rows: ``outcomes`` are updated in place, and ``labelled`` has their numbers by
    # state, for the label index. The ids in ``rewritten`` are deleted and inserted again.
    rows, labels, outcomes, rewritten = [], [], [], set()
    with_history = []
    labelled: dict[State, list[int]] = defaultdict(list)
    for id in changed:
        generations, first = stored.known[id], stored.without_replay.get(id)
        # A receipt usually changes only the outcome, which is updated in place.
        if first and len(generations) == 1:
            (record,) = generations.values()
            if differ_in_outcome_only(first, record):
                outcomes.append(outcome_row(record, *numbers[id, record.generation]))
                if record.labels:
                    labelled[record.state].append(outcomes[-1]["seq"])
                continue
        # All generations are written anew, since another may be the latest now.
        rewritten.add(id)
        for generation, record in generations.items():
            values = record_row(record, *numbers[id, generation], generation == max(generations))
            rows.append(values)
            if values["latest"]:
                labels += [label_row(label, values) for label in record.labels.items()]
            if record.attempts:
                with_history.append(record)
    _delete_rows(
        connection, [seq for (id, _), (seq, _) in stored.numbers.items() if id in rewritten]
    )
    insert_rows(connection, NOTIFICATIONS, rows)
    insert_rows(connection, NOTIFICATION_LABELS, labels)
    update_rows(connection, NOTIFICATIONS, outcomes)
    # Store which digest each workflow run has joined, as its history says.
    link_written(connection, with_history)
    for state, seqs in labelled.items():
        theirs = among(connection, NOTIFICATION_LABELS.c.seq, seqs)
        connection.execute(update(NOTIFICATION_LABELS).where(theirs).values(state=str(state)))


def _was_delivered_after_all(old: NotificationRecord, new: NotificationRecord) -> bool:
    return old.state is State.UNDELIVERED and new.state is State.DELIVERED


def _progress(record: NotificationRecord) -> tuple[int, datetime]:
    """Returns a sort key for how far a record has advanced.

    The order is that of ``STATES``, with one exception. A workflow run that was collected into a
    digest (a combined message) can still be withdrawn from it, or fail when the digest expires.
    Those endings rank above all states.
    """
    withdrawn = record.state is State.CANCELLED and left_its_digest(record.attempts)
    expired = lacks_its_items(record) and record.kind is Kind.RUN
    # ``ranked_as`` is the state, except that it swaps delivered and undelivered on a channel where
    # a delivery outranks a failure, such as WhatsApp.
    place = len(STATES) if withdrawn or expired else STATES.index(record.ranked_as)
    return place, record.changed_at


def _is_later_use(record: NotificationRecord, other: NotificationRecord) -> bool:
    """Whether ``record`` is of a new notification, which has reused the id of ``other``.

    That is so if it was accepted after the other's outcome, and is no replay of it. A failed
    notification must also have made an attempt: a dead letter without one may be a mere duplicate
    that no worker ever tried to send.
    """
    if other.state is State.FAILED and lost_send_time(other.attempts):
        # ``other`` was scheduled, and then lost from Redis. Repeating its request schedules it
        # again, with the original time of acceptance and in the same generation.
        return record.generation == other.generation and record.changed_at > other.changed_at
    # ``created_at`` is by the publisher's clock, which may be ahead, so cap it at the outcome's
    # time.
    accepted = min(record.created_at, record.sent_at or record.changed_at)
    return (
        record.generation <= other.generation
        and accepted > max(other.created_at, other.sent_at or other.changed_at)
        and (record.state not in DEAD_STATES or bool(record.attempts))
    )


def delete_records(
    connection: Connection, ids: Collection[str], *conditions: ColumnElement[bool]
) -> int:
    """Deletes the records of these ids that meet the conditions, and returns their number."""
    if not ids:
        return 0
    lock_records(connection)
    columns = NOTIFICATIONS.c
    query = select(columns.seq).where(among(connection, columns.id, ids), *conditions)
    seqs = connection.scalars(query).all()
    count_before_deleting(connection, seqs)
    # Delete the records' matched receipts and their callbacks, and then the records themselves.
    for table, own in ((RECEIPTS, [~RECEIPTS.c.unmatched]), *((each, []) for each in OUTBOXES)):
        same = columns.id == table.c.id, columns.generation == table.c.generation
        # PostgreSQL would turn EXISTS into a join, for which it may read all records.
        theirs = select(func.count()).where(*same, *conditions).scalar_subquery() > 0
        connection.execute(delete(table).where(among(connection, table.c.id, ids), theirs, *own))
    _delete_rows(connection, seqs)
    return len(seqs)


def delete_records_of_letters(connection: Connection, ids: Iterable[str | None]) -> None:
    """Deletes these ids' failed or superseded records that no longer have a dead letter."""
    columns, letters = NOTIFICATIONS.c, DEAD_LETTERS.c
    delete_records(
        connection,
        set(filter(None, ids)),
        columns.state.in_(DEAD_STATES) | ~columns.latest,
        ~exists().where(letters.id == columns.id, letters.generation == columns.generation),
    )


def _delete_rows(connection: Connection, seqs: Collection[int]) -> None:
    for table in (NOTIFICATION_LABELS, NOTIFICATIONS) if seqs else ():
        connection.execute(delete(table).where(among(connection, table.c.seq, seqs)))
