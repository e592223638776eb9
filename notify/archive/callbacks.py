"""The transactional outbox for status callbacks.

The transaction that changes a record also stores the webhook that reports the change. The archiver
publishes these rows and then marks them. So a RabbitMQ outage delays no record, and a crash loses
no callback.
"""

import json
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Final

from sqlalchemy import Connection, delete, func, select, update

from notify.archive.columns import instant, micros
from notify.archive.database import Database, insert_rows
from notify.archive.schema import CALLBACKS
from notify.core.callbacks import callback_for, is_reported
from notify.core.record import NotificationRecord
from notify.errors import InvalidNotification

_WAITING: Final = CALLBACKS.c.published_at.is_(None)


@dataclass(frozen=True, kw_only=True, slots=True)
class WaitingCallback:
    """An unpublished row of the outbox. ``webhook`` is the notification to publish, as JSON."""

    seq: int
    name: str
    channel: str
    state: str
    webhook: str


def insert_callbacks(connection: Connection, changes: Iterable[NotificationRecord]) -> None:
    """Store a webhook for each of these changes whose notification names a callback."""
    rows = []
    for record in filter(is_reported, changes):
        # The dead letter of an invalid message may hold what no webhook can.
        with suppress(InvalidNotification):
            webhook = callback_for(record)
            rows.append(
                {
                    "id": record.id,
                    "generation": record.generation,
                    "name": record.callback,
                    "channel": record.channel,
                    "state": record.state.value,
                    "at": micros(record.changed_at),
                    "webhook": json.dumps(webhook.to_dict()),
                }
            )
    insert_rows(connection, CALLBACKS, rows)


def waiting_callbacks(
    database: Database, names: Collection[str], limit: int
) -> list[WaitingCallback]:
    """Return the unpublished callbacks with these names, by name and then oldest first."""
    columns = CALLBACKS.c
    query = select(*(columns[each.name] for each in fields(WaitingCallback)))
    query = query.where(_WAITING, columns.name.in_(names)).order_by(columns.name, columns.seq)
    with database.reading() as connection:
        return [WaitingCallback(**row._asdict()) for row in connection.execute(query.limit(limit))]


def finish_callbacks(
    database: Database, *, published: Collection[int], dropped: Collection[int], now: datetime
) -> None:
    """Mark the ``published`` rows and delete the ``dropped`` ones, in one transaction."""
    seq = CALLBACKS.c.seq
    with database.writing() as connection:
        connection.execute(
            update(CALLBACKS).where(seq.in_(published)).values(published_at=micros(now))
        )
        connection.execute(delete(CALLBACKS).where(seq.in_(dropped)))


def oldest_waiting_callbacks(database: Database) -> dict[str, datetime]:
    """Return, for each name that has unpublished callbacks, the time of the oldest."""
    columns = CALLBACKS.c
    query = select(columns.name, func.min(columns.at)).where(_WAITING).group_by(columns.name)
    with database.reading() as connection:
        return {name: instant(int(at)) for name, at in connection.execute(query)}
