"""What a worker does with a heartbeat: all but the call to a provider."""

import secrets
from dataclasses import replace

from notify.core.message import HEARTBEAT_RETENTION, Envelope
from notify.core.outcomes import Receipt
from notify.delivery.outbox import PauseQueue
from notify.delivery.pipeline import Pipeline
from notify.delivery.provider_health import Availability
from notify.errors import LedgerUnavailable
from notify.ledger import Claim, Claimed


class Heartbeats:
    """Takes the heartbeats from the queue of one worker. Thread-safe.

    What cannot be done is let go: the next one comes soon, and silence is the signal.
    """

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._kept = max(HEARTBEAT_RETENTION, 2 * pipeline.settings.send.lease)

    def take(self, envelope: Envelope, *, redelivered: bool, on_trial: bool) -> str:
        """What was done with it, for the log. Raises ``PauseQueue``, as a notification would."""
        with self._pipeline.busy():
            done = self._take(envelope, redelivered, on_trial)
        self._pipeline.metrics.heartbeats.labels(*envelope.queue, done).inc()
        return f"heartbeat {done}"

    def _take(self, envelope: Envelope, redelivered: bool, on_trial: bool) -> str:
        notification, pipeline = envelope.notification, self._pipeline
        if notification.expired(pipeline.now()):
            return "expired"
        statuses = pipeline.providers.health.statuses(urgent=notification.priority == "urgent")
        usable = any(each.availability is Availability.USABLE for each in statuses)
        # A trial is for a notification, which can tell something.
        if on_trial or not usable:
            return "dropped"
        try:
            claim = self._claim(envelope, redelivered)
            if not isinstance(claim, Claimed):
                return "skipped"
            recorded = pipeline.ledger.record_sent(
                notification.id,
                claim,
                digest=notification.digest,
                receipt=Receipt(provider="heartbeat"),
                retention=self._kept,
            )
            return "settled" if recorded else "late"
        except LedgerUnavailable as error:
            raise PauseQueue(str(error)) from error

    def _claim(self, envelope: Envelope, redelivered: bool) -> Claim:
        """Asks for a provider, and does not wait: it would be another's that waits longer."""
        providers = self._pipeline.providers
        reserved = providers.reserve_another(envelope.notification, ())
        try:
            return self._pipeline.ledger.claim(
                envelope,
                secrets.token_hex(8),
                replace(self._pipeline.terms, retention=self._kept),
                redelivered=redelivered,
                provider=reserved.name if reserved else "",
            )
        finally:
            if reserved is not None:
                providers.release(reserved)
