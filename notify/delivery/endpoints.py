"""The pipeline of the channel ``webhook``, which also carries tenants' events and their deliveries.

A delivery takes the path of any webhook. Its endpoint is read with each claim, so a retry follows a
new URL or secret, and ends after a deletion.
"""

import hashlib
from collections import OrderedDict
from dataclasses import replace
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final

from notify.config import ChannelSettings
from notify.config.providers import EndpointProvider
from notify.core.callbacks import endpoint_disabled_callback
from notify.core.endpoints import ENDPOINT_HOST, Credentials, endpoint_of, is_event
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Skipped
from notify.delivery.claiming import CONSENT_HOLD, ClaimedMessage, Postponed
from notify.delivery.pipeline import Pipeline
from notify.delivery.reservation import Reservation
from notify.directory.endpoints import EndpointTarget
from notify.directory.suppressions import ENDPOINT_FAILING, Suppression
from notify.errors import ConfigError, Unavailable
from notify.limits.limits import server_of
from notify.stores import Stores

if TYPE_CHECKING:
    from notify.delivery.events import EventPipeline
    from notify.providers.webhooks.endpoints import EndpointSender

_REMEMBERED: Final = 2000
# A URL gets these by failing for somebody else, which says nothing about this endpoint.
_AUTOMATIC: Final = (Reason.ENDPOINT_GONE, ENDPOINT_FAILING)


class WebhookPipeline(Pipeline):
    """Thread-safe."""

    def __init__(
        self, name: str, settings: ChannelSettings, *, stores: Stores, **parts: Any
    ) -> None:
        self._stores, self._parts = stores, parts
        self._events: EventPipeline | None = None
        self._open = lru_cache(_REMEMBERED)(stores.settings.encryption.open)
        self._receivers: OrderedDict[str, str] = OrderedDict()
        self._provider = next(
            (each for each in settings.providers if isinstance(each, EndpointProvider)), None
        )
        super().__init__(name, settings, **parts)

    def adopt(self, settings: ChannelSettings) -> None:
        super().adopt(settings)
        if self._events is not None:
            self._events.adopt(settings)

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> str:
        notification = envelope.notification
        if notification.tenant and is_event(notification):
            return self._event_pipeline().deliver(envelope, redelivered=redelivered)
        if not (notification.tenant and (id := endpoint_of(notification))):
            return super().deliver(envelope, redelivered=redelivered, on_trial=on_trial)
        if self._provider is None:
            return self.archive(envelope, Reason.INVALID, "encryption.key_file is not set")

        self._hold_for_consent(notification)
        target = self._stores.endpoints.target_command(notification.tenant, id)
        claimed = self.claim_message(envelope, [target], redelivered=redelivered, on_trial=on_trial)
        if not isinstance(claimed, ClaimedMessage):
            return claimed
        # Even if it is urgent: Redis may have a former URL or secret, or none.
        if self.ledger.consent.waiting:
            return self._wait(claimed, CONSENT_HOLD, ())
        return self.send_turn(claimed._replace(reserved=self._bind(claimed, target.reply)), None)

    def _bind(
        self, claimed: ClaimedMessage, target: EndpointTarget | None
    ) -> Reservation | PermanentFailure:
        """Returns the reservation with the endpoint's provider, or why nothing is sent."""
        notification, reserved = claimed.envelope.notification, claimed.reserved
        failure: PermanentFailure
        # A later endpoint may have the id of a deleted one.
        if target is None or target.endpoint.created_at > notification.created_at:
            failure = Skipped(Reason.ENDPOINT_DELETED, "its endpoint or its tenant was deleted")
        elif not isinstance(reserved, Reservation):
            return reserved
        elif target.url_suppressed and target.url_suppressed not in _AUTOMATIC:
            failure = PermanentFailure(Reason.ENDPOINT_DISABLED, "its URL is suppressed")
        else:
            try:
                credentials = self._open(target.endpoint.sealed)
            except ConfigError as error:
                failure = PermanentFailure(Reason.INVALID, str(error))
            else:
                self._remember(notification.recipient, credentials)
                provider = self._sender.bind(target.endpoint.profile, credentials)
                return replace(reserved, provider=provider)
        self.release(reserved)
        return failure

    def _reserve(
        self, envelope: Envelope, on_trial: bool
    ) -> Reservation | PermanentFailure | Postponed:
        """A hold of an endpoint's former URL must neither delay nor end a delivery."""
        delivery = envelope.notification
        known = self._receivers.get(delivery.recipient)
        reserved = super()._reserve(envelope, on_trial)
        if known is None or isinstance(reserved, Reservation):
            return reserved
        self._receivers.pop(delivery.recipient, None)
        is_current = self.receiver_of(delivery) == known
        return reserved if is_current else super()._reserve(envelope, on_trial)

    def receiver_of(self, notification: Notification) -> str | None:
        """An endpoint shares the limits of its host, and has holds of its own."""
        if not (notification.tenant and (id := endpoint_of(notification))):
            return None
        if known := self._receivers.get(notification.recipient):
            return known
        if (endpoint := self._stores.endpoints.get(notification.tenant, id)) is None:
            return None
        try:
            return self._remember(notification.recipient, self._open(endpoint.sealed))
        except ConfigError:  # the claim reports this
            return None

    def _remember(self, address: str, credentials: Credentials) -> str:
        """Notes the name by which the limits know an endpoint. Logs show it, so it has no host."""
        server, url = (_short_hash(each) for each in (server_of(credentials.url), credentials.url))
        receiver = f"{address.replace(ENDPOINT_HOST, f'{server}.{ENDPOINT_HOST}')}/{url}"
        self._receivers[address] = receiver
        if len(self._receivers) > _REMEMBERED:
            self._receivers.popitem(last=False)
        return receiver

    def report_suppression(
        self, notification: Notification, suppression: Suppression | None
    ) -> None:
        """Tells the application that an endpoint was disabled; without a callback, the operator."""
        if endpoint_of(notification) is None or not notification.callback:
            super().report_suppression(notification, suppression)
        elif suppression and suppression.unreported:
            since, reason = suppression.since, suppression.reason
            callback = endpoint_disabled_callback(notification, reason, since)
            self.until_durable(lambda: self._publish(callback))
            self.suppressions.mark_reported(notification.channel, notification.recipient)

    def _publish(self, callback: Notification) -> None:
        """No later notification goes to a disabled endpoint, so none would try this again."""
        if not self.outbox.try_report(callback):
            raise Unavailable("the callback about a disabled endpoint was not published")

    # These imports are late, so that a site without endpoints does not load them.

    @cached_property
    def _sender(self) -> "EndpointSender":
        from notify.providers.webhooks.endpoints import EndpointSender

        assert self._provider is not None
        return EndpointSender(self._provider)

    def _event_pipeline(self) -> "EventPipeline":
        if self._events is None:
            from notify.delivery.events import EventPipeline

            self._events = EventPipeline(
                self.name, self.settings, stores=self._stores, **self._parts
            )
            self._events.holding = self.holding
        return self._events


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]
