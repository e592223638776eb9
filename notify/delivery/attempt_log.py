"""What people see of each step of a notification: a line in the log, and a count.

Recipients are masked, and content has no place here.
"""

import logging
from datetime import UTC, datetime
from typing import Any

from notify.core.message import Envelope
from notify.ledger import AttemptRecord, NextStep
from notify.telemetry.logs import event, mask
from notify.telemetry.metrics import WorkerMetrics, reason_label

log = logging.getLogger("notify.deliver")


class AttemptLog:
    """Thread-safe."""

    def __init__(self, metrics: WorkerMetrics) -> None:
        self._metrics = metrics

    def attempt(self, envelope: Envelope, record: AttemptRecord, step: NextStep | None) -> None:
        """``step`` is what follows; nothing does after a delivery, or where another provider
        has it next."""
        metrics, queue = self._metrics, envelope.queue
        metrics.attempts.labels(*queue, record.provider, record.outcome, record.reason).inc()
        metrics.attempt_seconds.labels(queue[0], record.provider).observe(record.ms / 1000)
        sent = record.outcome == "sent"
        if sent:
            waited = (datetime.now(UTC) - envelope.first_queued).total_seconds()
            metrics.delivery_seconds.labels(*queue).observe(max(0.0, waited))
        without_step = "delivered" if sent else "next provider"
        self.step(
            {"delay": "retry", "dead": "dead"}[step.do] if step else without_step,
            envelope,
            provider=record.provider,
            outcome=record.outcome,
            reason=record.reason,
            code=record.code,
            ms=record.ms,
            retry_in=step.seconds if step and step.seconds else None,
            dead_reason=step.reason if step else None,
        )

    def step(self, name: str, envelope: Envelope, **fields: Any) -> None:
        """``name`` is what was done; fields without a value are left out."""
        notification = envelope.notification
        label = reason_label(fields.get("dead_reason") or fields.get("reason"))
        self._metrics.notifications.labels(*envelope.queue, name, label).inc()
        log.info(
            name,
            extra=event(
                id=notification.id,
                channel=notification.channel,
                priority=notification.priority,
                recipient=mask(notification.recipient),
                generation=envelope.generation,
                attempt=envelope.attempt,
                **fields,
            ),
        )
