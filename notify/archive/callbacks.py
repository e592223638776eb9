"""Callbacks, through a transactional outbox.

The transaction that changes a record also stores the webhook that reports it. The archiver
publishes these rows and then marks them. So RabbitMQ being away holds up no record, and a crash
loses no callback. One that is published twice has the same id and content, and is sent once.
"""

import json
import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from sqlalchemy import Connection, delete, func, select, update

from notify.archive.database import Database, insert_rows
from notify.archive.letters import micros
from notify.archive.schema import CALLBACKS
from notify.broker import Outgoing, Publisher
from notify.broker.topology import direct_to_queue
from notify.config.callbacks import CallbackSettings
from notify.core.callbacks import callback_for, is_reported
from notify.core.message import Envelope, encode
from notify.core.notification import Notification
from notify.core.record import NotificationRecord
from notify.errors import InvalidNotification
from notify.telemetry.logs import recurring
from notify.telemetry.metrics import ArchiverMetrics

log = logging.getLogger(__name__)

_BATCH_SIZE: Final = 500
_WAITING: Final = CALLBACKS.c.published_at.is_(None)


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


class CallbackRelay:
    """Publishes the outbox. Its methods get the callbacks that are configured at the time."""

    def __init__(self, database: Database, publisher: Publisher, metrics: ArchiverMetrics) -> None:
        self._database = database
        self._publisher = publisher
        self._metrics = metrics

    def publish(self, callbacks: Mapping[str, CallbackSettings]) -> bool:
        """Publish one batch, and return whether more may wait.

        Events that their application has not asked for are deleted. Those for a name that is not
        configured wait until it is. Raises ``Unavailable`` and ``PublishError``.
        """
        columns, now = CALLBACKS.c, datetime.now(UTC)
        if not callbacks:
            return False
        waiting = select(CALLBACKS).where(_WAITING, columns.name.in_(callbacks))
        waiting = waiting.order_by(columns.name, columns.seq)
        with self._database.reading() as connection:
            rows = connection.execute(waiting.limit(_BATCH_SIZE)).all()
        if not rows:
            return False
        outgoing, unwanted = [], []
        for row in rows:
            wanted = callbacks[row.name]
            if row.state not in wanted.events or row.channel not in wanted.channels:
                unwanted.append(row.seq)
                continue
            try:
                webhook = Notification.from_dict(json.loads(row.webhook))
            except InvalidNotification as error:  # Erasing a person may have changed it.
                log.error("invalid callback dropped", extra=recurring(problem=str(error)))
                unwanted.append(row.seq)
            else:
                exchange, message = direct_to_queue(encode(Envelope(notification=webhook), now=now))
                outgoing.append(Outgoing(key=row.seq, exchange=exchange, message=message))
        results = list(self._publisher.publish_many(outgoing))
        confirmed = columns.seq.in_([each.key for each in results if each.error is None])
        with self._database.writing() as connection:
            connection.execute(update(CALLBACKS).where(confirmed).values(published_at=micros(now)))
            connection.execute(delete(CALLBACKS).where(columns.seq.in_(unwanted)))
        for result in results:
            if result.error is not None:
                raise result.error
        return len(rows) == _BATCH_SIZE

    def watch(self, callbacks: Mapping[str, CallbackSettings]) -> None:
        """Measure how long callbacks have waited, and log the names that are not configured."""
        columns, now = CALLBACKS.c, micros(datetime.now(UTC))
        query = select(columns.name, func.min(columns.at)).where(_WAITING).group_by(columns.name)
        with self._database.reading() as connection:
            oldest = {row.name: row[1] for row in connection.execute(query)}
        self._metrics.callback_seconds.set((now - min([now, *oldest.values()])) / 1e6)
        if unknown := sorted(oldest.keys() - callbacks.keys()):
            log.error("callbacks wait for a name in callbacks.toml", extra=recurring(names=unknown))
