"""Processes a heartbeat: every step of a delivery except the call to a provider."""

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

    A heartbeat that cannot be delivered is dropped: the next comes soon, and silence is the signal.
    Raises ``PauseQueue``, as a notification would.
    """
    notification, providers = envelope.notification, pipeline.providers
    if notification.expired(pipeline.now()):
        return Handled.EXPIRED
    statuses = providers.health.statuses(urgent=notification.priority == "urgent")
    availabilities = {each.availability for each in statuses}
    # A half-open breaker only waits for a real notification, which a quiet site may not have.
    if availabilities.isdisjoint({Availability.USABLE, Availability.ON_TRIAL}):
        return Handled.DROPPED
    is_usable = Availability.USABLE in availabilities and not on_trial
    terms = replace(pipeline.terms, retention=max(HEARTBEAT_RETENTION, 2 * pipeline.terms.lease))
    try:
        # A heartbeat that waited for a slot, or took the trial, would delay a real notification.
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
        if not isinstance(claim, Claimed):
            return Handled.SKIPPED
        recorded = pipeline.ledger.record_sent(
            notification.id,
            claim,
            content_hash=notification.content_hash,
            acceptance=Accepted(provider="heartbeat"),
            retention=terms.retention,
        )
    except ShardUnavailable:
        return Handled.DROPPED
    except LedgerUnavailable as error:
        raise PauseQueue(str(error)) from error
    return Handled.SETTLED if recorded else Handled.LATE
