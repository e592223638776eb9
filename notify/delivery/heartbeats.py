"""Processes a heartbeat: a synthetic message that tests a queue, a worker and Redis.

A worker takes a heartbeat through the steps of a real delivery, except that it calls no provider.
It claims (locks) the heartbeat's id in Redis, and records it as sent. Monitoring notices when
heartbeats stop arriving, even on a site that has no other traffic.
"""

import secrets
from dataclasses import replace

from notify.core.lifecycle.heartbeats import HEARTBEAT_RETENTION
from notify.core.message import Envelope
from notify.core.outcomes import Accepted
from notify.delivery.claiming import BasePipeline
from notify.delivery.results import Handled, PauseQueue
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.stores.ledger import Claimed
from notify.stores.limits.availability import Availability


def deliver_heartbeat(
    pipeline: BasePipeline, envelope: Envelope, *, redelivered: bool, on_trial: bool
) -> Handled:
    """Claims and records a heartbeat, and returns the result.

    A heartbeat that cannot be delivered is dropped and not retried, because the next one comes
    soon, and a missing heartbeat is what raises the alarm. Raises ``PauseQueue`` if Redis is down,
    as a real notification would.

    ``pipeline`` has the queue's providers and its ledger (the state of notifications in Redis).
    ``redelivered`` says that RabbitMQ has handed the message out before. ``on_trial`` says that the
    queue is paused, and that the message was taken to test whether sending works again. The
    heartbeat then reserves no provider.
    """
    notification, providers = envelope.notification, pipeline.providers
    if notification.expired(pipeline.now()):
        return Handled.EXPIRED
    statuses = providers.health.statuses(urgent=notification.priority == "urgent")
    availabilities = {each.availability for each in statuses}
    # A half-open circuit breaker (``ON_TRIAL``) counts as healthy, because it only waits for a real
    # notification to test the provider, and a quiet site may have none.
    if availabilities.isdisjoint({Availability.USABLE, Availability.ON_TRIAL}):
        return Handled.DROPPED
    is_usable = Availability.USABLE in availabilities and not on_trial
    # The terms say how long the claim lasts (``lease``), and how long Redis keeps its record.
    terms = replace(pipeline.terms, retention=max(HEARTBEAT_RETENTION, 2 * pipeline.terms.lease))
    try:
        # Reserve only what is free at once. Waiting for a rate limit, or taking a half-open
        # breaker's one trial, would delay a real notification.
        reserved = providers.reserve_another(notification, ()) if is_usable else None
        try:
            claim = pipeline.ledger.claim(
                envelope,
                secrets.token_hex(8),
                terms,
                redelivered=redelivered,
                provider=reserved.name if reserved else "",
            )
        finally:
            if reserved is not None:
                providers.release(reserved)
        if not isinstance(claim, Claimed):  # for example, it is a duplicate
            return Handled.SKIPPED
        recorded = pipeline.ledger.record_sent(
            notification.id,
            claim,
            content_hash=notification.content_hash,
            acceptance=Accepted(provider="heartbeat"),
            retention=terms.retention,
        )
    except ShardUnavailable:  # Only one shard of a Redis cluster is down, so the queue goes on.
        return Handled.DROPPED
    except LedgerUnavailable as error:
        raise PauseQueue(str(error)) from error
    # ``LATE`` means that the claim had ended before the result was recorded.
    return Handled.SETTLED if recorded else Handled.LATE
