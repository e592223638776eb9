"""Stores status callbacks in transactional outboxes until they are published to RabbitMQ.

A callback is a webhook that tells an application what became of its notification. The transaction
that changes the notification's record in the archive also stores that webhook as a row. The
archiver process later publishes the rows, and then marks them as published. So a RabbitMQ outage
delays no record, and a crash loses no callback.

A callback's *name* is the name under which its destination is configured.
"""

import json
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from sqlalchemy import Connection, Table, delete, func, select, update

from notify.core.directory.suppression_causes import OPTED_OUT
from notify.core.lifecycle.callbacks import (
    OptOutReason,
    callback_for,
    click_callback_for,
    is_reported,
    opt_out_callback_for,
)
from notify.core.lifecycle.receipts import CLICKED
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.errors import InvalidNotification
from notify.stores.archive.database import Database, among, insert_rows
from notify.stores.archive.schema import CALLBACKS, NOTIFICATIONS, RESULT_CALLBACKS

Outbox = Table
OUTBOXES: Final = (CALLBACKS, RESULT_CALLBACKS)
"""The two outbox tables, which have the same columns.

The second is for the results of workflows, and the module ``records.result_callbacks`` fills it.
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class WaitingCallback:
    """An unpublished row of the outbox. ``webhook`` is the notification to publish, as JSON."""

    seq: int
    name: str
    channel: str
    state: str
    webhook: str
    trace: str | None = None
    of_bulk_work: bool | None = None
    """Whether the notification that this callback reports on used the low-priority bulk queues."""

    @property
    def moved(self) -> bool:
        """Whether the webhook is published to the bulk queue, as its notification was.

        The report of an opt-out is the exception, so that it never waits behind a campaign.
        """
        return bool(self.of_bulk_work) and self.state != OPTED_OUT


def insert_callbacks(connection: Connection, changes: Iterable[NotificationRecord]) -> None:
    """Stores a webhook for each of these changes whose notification names a callback."""
    # ``is_reported`` is true for a record that names a callback, has an outcome, and is not itself
    # a callback.
    rows = []
    for record in filter(is_reported, changes):
        # The record of an invalid message may have values that are not allowed in a webhook.
        with suppress(InvalidNotification):
            rows.append(
                outbox_row(record, record.state.value, record.changed_at, callback_for(record))
            )
    insert_rows(connection, CALLBACKS, rows)


def insert_click_callbacks(connection: Connection, clicked: Iterable[NotificationRecord]) -> None:
    """Like ``insert_callbacks``, for records that have just got their ``clicked_at``."""
    rows, now = [], site_now()
    for record in filter(is_reported, clicked):
        with suppress(InvalidNotification):
            webhook = click_callback_for(record, record.clicked_at or now)
            # The row gets the current time, not the click's: the outbox's delay is measured from
            # it, and a vendor may report a click late.
            rows.append(outbox_row(record, CLICKED, now, webhook))
    insert_rows(connection, CALLBACKS, rows)


def add_opt_out_callback(
    database: Database,
    record: NotificationRecord,
    reason: OptOutReason,
    at: datetime,
    identity: str = "",
) -> None:
    """Stores the webhook that reports an opt-out to the record's application.

    Nothing is stored if the outbox already has a webhook with the same id. ``identity`` goes into
    that id, to tell apart several opt-outs with the same ``reason``.
    """
    if not is_reported(record):
        return
    columns = CALLBACKS.c
    with suppress(InvalidNotification), database.writing() as connection:
        webhook = opt_out_callback_for(record, reason, at, identity)
        earlier = select(columns.webhook).where(columns.id == record.id, columns.state == OPTED_OUT)
        if all(json.loads(each)["id"] != webhook.id for each in connection.scalars(earlier).all()):
            insert_rows(connection, CALLBACKS, [outbox_row(record, OPTED_OUT, at, webhook)])


def outbox_row(
    record: NotificationRecord, state: str, at: datetime, webhook: Notification
) -> dict[str, Any]:
    """Returns the row for a webhook that reports the event ``state`` of this record."""
    return {
        "id": record.id,
        "generation": record.generation,
        "name": record.callback,
        "channel": record.channel,
        "state": state,
        "at": micros(at),
        "webhook": json.dumps(webhook.to_dict()),
    }


def waiting_callbacks(
    database: Database, names: Collection[str], limit: int, outbox: Outbox = CALLBACKS
) -> list[WaitingCallback]:
    """Returns the unpublished callbacks with these names, by name and then oldest first."""
    columns, record = outbox.c, NOTIFICATIONS.c
    same = record.id == columns.id, record.generation == columns.generation
    trace = select(record.trace).where(*same).scalar_subquery().label("trace")
    is_bulk = (record.priority == "bulk") | record.moved
    of_bulk_work = select(is_bulk).where(*same).scalar_subquery().label("of_bulk_work")
    query = select(*columns["seq", "name", "channel", "state", "webhook"], trace, of_bulk_work)
    query = query.where(columns.published_at.is_(None), columns.name.in_(names)).order_by(
        columns.name, columns.seq
    )
    with database.reading() as connection:
        return [WaitingCallback(**row._asdict()) for row in connection.execute(query.limit(limit))]


def finish_callbacks(
    database: Database,
    *,
    published: Collection[int],
    dropped: Collection[int],
    now: datetime,
    outbox: Outbox = CALLBACKS,
) -> None:
    """Marks the ``published`` rows and deletes the ``dropped`` ones, in one transaction."""
    seq = outbox.c.seq
    with database.writing() as connection:
        mark = update(outbox).where(among(connection, seq, published))
        connection.execute(mark.values(published_at=micros(now)))
        if dropped:
            connection.execute(delete(outbox).where(among(connection, seq, dropped)))


def published_callbacks(
    database: Database, outbox: Outbox
) -> Iterator[dict[str, tuple[int, str, datetime]]]:
    """Yields the published rows in pages.

    A page maps each webhook's id to the row's ``seq``, the callback's name and the time of
    publication.
    """
    query = select(*outbox.c["seq", "name", "webhook", "published_at"])
    for rows in database.pages(query, outbox.c.seq, 500):
        yield {
            json.loads(text)["id"]: (seq, name, instant(int(at)))
            for seq, name, text, at in rows
            if at
        }


def requeue_callbacks(database: Database, outbox: Outbox, seqs: Collection[int]) -> None:
    """Makes the archiver publish these rows again."""
    with database.writing() as connection:
        rows = update(outbox).where(among(connection, outbox.c.seq, seqs))
        connection.execute(rows.values(published_at=None))


def oldest_waiting_callbacks(database: Database, outbox: Outbox) -> dict[str, datetime]:
    """Returns, for each name that has unpublished callbacks, the time of the oldest."""
    columns = outbox.c
    query = (
        select(columns.name, func.min(columns.at))
        .where(columns.published_at.is_(None))
        .group_by(columns.name)
    )
    with database.reading() as connection:
        return {name: instant(int(at)) for name, at in connection.execute(query)}
