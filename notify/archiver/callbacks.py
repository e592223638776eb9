"""Publishes status callbacks: the webhooks that tell applications what became of their messages.

Callbacks wait in outbox tables of the archive (the SQL database). The archiver process publishes
them to RabbitMQ, where workers send them like any other webhook, and then marks them as published.
A crash in between is harmless: a callback that is published twice has the same id and content, so
workers send it once.
"""

import json
import logging
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Final

from notify.config.callbacks import CallbackSettings
from notify.core.lifecycle.callbacks import SEQUENCE_EVENTS
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.errors import InvalidNotification
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.archive.callbacks import (
    OUTBOXES,
    Outbox,
    finish_callbacks,
    oldest_waiting_callbacks,
    waiting_callbacks,
)
from notify.stores.archive.database import Database
from notify.stores.broker import Outgoing, Publisher
from notify.stores.broker.topology import encode_for_queue

log = logging.getLogger(__name__)
_BATCH_SIZE: Final = 500


class CallbackRelay:
    """Moves callbacks from the outbox tables to RabbitMQ.

    Each method takes the currently configured callbacks by name, since a reload can change them.
    A callback about a bulk notification is *moved*: it goes to the low-priority bulk queue.
    ``before_moving`` is called before a batch with such a callback is published. It records that
    the bulk queue may hold messages of normal priority, which a recovery from a lost queue needs to
    know. ``add_labels`` adds labels to a webhook that reports the end of a sequence (a series of
    timed notifications, such as reminders).
    """

    def __init__(
        self,
        database: Database,
        publisher: Publisher,
        metrics: ArchiverMetrics,
        before_moving: Callable[[], None] = lambda: None,
        add_labels: Callable[[Notification], Notification] = lambda webhook: webhook,
    ) -> None:
        self._database = database
        self._publisher = publisher
        self._metrics = metrics
        self._before_moving = before_moving
        self._add_labels = add_labels

    def publish(self, callbacks: Mapping[str, CallbackSettings]) -> bool:
        """Publishes one batch of each outbox, and returns whether more callbacks may be waiting.

        A callback is deleted if its application has not asked for that kind of event. One whose
        name is not configured waits until that name is. Raises ``Unavailable`` and
        ``PublishError``.
        """
        return max(self._publish_from(each, callbacks) for each in OUTBOXES)

    def _publish_from(self, outbox: Outbox, callbacks: Mapping[str, CallbackSettings]) -> bool:
        now = site_now()
        rows = (
            waiting_callbacks(self._database, callbacks, _BATCH_SIZE, outbox) if callbacks else []
        )
        if not rows:
            return False
        outgoing, unwanted = [], []
        for row in rows:
            if not callbacks[row.name].reports(row.state, row.channel):
                unwanted.append(row.seq)
                continue
            try:
                webhook = Notification.from_dict(json.loads(row.webhook)).with_trace(row.trace)
                if row.state in SEQUENCE_EVENTS:
                    webhook = self._add_labels(webhook)
            # Erasing a person's data may have left the stored webhook invalid.
            except InvalidNotification as error:
                log.error("invalid callback dropped", extra=recurring(problem=str(error)))
                unwanted.append(row.seq)
            else:
                envelope = Envelope(notification=webhook, moved=row.moved)
                exchange, message = encode_for_queue(envelope, now=now)
                outgoing.append(Outgoing(key=row.seq, exchange=exchange, message=message))
        if any(row.moved for row in rows):
            self._before_moving()
        results = list(self._publisher.publish_many(outgoing))
        confirmed = [each.key for each in results if each.error is None]
        finish_callbacks(
            self._database, published=confirmed, dropped=unwanted, now=now, outbox=outbox
        )
        for result in results:
            if result.error is not None:
                raise result.error
        return len(rows) == _BATCH_SIZE

    def watch(self, callbacks: Mapping[str, CallbackSettings]) -> None:
        """Measures how long callbacks have waited, and logs unconfigured names."""
        now, oldest = site_now(), dict[str, datetime]()
        for outbox in OUTBOXES:
            for name, at in oldest_waiting_callbacks(self._database, outbox).items():
                oldest[name] = min(at, oldest.get(name, at))
        self._metrics.callback_seconds.set((now - min([now, *oldest.values()])).total_seconds())
        if unknown := sorted(oldest.keys() - callbacks.keys()):
            log.error("callbacks wait for a name in callbacks.toml", extra=recurring(names=unknown))
