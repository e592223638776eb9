"""``RecordStore``, the entry point for the notifications' records in the archive.

A *record* says what became of a notification. An id has one for each *generation*, which is each
time that it was sent anew. A *receipt* is a provider's later report about a message, such as a
delivery or a bounce, and updates its record. The archiver process writes both, and the API, the
console and the command line read them.

This class opens the transactions. Most of the SQL is in the other modules of the package.
"""

import json
from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import datetime
from typing import Final

from sqlalchemy import Connection, delete, select, tuple_, update

from notify.core.directory.suppression_causes import OPTED_OUT
from notify.core.lifecycle.callbacks import CallbackEvent
from notify.core.lifecycle.receipts import CLICK_CODE, AppliedReceipt, DeliveryReceipt
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.settlement import apply_receipt
from notify.core.time.times import instant, micros
from notify.stores.archive.callbacks import OUTBOXES
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database, among
from notify.stores.archive.receipts import DueReceipt, Stray, other_senders, receipt_from_row
from notify.stores.archive.records import second_tries, sums
from notify.stores.archive.records.purging import purge_records
from notify.stores.archive.records.results import mark_runs_changed
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.records.search import RecordFilter, RecordPage, find_records
from notify.stores.archive.records.sums import (
    ActivityCount,
    ApplicationCount,
    DeliveryCount,
    Periods,
)
from notify.stores.archive.records.turns import write_in_turns
from notify.stores.archive.records.writing import (
    lock_records,
    receipts_by_partition,
    save_receipts,
    save_records,
)
from notify.stores.archive.schema import NOTIFICATIONS, RECEIPTS

# Maps the stored text of a callback's state to its enum member.
_EVENTS: Final = {str(each): each for each in (*Result, *State)}


class RecordStore(Database):
    """Adds, finds and purges records. Methods raise ``StoreUnavailable``.

    Two inherited attributes affect writes. ``subscriptions`` says which changes an application
    wants a status callback (a webhook) for. ``sharing`` returns the providers that use the same
    vendor account as a receipt's provider, because the receipt may be about a message that one of
    them has sent.
    """

    def add(self, records: Iterable[NotificationRecord]) -> int:
        """Saves the records in one transaction, and returns how many were new or had advanced."""
        with self.writing() as connection:
            return len(save_records(connection, records, self.subscriptions, self.sharing))

    def add_receipts(self, receipts: Iterable[DeliveryReceipt], *, writers: int = 1) -> int:
        """Saves the receipts and applies them; returns how many were new.

        That is one transaction, unless there are several ``writers`` on PostgreSQL.
        """
        new = 0
        # The ids are divided into partitions, and each writer locks only those that it is working
        # on, so that several can write at once. Receipts whose id is unknown are grouped under
        # None, and saved last.
        if writers > 1 and self.dialect == "postgresql":
            with self.reading() as connection:
                grouped = receipts_by_partition(connection, [*receipts])

            def save(connection: Connection, partitions: Collection[int]) -> int:
                own = (each for number in partitions for each in grouped[number])
                return save_receipts(connection, own, self.subscriptions, self.sharing)

            known = [number for number in grouped if number is not None]
            new, receipts = sum(write_in_turns(self, known, writers, save)), grouped.get(None, ())
            if not receipts:
                return new
        with self.writing() as connection:
            return new + save_receipts(connection, receipts, self.subscriptions, self.sharing)

    def awaiting_second_tries(self, after: str, limit: int) -> list[NotificationRecord]:
        """Returns a page of the undelivered messages that another provider may still try.

        They are sorted by id, and begin after the id ``after``.
        """
        with self.reading() as connection:
            return second_tries.read_awaiting(connection, after, limit)

    def end_second_tries(self, records: Collection[NotificationRecord]) -> None:
        """Records that no other provider will try these messages.

        The results of the workflow runs that sent them are then worked out again.
        """
        with self.writing() as connection:
            lock_records(connection)
            second_tries.clear_deadlines(connection, [each.id for each in records])
            mark_runs_changed(connection, (each.labels for each in records))

    def receipts(self, ids: Collection[str]) -> dict[str, list[AppliedReceipt]]:
        """Returns the receipts of those notifications that have any, oldest first.

        A receipt that has not found its record yet (``unmatched``) is left out.
        """
        columns, records = RECEIPTS.c, NOTIFICATIONS.c
        query = select(RECEIPTS).where(
            columns.id.in_([clean(id) for id in ids]), ~columns.unmatched
        )
        found: dict[str, list[AppliedReceipt]] = {}
        with self.reading() as connection:
            rows = connection.execute(query.order_by(columns.received_at, columns.at)).all()
            if not rows:
                return found
            theirs = select(NOTIFICATIONS).where(records.id.in_({row.id for row in rows}))
            known = {
                (row.id, row.generation): record_from_row(row) for row in connection.execute(theirs)
            }
        for row in rows:
            if record := known.get((row.id, row.generation)):
                found.setdefault(row.id, []).append(apply_receipt(receipt_from_row(row), record))
        return found

    def due_receipts(self, limit: int, after: DueReceipt | None = None) -> list[DueReceipt]:
        """Returns a page of the receipts whose effects on Redis are pending, oldest first.

        An example of such an effect is suppressing an address that has bounced. ``after`` is the
        last receipt of the previous page.
        """
        order = RECEIPTS.c.received_at, RECEIPTS.c.identity
        query = select(RECEIPTS).where(RECEIPTS.c.due).order_by(*order).limit(limit)
        if after:
            at = micros(after.receipt.received_at)
            query = query.where(order[0] >= at, tuple_(*order) > (at, after.identity))
        with self.reading() as connection:
            return [
                DueReceipt(
                    identity=row.identity,
                    id=row.id,
                    generation=row.generation,
                    receipt=receipt_from_row(row),
                )
                for row in connection.execute(query)
            ]

    def finish_receipts(self, receipts: Iterable[DueReceipt]) -> None:
        """Records that the effects of these receipts were applied."""
        done = RECEIPTS.c.identity.in_([each.identity for each in receipts])
        with self.writing() as connection:
            connection.execute(update(RECEIPTS).where(done).values(due=False))

    def sweep_receipts(
        self, *, stray_before: datetime, delete_before: datetime, limit: int
    ) -> tuple[Sequence[Stray], int]:
        """Cleans up the receipts that have found no record, at most ``limit`` in each of two steps.

        Those that arrived before ``stray_before`` are marked as *stray*. Strays that arrived before
        ``delete_before`` are deleted. Returns the new strays, and the number of deleted ones. If a
        different provider has sent the message that a stray names, the ``Stray`` says which.
        """
        columns = RECEIPTS.c
        unmatched = select(columns.identity).where(columns.unmatched).limit(limit)
        new = unmatched.where(~columns.stray, columns.received_at < micros(stray_before))
        old = unmatched.where(columns.stray, columns.received_at < micros(delete_before))
        with self.writing() as connection:
            lock_records(connection)
            mark = update(RECEIPTS).where(columns.identity.in_(new)).values(stray=True)
            named = columns.channel, columns.provider, columns.id, columns.provider_id
            rows = connection.execute(mark.returning(*named, columns.code)).all()
            # Clicks are not reported as strays: people still click when an email's record is long
            # gone.
            strays = other_senders(connection, [e for e in rows if e.code != CLICK_CODE])
            deleted = connection.execute(delete(RECEIPTS).where(columns.identity.in_(old))).rowcount
        return strays, deleted

    def callbacks(self, id: str) -> list[CallbackEvent]:
        """Returns the status callbacks to the application that were stored for a notification.

        Changes of state come first, and then a workflow run's results, each oldest first.
        """
        return self.callbacks_of([id]).get(clean(id), [])

    def callbacks_of(self, ids: Collection[str]) -> dict[str, list[CallbackEvent]]:
        """Like ``callbacks``, for those of these notifications that have any."""
        found: dict[str, list[CallbackEvent]] = {}
        with self.reading() as connection:
            # An outbox is a table of callbacks, one for states and one for results. Callbacks that
            # report a recipient's opt-out are left out.
            for outbox in OUTBOXES:
                own = among(connection, outbox.c.id, [*map(clean, ids)])
                rows = connection.execute(select(outbox).where(own, outbox.c.state != OPTED_OUT))
                for row in sorted(rows, key=lambda row: row.seq):
                    event = CallbackEvent(
                        id=json.loads(row.webhook)["id"],
                        name=row.name,
                        generation=row.generation,
                        state=_EVENTS.get(row.state, row.state),
                        at=instant(row.at),
                        published_at=instant(row.published_at),
                    )
                    found.setdefault(row.id, []).append(event)
        return found

    def get(self, id: str) -> list[NotificationRecord]:
        """Returns the generations of a notification, oldest first."""
        query = select(NOTIFICATIONS).where(NOTIFICATIONS.c.id == clean(id))
        with self.reading() as connection:
            return [*map(record_from_row, connection.execute(query.order_by("generation")))]

    def get_many(self, ids: Collection[str]) -> dict[str, list[NotificationRecord]]:
        """Like ``get``, for each of these ids."""
        found: dict[str, list[NotificationRecord]] = {id: [] for id in ids}
        with self.reading() as connection:
            query = select(NOTIFICATIONS).where(among(connection, NOTIFICATIONS.c.id, ids))
            for row in connection.execute(query.order_by("generation")):
                found[row.id].append(record_from_row(row))
        return found

    def find(self, wanted: RecordFilter) -> RecordPage:
        """Returns one page. Raises ``InvalidInput`` for a cursor that no page has given."""
        with self.reading() as connection:
            return find_records(connection, wanted)

    def activity(self, since: datetime, until: datetime) -> list[ActivityCount]:
        """Like ``activity_by_period``, for each quarter hour that overlaps this period."""
        return self.activity_by_period(sums.quarters(since, until))

    def activity_by_period(self, periods: Periods) -> list[ActivityCount]:
        """Returns how many notifications reached each state in each period, oldest first."""
        with self.reading() as connection:
            return sums.read_activity(connection, periods)

    def application_activity(
        self, periods: Periods, names: Collection[str], states: Collection[State]
    ) -> list[ApplicationCount]:
        """Returns how many notifications of these applications reached these states."""
        with self.reading() as connection:
            return sums.read_application_activity(connection, periods, names, states)

    def provider_errors(self, periods: Periods) -> dict[tuple[str, str], int]:
        """Returns the number of failed attempts, by channel and provider."""
        with self.reading() as connection:
            return sums.read_provider_errors(connection, periods)

    def deliveries(self, periods: Periods) -> list[DeliveryCount]:
        """Returns how many messages were sent in each period, and what their receipts say."""
        with self.reading() as connection:
            return sums.read_deliveries(connection, periods)

    def recent_prefixes(self) -> dict[str, int]:
        """Returns the prefixes of recent ids, such as applications' names, the busiest first.

        Each has its count in a sample of the latest activity.
        """
        with self.reading() as connection:
            return sums.recent_prefixes(connection)

    def purge(
        self, before: datetime, stop: Callable[[], bool] = lambda: False, *, writers: int = 1
    ) -> int:
        """Deletes the records that last changed before that time, and returns their number.

        An id is kept as long as it has a dead letter (an archived, unsent message), because only
        the records show whether that letter was sent again. A workflow run that was collected into
        a digest (a combined message) is kept while that digest has a dead letter or an inbox item,
        and for a limited time while it has no outcome.

        ``stop`` is called between two transactions: it may sleep, and ends the purge by returning
        true. On PostgreSQL, up to ``writers`` simultaneous purges divide the records among
        themselves.
        """
        return purge_records(self, before, stop, writers)
