"""Sends a tenant's event to one of the tenant's webhook endpoints.

A tenant (a customer organization) registers endpoints, and each of its events becomes one
*delivery* for each endpoint. A worker sends a delivery like any other webhook, except that the
queued message has only a placeholder for the URL. The endpoint's encrypted URL and secret are read
from Redis for each attempt. So a retry uses a new URL or secret, and stops if the endpoint was
deleted. A probe is a delivery that tests a disabled endpoint, and is never retried.
"""

import hashlib
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final

from notify.config import ChannelSettings
from notify.config.providers import EndpointProvider
from notify.core.directory.endpoints import Credentials, endpoint_of, is_probe
from notify.core.lifecycle.callbacks import endpoint_disabled_callback
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, PermanentFailure, Reason
from notify.core.placeholders import ENDPOINT_HOST
from notify.delivery.claiming import ClaimedMessage, Postponed
from notify.delivery.own_accounts import OwnAccounts
from notify.delivery.pipeline import Attempt, Pipeline
from notify.delivery.reads import ClaimReads
from notify.delivery.reservation import Reservation
from notify.delivery.results import Handled
from notify.delivery.step_publisher import next_attempt
from notify.errors import ConfigError, LedgerUnavailable, Unavailable
from notify.stores.directory.endpoints import EndpointTarget
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import Claimed, HistoryEntry, NextStep
from notify.stores.limits.limits import server_of

if TYPE_CHECKING:
    from notify.providers.webhooks.endpoints import EndpointSender

_REMEMBERED: Final = 2000


class DeliveryPipeline(Pipeline):
    """Sends deliveries of tenants' events to their webhook endpoints. Thread-safe.

    ``Pipeline`` takes a message through these stages, which this class adapts. ``_reserve`` gets a
    reservation, the right to use a provider within its limits. The message is then claimed (locked
    in Redis), in a round trip that also makes the ``_reads``. ``_bind`` completes the reservation
    for the send. Afterwards, ``_decide`` chooses a retry ("delay"), a final failure ("dead") or
    neither, and ``_record`` stores the outcome. ``parts`` are ``Pipeline``'s other arguments.

    Two arguments are only passed on to ``Pipeline``. ``redelivered`` says that RabbitMQ has handed
    the message out before, and ``on_trial`` that it was taken from a paused queue to test the
    providers.
    """

    def __init__(self, name: str, settings: ChannelSettings, **parts: Any) -> None:
        super().__init__(name, settings, **parts)
        # Decrypts an endpoint's ``sealed`` URL and secrets.
        self._open = lru_cache(_REMEMBERED)(self.stores.settings.encryption.open)
        # Maps an endpoint's placeholder URL to its *receiver*: the name under which its requests
        # are limited and paused. That name is derived from the real URL; see ``_remember``.
        self._receivers: OrderedDict[str, str] = OrderedDict()
        self._provider = next(
            (each for each in settings.providers if isinstance(each, EndpointProvider)), None
        )

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> Handled:
        # Without an encryption key there is no provider for endpoints, so the delivery is given up
        # and archived as a dead letter.
        if self._provider is None:
            return self.archive(envelope, Reason.INVALID, "encryption.key_file is not set")
        return super().deliver(envelope, redelivered=redelivered, on_trial=on_trial)

    def _reads(self, notification: Notification) -> ClaimReads:
        return ClaimReads(endpoint=self.stores.endpoints.target_command(*_ids(notification)))

    def is_allowed(self, notification: Notification, endpoint: EndpointTarget | None) -> bool:
        """Whether the site's allowlist of recipients, if it has one, permits the endpoint's URL."""
        if self.allowlist and endpoint:
            with suppress(ConfigError):  # ``_bind`` ends the delivery with this error
                return self.allowlist.allows(self.name, self._open(endpoint.endpoint.sealed).url)
        return True

    def _bind(self, claimed: ClaimedMessage) -> Reservation | PermanentFailure:
        """Gives the reservation the endpoint's URL and secrets, if they can be decrypted."""
        target, reservation = claimed.facts.endpoint, claimed.reservation
        assert target is not None and reservation is not None
        try:
            credentials = self._open(target.endpoint.sealed)
        except ConfigError as error:
            self.release(reservation)
            return PermanentFailure(Reason.INVALID, str(error))
        self._remember(claimed.envelope.notification.recipient, credentials)
        endpoint = target.endpoint
        provider = self._sender.bind(endpoint.profile, credentials, endpoint.success_codes)
        return replace(reservation, name=provider.name, provider=provider)

    def _reserve(
        self, envelope: Envelope, on_trial: bool, accounts: OwnAccounts | None = None
    ) -> Reservation | PermanentFailure | Postponed:
        """Reserves a provider, and tries again if that fails and the endpoint's URL has changed.

        The cached receiver may stem from a former URL, whose pause must neither delay nor end the
        delivery. ``accounts`` (a tenant's own accounts at providers) is not used for endpoints.
        """
        delivery = envelope.notification
        known = self._receivers.get(delivery.recipient)
        reserved = super()._reserve(envelope, on_trial)
        if known is None or isinstance(reserved, Reservation):
            return reserved
        self._receivers.pop(delivery.recipient, None)
        is_current = self._receiver(delivery) == known
        return reserved if is_current else super()._reserve(envelope, on_trial)

    def _decide(self, envelope: Envelope, attempts: list[Attempt]) -> NextStep | None:
        step, last = super()._decide(envelope, attempts), attempts[-1].outcome
        if step and step.do == "delay" and is_probe(envelope.notification):
            assert isinstance(last, DeliveryFailure)
            return NextStep(
                do="dead", reason=Reason.RETRIES_EXHAUSTED, detail=f"last: {last.reason}"
            )
        return step

    def _record(
        self,
        envelope: Envelope,
        claim: Claimed,
        attempt: Attempt,
        step: NextStep | None,
        notes: Sequence[HistoryEntry],
    ) -> Sequence[dict[str, Any]]:
        """Records the outcome, after storing a copy of any retry in Redis.

        RabbitMQ cannot release a delayed message early, so a request to resend the delivery at once
        publishes this copy instead. The copy is stored first, so that it exists whenever the
        delivery is shown as waiting.
        """
        if step and step.do == "delay":
            with suppress(LedgerUnavailable):
                self.stores.retry_copies.add(next_attempt(envelope, step), step.seconds)
        return super()._record(envelope, claim, attempt, step, notes)

    def receiver_of(self, notification: Notification) -> str | None:
        """Returns the name under which concurrency limits and pauses apply to the endpoint.

        An endpoint shares the limits of its host, but is paused separately from the host's other
        endpoints. Its probes get a name of their own, so that a pause of the endpoint does not hold
        them up.
        """
        receiver = self._receiver(notification)
        return f"{receiver}/probe" if receiver and is_probe(notification) else receiver

    def _receiver(self, notification: Notification) -> str | None:
        if known := self._receivers.get(notification.recipient):
            return known
        if (endpoint := self.stores.endpoints.get(*_ids(notification))) is None:
            return None
        try:
            return self._remember(notification.recipient, self._open(endpoint.sealed))
        # ``_bind`` reports this error after the claim.
        except ConfigError:
            return None

    def _remember(self, address: str, credentials: Credentials) -> str:
        """Builds and caches an endpoint's name for limits and pauses.

        The name appears in logs, so it has only hashes of the host and the URL.
        """
        server, url = (_short_hash(each) for each in (server_of(credentials.url), credentials.url))
        receiver = f"{address.replace(ENDPOINT_HOST, f'{server}.{ENDPOINT_HOST}')}/{url}"
        self._receivers[address] = receiver
        if len(self._receivers) > _REMEMBERED:
            self._receivers.popitem(last=False)
        return receiver

    def report_suppression(
        self, notification: Notification, suppression: Suppression | None
    ) -> None:
        """Reports a disabled endpoint to the application's callback, or else to the operators.

        An endpoint is disabled by a *suppression*, an entry in the list of blocked recipients. The
        entry is ``unreported`` until its report has been published. A callback is a webhook that
        informs the sending application.
        """
        if not notification.callback:
            super().report_suppression(notification, suppression)
        elif suppression and suppression.unreported:
            since, reason = suppression.since, suppression.reason
            callback = endpoint_disabled_callback(notification, reason, since)
            self.until_durable(lambda: self._publish(callback))
            self.suppressions.mark_reported(notification.channel, notification.recipient)

    def _publish(self, callback: Notification) -> None:
        """Publishes the callback about a disabled endpoint, or raises ``Unavailable`` for a retry.

        The caller must retry, because no later notification goes to a disabled endpoint and could
        report it instead.
        """
        if not self.steps.try_report(callback):
            raise Unavailable("the callback about a disabled endpoint was not published")

    @cached_property
    def _sender(self) -> "EndpointSender":
        # The import is late, so that a site without endpoints does not load it.
        from notify.providers.webhooks.endpoints import EndpointSender

        assert self._provider is not None
        return EndpointSender(self._provider)


def _ids(delivery: Notification) -> tuple[str, str]:
    """Returns the ids of a delivery's tenant and endpoint."""
    return delivery.tenant or "", endpoint_of(delivery) or ""


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]
