"""Fans a tenant's event out to its endpoints.

An event follows a broadcast's rules for ids, cancellations and replays. Its endpoints fit on one
page, so it needs neither a cursor nor stored progress: after a crash it publishes every delivery
again, and the ledger drops the duplicates.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Any

from notify.broker.grouping import GroupPublisher
from notify.config import ChannelSettings
from notify.core.broadcasts import FanOutProgress
from notify.core.endpoints import StoredEndpoint, check_event, delivery_of
from notify.core.family import delivery_id
from notify.core.message import Envelope, Message
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.runs import ROUTER
from notify.delivery.evaluating import EvaluatingPipeline
from notify.delivery.pipeline import Attempt, history_entry
from notify.delivery.reads import ClaimReads
from notify.delivery.reservation import Reservation
from notify.delivery.verdict import (
    PROCEED,
)
from notify.errors import InvalidNotification
from notify.ledger import Claimed
from notify.workflows.fan_out import member_message, summary_event


class EventPipeline(EvaluatingPipeline):
    """Thread-safe."""

    def __init__(self, name: str, settings: ChannelSettings, **parts: Any) -> None:
        super().__init__(name, settings, **parts)
        self._publisher = GroupPublisher(self.stores.publisher)

    def _problem(self, notification: Notification) -> str | None:
        try:
            check_event(notification.data)
        except InvalidNotification as error:
            return str(error)
        return None

    def _reserve(self, envelope: Envelope, on_trial: bool) -> Reservation:
        """An event takes nothing of a provider's limits."""
        return Reservation(name=ROUTER)

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> str:
        id = envelope.notification.tenant or ""
        endpoints = self.stores.endpoints.of_tenant_command(id)
        reads = ClaimReads(tenant=self.stores.tenants.get_command(id), others=[endpoints])
        claimed = self.claim_message(envelope, reads, redelivered=redelivered, on_trial=on_trial)
        if isinstance(claimed, str):
            return claimed
        envelope, claim, now = claimed.envelope, claimed.claim, claimed.facts.now
        verdict = self.verdict_on(claimed)
        if isinstance(verdict, PermanentFailure):
            failure = verdict
        elif verdict is not PROCEED:
            waiting = self.next_step(envelope, Waiting(now))
            return self.record_step(envelope, claim, waiting, (), None)
        elif ids := self.until_durable(
            partial(self._wanted, envelope.notification, endpoints.reply)
        ):
            return self._fan_out(envelope, claim, ids, now)
        else:
            failure = Skipped(Reason.NO_ENDPOINT, "no enabled endpoint wants its type")
        failed = history_entry(claim, Attempt(failure, now, ROUTER))
        if isinstance(failure, Skipped):
            return self.close(envelope, claim, failure, [failed], ())
        return self.record_step(envelope, claim, self.next_step(envelope, failure), (), failed)

    def _fan_out(
        self, envelope: Envelope, claim: Claimed, ids: Sequence[str], now: datetime
    ) -> str:
        """Publishes a delivery for each of these endpoints, and ends the event."""
        event = envelope.notification

        def messages() -> Iterator[tuple[str, Message]]:
            return (member_message(envelope, delivery_of(event, id), now) for id in ids)

        self.until_durable(lambda: self._publisher.publish(messages()))
        progress = FanOutProgress(published=len(ids), audience=len(ids))
        summary = summary_event(envelope, progress, f"deliveries: {len(ids)}", now)
        deliveries = [delivery_id(event.id, id) for id in ids]
        return self.close(envelope, claim, Routed(), [summary], deliveries)

    def _wanted(self, event: Notification, endpoints: Sequence[StoredEndpoint]) -> list[str]:
        matching = [
            each
            for each in endpoints
            if each.created_at <= event.created_at and each.wants(event.data["type"])
        ]
        if not matching:
            return []
        disabled = self.suppressions.get_many([(self.name, each.address) for each in matching])
        return [each.id for each, off in zip(matching, disabled, strict=True) if not off]
