"""Turns a tenant's event into one webhook for each of the tenant's endpoints.

An application sends an event to a tenant (a customer organization), which has registered webhook
endpoints for some types of event. A worker handles the event here, and publishes a *delivery* for
each endpoint that wants it. The module ``endpoints`` then sends these. For a disabled endpoint, the
delivery goes straight to the dead letters, from where it can be resent later.

A delivery's id is derived from the event's, and cancelling the event cancels its deliveries. A
tenant has few endpoints, so no progress is stored: after a crash every delivery is published again
with the same id, and workers drop the duplicates.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final

from notify.config import ChannelSettings
from notify.core import deadletter
from notify.core.directory.endpoints import MISSED_WINDOW, StoredEndpoint, check_event, delivery_of
from notify.core.family import delivery_id
from notify.core.labels import InternalLabels
from notify.core.message import Envelope, Message
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.runs import ROUTER
from notify.delivery.claiming import ID_TAKEN
from notify.delivery.evaluating import EvaluatingPipeline
from notify.delivery.own_accounts import OwnAccounts
from notify.delivery.pipeline import Attempt, history_entry
from notify.delivery.reads import ClaimReads
from notify.delivery.reservation import Reservation
from notify.delivery.results import Handled
from notify.delivery.verdict import PROCEED
from notify.errors import InvalidNotification
from notify.stores.broker.grouping import GroupPublisher
from notify.stores.broker.topology import DEAD
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import Claimed
from notify.workflows.children import Copy, member_message, summary_event

_NO_ENDPOINT: Final = Skipped(Reason.NO_ENDPOINT, "no enabled endpoint wants its type")


class EventPipeline(EvaluatingPipeline):
    """Turns each event into deliveries to the tenant's endpoints. Thread-safe.

    ``name`` and ``settings`` are the channel's. The base class claims a message, that is, locks its
    id in the ledger (each id's state in Redis), and calls ``_problem`` and ``_reserve`` for that.
    Its method ``close`` records an end without a dead letter, and ``record_step`` records and
    publishes a wait or a dead letter.
    """

    def __init__(self, name: str, settings: ChannelSettings, **parts: Any) -> None:
        super().__init__(name, settings, **parts)
        self._publisher = GroupPublisher(self.stores.publisher)

    def _problem(self, notification: Notification, accounts: OwnAccounts | None) -> str | None:
        """Returns why the event is invalid, or None."""
        try:
            check_event(notification.data)
        except InvalidNotification as error:
            return str(error)
        return None

    def _reserve(
        self, envelope: Envelope, on_trial: bool, accounts: OwnAccounts | None = None
    ) -> Reservation:
        """Returns an empty reservation, because an event uses none of a provider's limits."""
        return Reservation(name=ROUTER)

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> Handled:
        """Handles one event from the queue: publishes its deliveries, or lets it wait or end.

        ``redelivered`` says that RabbitMQ has handed the event out before, and ``on_trial`` that it
        was taken from a paused queue as a test.
        """
        # Claim (lock) the event's id in Redis, and read the tenant and its endpoints along with
        # that. ``Handled`` means that the message has been dealt with already, as a duplicate is.
        id = envelope.notification.tenant or ""
        endpoints = self.stores.endpoints.of_tenant_command(id)
        reads = ClaimReads(tenant=self.stores.tenants.get_command(id), others=[endpoints])
        claimed = self.claim_message(envelope, reads, redelivered=redelivered, on_trial=on_trial)
        if isinstance(claimed, Handled):
            return claimed
        envelope, claim, now = claimed.envelope, claimed.claim, claimed.facts.now
        verdict = self.verdict_on(claimed)
        if verdict is PROCEED:
            return self._fan_out(envelope, claim, endpoints.reply, now)
        # Neither a go-ahead nor a failure: the event waits, because Redis is being restored.
        if not isinstance(verdict, PermanentFailure):
            waiting = self.next_step(envelope, Waiting(now))
            return self.record_step(envelope, claim, waiting, (), None)
        # The event ends. If it is skipped, as for a deleted tenant, it leaves no dead letter.
        # ``ROUTER`` stands in for a provider's name, since none is called.
        failed = history_entry(claim, Attempt(verdict, now, ROUTER))
        if isinstance(verdict, Skipped):
            return self.close(envelope, claim, verdict, [failed], ())
        return self.record_step(envelope, claim, self.next_step(envelope, verdict), (), failed)

    def lost_children(self, repeat: Envelope) -> list[Copy]:
        """Rebuilds the deliveries that were lost with a RabbitMQ queue, to be published again.

        ``repeat`` is the same event, which the application has sent again. Redis has each
        delivery's state, but only the repeat has the content.
        """
        event = repeat.notification
        # If the event's record in Redis was restored from the SQL archive, it does not list the
        # deliveries. Derive their ids from the tenant's endpoints instead.
        if not (ids := self.ledger.run_messages(event.id)):
            endpoints = self.stores.endpoints.of_tenant_command(event.tenant or "")
            self.stores.redis.execute(endpoints)
            ids = [delivery_id(event.id, each.id) for each in endpoints.reply]
        # ``own`` leaves out the ids that an unrelated notification has taken.
        copies = []
        for id, record in self.ledger.children(event.id, event.content_hash, ids).own.items():
            tenant = InternalLabels(record.details.get("labels")).tenant
            # ``awaits_content`` says that the delivery or its dead letter was lost with a queue.
            if record.awaits_content and tenant in (None, event.tenant):
                # Date the copy like the original, so that cancellations apply to it alike.
                first = event.backdated(record.progress.first_queued or event.created_at)
                copies.append(Copy(delivery_of(first, id.removeprefix(f"{event.id}:")), record))
        return copies

    def _fan_out(
        self, envelope: Envelope, claim: Claimed, endpoints: Sequence[StoredEndpoint], now: datetime
    ) -> Handled:
        """Publishes a delivery or dead letter for each subscribed endpoint, and ends the event."""
        event = envelope.notification
        # ``until_durable`` retries a call while Redis or RabbitMQ is unavailable.
        wanted = self.until_durable(partial(self._wanted, event, endpoints))
        children = [delivery_id(event.id, id) for id in wanted]
        # ``off`` is the entry in the suppression list that disables the endpoint, or None.
        if disabled := {id: off for id, off in wanted.items() if off}:
            self.until_durable(partial(self._archive_missed, envelope, disabled, now))
        if not (ids := [id for id in wanted if id not in disabled]):
            skipped = history_entry(claim, Attempt(_NO_ENDPOINT, now, ROUTER))
            return self.close(envelope, claim, _NO_ENDPOINT, [skipped], children)

        def messages() -> Iterator[tuple[str, Message]]:
            return (member_message(envelope, delivery_of(event, id), now) for id in ids)

        self.until_durable(lambda: self._publisher.publish(messages()))
        # End the event as ``Routed`` (handed on to its deliveries), with their number in its
        # history.
        progress = FanOutProgress(published=len(ids), audience=len(ids))
        summary = summary_event(envelope, progress, f"deliveries: {len(ids)}", now)
        return self.close(envelope, claim, Routed(), [summary], children)

    def _archive_missed(
        self, envelope: Envelope, disabled: Mapping[str, Suppression], now: datetime
    ) -> None:
        """Publishes a dead letter in place of the delivery to each disabled endpoint.

        Safe to repeat. Each id is also recorded in Redis, so that no other notification can take it
        before a resend.
        """
        event, letters, recorded = envelope.notification, [], []
        for id, suppression in disabled.items():
            delivery, failure = delivery_of(event, id).evolve(callback=None), suppression.failure
            missed = Envelope(notification=delivery, first_queued=envelope.first_queued)
            letter = deadletter.from_envelope(missed, failure.reason, failure.detail, (), now)
            # If an unrelated notification has the id, the letter reports that conflict. Otherwise
            # ``end_unqueued`` records the delivery as dead, and says whether its letter has yet to
            # be published.
            if self.ledger.children(event.id, event.content_hash, [delivery.id]).taken:
                letters.append(letter.evolve(reason=Reason.CONFLICT, detail=ID_TAKEN))
            elif self.ledger.end_unqueued(letter, delivery.request_hash, self.terms.retention):
                letters.append(letter)
                recorded.append(delivery.id)
        if letters:
            self._publisher.publish((DEAD, deadletter.encode(each, now=now)) for each in letters)
        # Record that RabbitMQ has the letters, so that a repeat does not publish them again. These
        # deliveries were never queued, so each is at its first send (``generation``) and attempt.
        for id in recorded:
            self.ledger.mark_published(id, generation=1, attempt=1)

    def _wanted(
        self, event: Notification, endpoints: Sequence[StoredEndpoint]
    ) -> dict[str, Suppression | None]:
        """Maps the id of each subscribed endpoint to the suppression that disables it, or to None.

        An endpoint is left out if it is newer than the event, or had been disabled for longer than
        ``MISSED_WINDOW`` (a week) when the event was created.
        """
        matching = [
            each
            for each in endpoints
            if each.created_at <= event.created_at and each.wants(event.data["type"])
        ]
        if not matching:
            return {}
        disabled = self.suppressions.get_many([(self.name, each.address) for each in matching])
        return {
            each.id: off
            for each, off in zip(matching, disabled, strict=True)
            if off is None or event.created_at - off.since <= MISSED_WINDOW
        }
