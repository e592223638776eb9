"""Heartbeats: notifications that pass every step except the send, so that silence is a fault.

The exporter publishes one to every queue each minute. The worker reserves a provider, claims the
heartbeat, releases the reservation and records a result, which the exporter finds in the ledger. A
heartbeat is never sent or archived, and counts neither as a notification nor against a limit.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.config import Settings
from notify.core.channels import CHANNEL_SPECS, NULL_RECIPIENTS
from notify.core.lifecycle.heartbeats import HEARTBEAT_ID, HEARTBEAT_RETENTION
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.errors import NotifyError, ShardUnavailable
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.stores.broker import Publisher
from notify.stores.broker.publisher import publish_outcome
from notify.stores.broker.topology import encode_for_queue
from notify.stores.ledger import Ledger

log = logging.getLogger(__name__)

ChannelAndPriority = tuple[str, str]
"""Channel and priority."""
# Short, because the same thread has to sample the servers.
_CONFIRM_TIMEOUT: Final = 3.0


class HeartbeatMonitor:
    """Publishes the heartbeats of all queues and measures how long they take. For one thread."""

    def __init__(
        self, settings: Settings, publisher: Publisher, ledger: Ledger, metrics: ExporterMetrics
    ) -> None:
        self._queues = tuple(settings.queues())
        self._publisher = publisher
        self._ledger = ledger
        self._metrics = metrics
        self._every = settings.metrics.heartbeat_every
        self._pending: dict[str, tuple[ChannelAndPriority, datetime]] = {}
        for queue in self._queues:
            metrics.heartbeat_success.labels(*queue)

    def publish(self, consumers: Mapping[ChannelAndPriority, int]) -> None:
        """Publishes a heartbeat to each queue, except those known to have no consumer: there they
        would pile up and show nothing new.

        Raises ``LedgerUnavailable``: without Redis no worker would take them.
        """
        now = self._ledger.now()
        for queue in self._queues:
            if not consumers.get(queue, 1):
                self._metrics.heartbeats_sent.labels(*queue, "no_consumer").inc()
                continue
            envelope = heartbeat(*queue, now, self._every)
            try:
                self._publisher.publish(
                    *encode_for_queue(envelope, now=now), timeout=_CONFIRM_TIMEOUT
                )
            except NotifyError as error:
                fields = recurring(queue=".".join(queue), why=str(error))
                log.warning("heartbeat not published", extra=fields)
                self._metrics.heartbeats_sent.labels(*queue, publish_outcome(error)).inc()
            else:
                self._pending.setdefault(envelope.notification.id, (queue, now))
                self._metrics.heartbeats_sent.labels(*queue, publish_outcome(None)).inc()

    def collect(self) -> None:
        """Measures the heartbeats that workers have recorded, and gives up on those that are too
        old. Raises ``LedgerUnavailable``."""
        oldest = self._ledger.now() - timedelta(seconds=HEARTBEAT_RETENTION)
        for id, (queue, published) in list(self._pending.items()):
            record = None
            with suppress(ShardUnavailable):
                record = self._ledger.record(id)
            if record is not None and record.state == "sent":
                seconds = max(0.0, (record.changed_at - published).total_seconds())
                self._metrics.heartbeat_seconds.labels(*queue).observe(seconds)
                self._metrics.heartbeat_success.labels(*queue).set(record.changed_at.timestamp())
                del self._pending[id]
            elif published <= oldest:
                del self._pending[id]


def heartbeat(channel: str, priority: str, now: datetime, every: float) -> Envelope:
    """Builds a queue's heartbeat for the interval of ``every`` seconds that contains ``now``.

    All exporters build the same id and content for an interval. The heartbeat expires after
    ``every`` seconds.
    """
    slot = int(now.timestamp() / every)
    content: dict[str, Any] = CHANNEL_SPECS[channel].minimal_content("heartbeat")
    notification = Notification(
        channel=channel,
        recipient=NULL_RECIPIENTS[channel],
        id=f"{HEARTBEAT_ID}{channel}-{priority}:{every:.0f}-{slot}",
        priority=priority,
        expires_at=now.astimezone(UTC) + timedelta(seconds=every),
        created_at=now,
        **content,
    )
    return Envelope(notification=notification, first_queued=now, heartbeat=True)
