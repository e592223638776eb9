"""Routing: which of a channel's providers gets a notification, and when.

``Providers`` serves one queue. The pipeline calls ``reserve``, then ``send`` and ``finish``, or
``release`` if it sends nothing after all. Reserving takes four steps:

1. ``_candidates``: which providers are configured for the recipient, and can send this?
2. ``_best_first``: which of them can be used now, and in which order?
3. ``_reserve_with``: take the first one's trial permit if it needs one, and a slot of its limits.
4. ``_wait_for_slot``: sleep until the slot begins.

``health`` knows which providers are usable.
"""

import logging
import math
import random
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, cast

from notify.config import ChannelSettings
from notify.config.channels import SmsSettings
from notify.config.providers import CallbackProvider, capable
from notify.config.receipts import ReceiptScope, ReceiptSettings
from notify.core.clock import site_now
from notify.core.kinds import Kind
from notify.core.notification import Notification
from notify.core.outcomes import (
    CannotSend,
    DeliveryFailure,
    Outcome,
    PermanentFailure,
    Reason,
    Receipt,
    drop_tracebacks,
)
from notify.core.segments import count
from notify.delivery.caps import DestinationCaps
from notify.delivery.health import Availability, ProviderHealth, ProviderStatus, describe
from notify.delivery.receivers import ReceiverBusy, Receivers, Suppressed
from notify.delivery.reservation import Reservation
from notify.errors import LedgerUnavailable
from notify.limits import Granted, Limits, ProviderAccount
from notify.loop import Lock, caller_id, in_thread
from notify.providers import Provider, ReportingProvider
from notify.providers.http.content import size_error
from notify.providers.rotating import rotating_provider
from notify.recipients import canonical, destination
from notify.redis_client.connection import Command
from notify.telemetry.logs import recurring, safe_traceback

log = logging.getLogger(__name__)

# How often a waiting delivery checks whether it should stop, or go to another provider.
_POLL_INTERVAL: Final = 1.0
# Below RabbitMQ's consumer timeout of 30 minutes, which would close the channel for all messages.
_LONGEST_WAIT: Final = 1200.0
# The longest wait for another provider after a failure, because the claim's lease is running.
_FAILOVER_WAIT: Final = 1.0
# Timers are no more exact. At a high rate, the slots of one round trip are microseconds apart, and
# a timer for each would cost several turns of the loop.
_SHORTEST_WAIT: Final = 0.001
# The reservations of one round trip get successive slots, so some wait even far below the limit.
_SCARCE_WAIT: Final = 0.01
# A longer wait for a quota takes place in a delay queue, if it would hold up other providers.
_SHORT_QUOTA_WAIT: Final = 5.0


class NoProvider(Exception):
    """No provider can take this notification now; the message gives the state of each.

    ``everywhere`` says that the same holds for every notification of the channel.
    """

    def __init__(self, reason: str, *, everywhere: bool = False) -> None:
        super().__init__(reason)
        self.everywhere = everywhere


class _NoSlot(Exception):
    """A provider works, but its rate or concurrency is used up for the moment."""


class _QuotaReached(Exception):
    """A provider's quota has no room, probably for so many ``seconds``."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds


class _Slots:
    """Serialises a queue's requests for slots in a provider's limits.

    While a provider's slots are ``scarce``, a delivery holds ``lock`` to ask Redis for one.
    """

    def __init__(self) -> None:
        self.lock = Lock()
        # Slots count as scarce until one is granted with hardly a wait.
        self.scarce = True


class Providers:
    """Chooses providers for one queue, and sends through them. Thread-safe.

    ``concurrency`` is the queue's. If it ``is_bulk``, its normal notifications give way in rate
    limits too. ``pause`` waits that many seconds and returns whether the worker is stopping.
    ``suppression_key`` returns a recipient's key in the suppression list, so that the limits give
    nothing to a suppressed recipient.
    """

    def __init__(
        self,
        settings: ChannelSettings,
        providers: Mapping[str, Provider],
        health: ProviderHealth,
        limits: Limits,
        *,
        concurrency: int,
        is_bulk: bool = False,
        pause: Callable[[float], bool],
        suppression_key: Callable[[Notification], str],
        receipts: ReceiptSettings | None = None,
        draw: Callable[[], float] = random.random,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.health = health
        self.sending: dict[int, float] = {}
        """For each send in flight, when its deadline passes (monotonic)."""
        self._precedence = {"normal": "bulk"} if is_bulk else {}
        self._providers = providers
        self._limits = limits
        self._deadline = settings.send.deadline
        self._receipts = receipts
        self._lease = settings.send.lease
        self._slots = {each.name: _Slots() for each in settings.providers}
        self._receivers = Receivers(limits, concurrency=concurrency, lease=self._lease)
        self._pause = pause
        self._suppression_key = suppression_key
        self._draw = draw
        self._clock = clock
        self._settings = {each.name: each for each in settings.providers}
        self.adopt(settings)

    def adopt(self, settings: ChannelSettings) -> None:
        """Applies the channel's settings, at start-up and after a reload.

        A reload adds no provider but a callback's.
        """
        for each in settings.providers:
            if isinstance(each, CallbackProvider) and each != self._settings.get(each.name):
                self._providers = {**self._providers, each.name: rotating_provider(each)}
                self._slots.setdefault(each.name, _Slots())
        self._settings = {each.name: each for each in settings.providers}
        self._limited = {each.name for each in settings.providers if each.limits.any}
        self._to_recipient = {each.name for each in settings.providers if each.to_recipient}
        self._configured = settings.providers
        self._email_apis = {each.name for each in settings.providers if each.is_email_api}
        self._throttle = settings.throttle
        caps = settings.caps if isinstance(settings, SmsSettings) else ()
        self._caps = DestinationCaps(self._limits, caps)
        self.health.adopt(settings.providers)

    def problem(self, notification: Notification) -> str | None:
        """Returns why no provider will ever send the notification, if that is so."""
        try:
            eligible = self._candidates(notification)
        except CannotSend:
            return None  # the notification is valid; ``reserve`` reports this
        if not eligible:
            return "recipient: no provider is configured for it"
        urgent = notification.priority == "urgent"
        for name in eligible:
            limits = self._settings[name].limits
            if limits.daily is None and not limits.quota:
                return None
            if cost(notification, limits.unit) <= limits.largest_cost(urgent=urgent):
                return None
        if any(self._settings[name].limits.quota for name in eligible):
            return "is more than the limits.quota or limits.daily of every provider"
        return "is more than any provider sends in a day"

    def is_shared(self, name: str) -> bool:
        """Returns whether the provider is a gateway, and not each recipient's own server."""
        return name not in self._to_recipient

    def throttled(self, notification: Notification) -> float | None:
        """Counts a notification provisionally in the throttle. Returns 0, or the seconds to wait.

        None means that its recipient has room only if another notification is not attempted.
        A broadcast, or a suppressed recipient, is not throttled. Raises ``LedgerUnavailable``.
        """
        if not (counted := self._counted_as(notification)):
            return 0.0
        return self._limits.throttle(
            *counted,
            self._throttle,
            urgent=notification.priority == "urgent",
            unless=self._suppression_key(notification),
            provisional=True,
        )

    def settle_commands(
        self, notification: Notification, *, attempted: bool
    ) -> Sequence[Command[Any]]:
        """Returns the commands that make the count of ``throttled`` final, or take it back."""
        if not (counted := self._counted_as(notification)):
            return ()
        urgent, settle = notification.priority == "urgent", self._limits.settle_throttle_command
        return [settle(*counted, self._throttle, urgent=urgent, attempted=attempted)]

    def _counted_as(self, notification: Notification) -> tuple[str, str, str, str] | None:
        is_set = self._throttle.per_recipient or self._throttle.same_content
        if not is_set or notification.kind is Kind.BROADCAST:
            return None
        recipient = canonical(notification.channel, notification.recipient)
        return notification.channel, recipient, notification.content_hash, notification.id

    def reserve(
        self,
        notification: Notification,
        *,
        pinned: str = "",
        on_trial: bool = False,
        receiver: str | None = None,
    ) -> Reservation:
        """Reserves the best provider for the notification, and waits until the send may begin.

        ``pinned`` is the provider that may have received it already. Raises ``NoProvider`` if none
        can be used or the worker is stopping; a message ``on_trial`` waits twenty minutes for one
        first, unless a provider for other recipients is available. Raises ``ReceiverBusy`` if the
        recipient's own server gets nothing now, ``Suppressed`` if a limit finds the recipient
        suppressed, ``CannotSend`` if no provider can send it, ``Capped``, and
        ``LedgerUnavailable``. ``receiver`` stands for the recipient's URL in holds and slots.
        """
        # An attempt that may have arrived was counted already, and must not end as capped.
        if not self._caps or pinned:
            return self._reserve(notification, pinned, on_trial, receiver)
        counted = self._caps.take(notification, self._suppression_key(notification))
        try:
            return replace(self._reserve(notification, pinned, on_trial, receiver), counted=counted)
        except BaseException:
            self._caps.give_back(counted)
            raise

    def _reserve(
        self, notification: Notification, pinned: str, on_trial: bool, receiver: str | None
    ) -> Reservation:
        eligible = self._candidates(notification, pinned)
        if self._to_recipient.isdisjoint(eligible):
            return self._wait_for_provider(notification, eligible, pinned, on_trial)
        channel = notification.channel
        url = receiver or destination(channel, canonical(channel, notification.recipient))
        permit = self._receivers.take_permit(url, self._suppression_key(notification))
        try:
            reservation = self._wait_for_provider(notification, eligible, pinned, on_trial)
        except BaseException:
            self._receivers.return_permit(url, permit)
            raise
        if reservation.name not in self._to_recipient:
            self._receivers.return_permit(url, permit)
            return reservation
        try:
            return replace(reservation, receiver=self._receivers.reserve(url, permit))
        except ReceiverBusy:
            self.release(reservation)
            raise

    def reserve_another(
        self, notification: Notification, tried: Collection[str], *, pinned: str = ""
    ) -> Reservation | None:
        """Reserves a provider that has not been ``tried``, if one is available at once.

        Raises ``LedgerUnavailable``.
        """
        eligible = self.untried(notification, tried, pinned=pinned)
        with suppress(NoProvider, Suppressed):
            for status in self._best_first(notification, eligible, tried=tried):
                try:
                    reservation = self._reserve_with(status, notification, timeout=0.0)
                except (_NoSlot, _QuotaReached):
                    continue
                if reservation is None:
                    continue
                if reservation.wait <= _FAILOVER_WAIT:
                    return self._wait_for_slot(reservation)
                self.release(reservation)
                break
        return None

    def untried(
        self, notification: Notification, tried: Collection[str], *, pinned: str = ""
    ) -> Collection[str]:
        """Returns the providers that might still send the notification, available or not.

        If the recipient's own server has failed, all providers that send there count as tried.
        """
        if not self._to_recipient.isdisjoint(tried):
            tried = self._to_recipient.union(tried)
        try:
            return [name for name in self._candidates(notification, pinned) if name not in tried]
        except CannotSend:  # the configuration was reloaded in the meantime
            return ()

    def send(
        self, reservation: Reservation, notification: Notification, generation: int
    ) -> Outcome:
        """Hands the notification to the reserved provider. Never raises."""
        # SMTP and users' own classes block, and so does reading an attachment.
        if getattr(reservation.provider, "parks_on_loop", False) and not notification.attachments:
            return self._send(reservation, notification, generation)
        return in_thread(self._send, reservation, notification, generation)

    def _send(
        self, reservation: Reservation, notification: Notification, generation: int
    ) -> Outcome:
        assert reservation.provider is not None
        name, address = reservation.name, None
        if self._receipts and self._settings[name].receipt_spec:
            scope = ReceiptScope(notification.channel, name, notification.id, str(generation))
            address = self._receipts.address(scope)
        sender = caller_id()
        self.sending[sender] = time.monotonic() + self._deadline
        try:
            if address is None:
                receipt = reservation.provider.send(notification, deadline=self._deadline)
            else:
                provider = cast(ReportingProvider, reservation.provider)
                receipt = provider.send(notification, deadline=self._deadline, receipts_to=address)
            if not isinstance(receipt, Receipt):  # a user's own class may return anything
                raise TypeError("not a receipt")
            return receipt
        except DeliveryFailure as failure:
            return failure.detached()
        except Exception as error:
            # A bug: retrying it for hours would hide it. The archive keeps the notification.
            log.error("provider is broken", extra=recurring(error=safe_traceback(error)))
            drop_tracebacks(error)
            return PermanentFailure(Reason.INTERNAL_ERROR, type(error).__name__)
        finally:
            del self.sending[sender]

    def finish(
        self, reservation: Reservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        """Ends a reservation after a send, and counts the outcome. Never raises.

        Returns commands for Redis, which the caller executes with the ledger's next write.
        """
        if isinstance(outcome, CannotSend) and not outcome.code:  # no request was made
            self.release(replace(reservation, counted=None))  # another provider may send it
            return ()
        failure = outcome if isinstance(outcome, DeliveryFailure) else None
        name, settings = reservation.name, self._settings[reservation.name]
        commands: Sequence[Command[Any]] = ()
        if reservation.receiver is not None:
            commands = self._receivers.finish(reservation.receiver, outcome, seconds)
        if failure is not None and failure.slow_down and name not in self._to_recipient:
            log.warning(
                "provider wants less", extra=recurring(channel=self.health.channel, provider=name)
            )
            with suppress(LedgerUnavailable):
                self._limits.slow_down(
                    self._account(name), settings.limits, retry_after=failure.retry_after
                )
                # Read the slow-down back now, or this worker would go on at the full rate.
                self.health.report()
        failed = failure is not None and failure.at_provider
        self.health.record(reservation, failed=failed, seconds=seconds)
        if reservation.granted is None:
            return commands
        released = self._limits.release_commands(
            self._account(name), reservation.granted, settings.limits, unused=False, optional=True
        )
        return (*commands, *released)

    def release(self, reservation: Reservation) -> None:
        """Gives back a reservation under which nothing was sent. Never raises."""
        name = reservation.name
        self._caps.give_back(reservation.counted)
        if reservation.receiver is not None:
            self._receivers.release(reservation.receiver)
        if reservation.trial:
            self.health.return_permit(name)
        if reservation.granted is not None:
            with suppress(LedgerUnavailable):
                self._limits.release(
                    self._account(name),
                    reservation.granted,
                    self._settings[name].limits,
                    unused=True,
                )

    def close(self) -> None:
        """Writes the remaining health samples to Redis, unless Redis is unavailable."""
        with suppress(LedgerUnavailable):
            self.health.report()

    def _candidates(self, notification: Notification, pinned: str = "") -> Collection[str]:
        """Returns the names of the providers that can send the notification. Raises ``CannotSend``.

        An email that may have arrived moves neither to nor from a vendor's API: the Message-ID
        would change, and an idempotency key is known only to the provider that received it.
        """
        found = capable(self._configured, notification)
        if len(found) > 1:
            found = [each for each in found if not size_error(each, notification)] or found
        names = {each.name for each in found}
        if pinned and self._email_apis:
            names &= {pinned} if pinned in self._email_apis else names - self._email_apis
            if not names:
                detail = f"{pinned} may have sent it, and no other provider can resend it safely"
                raise CannotSend(Reason.UNSUPPORTED, detail)
        return names

    def _wait_for_provider(
        self, notification: Notification, eligible: Collection[str], pinned: str, on_trial: bool
    ) -> Reservation:
        """Waits until an eligible provider can be reserved, and returns the reservation.

        The choice is repeated, because a provider's state may change during the wait.
        """
        give_up = self._clock() + _LONGEST_WAIT
        while self._clock() < give_up:
            quota_wait = math.inf
            try:
                for status in self._best_first(notification, eligible, pinned=pinned):
                    try:
                        if reservation := self._reserve_with(status, notification, _POLL_INTERVAL):
                            return self._wait_for_slot(reservation)
                    except _QuotaReached as reached:
                        quota_wait = min(quota_wait, reached.seconds)
            except _NoSlot:
                # A busy provider keeps its rank, and ``_take_slot`` has waited already.
                wait = 0.0
            else:
                wait = min(quota_wait, _POLL_INTERVAL)
                self._check_may_wait(notification, eligible, pinned, on_trial, quota_wait)
            if self._pause(wait):
                raise NoProvider("the worker is stopping")
        raise NoProvider("no provider took it in twenty minutes")

    def _check_may_wait(
        self,
        notification: Notification,
        eligible: Collection[str],
        pinned: str,
        on_trial: bool,
        quota_wait: float,
    ) -> None:
        """Raises ``NoProvider`` unless the worker should keep a message that no provider takes now.

        A reached quota never pauses the queue. Its room returns a little at a time, and each pause
        would count against the delivery limit of the messages that are requeued.
        """
        statuses = self.health.statuses(urgent=notification.priority == "urgent")
        # A message that went on waiting would hold up the messages for another provider.
        others = {each.availability for each in statuses if each.name not in eligible}
        for_others = others & {Availability.USABLE, Availability.ON_TRIAL}
        if quota_wait < math.inf:
            if notification.expired(site_now()):
                raise NoProvider("it expired while a quota was reached")
            if (for_others or pinned) and quota_wait > _SHORT_QUOTA_WAIT:
                raise NoProvider("quota reached")
        elif for_others or not on_trial:
            usable = any(each.availability is Availability.USABLE for each in statuses)
            raise NoProvider(describe(statuses), everywhere=not usable and not for_others)

    def _best_first(
        self,
        notification: Notification,
        eligible: Collection[str],
        *,
        pinned: str = "",
        tried: Collection[str] = (),
    ) -> list[ProviderStatus]:
        statuses = self.health.statuses(urgent=notification.priority == "urgent")
        statuses = [each for each in statuses if each.name in eligible]
        best = in_order(statuses, pinned=pinned, tried=tried, draw=self._draw())
        # A provider that has asked for a pause is passed over while another is ready.
        return [each for each in best if not self.health.held(each.name)] or best

    def _reserve_with(
        self, status: ProviderStatus, notification: Notification, timeout: float
    ) -> Reservation | None:
        """Reserves a given provider, taking a trial permit and a slot where needed.

        Returns None if another send has the provider's trial, or its daily cap is reached. Raises
        what ``_take_slot`` raises.
        """
        name, trial = status.name, status.availability is Availability.ON_TRIAL
        if trial and not self.health.take_permit(name):
            return None
        granted = None
        if name in self._limited or self.health.slowed(name):
            try:
                granted = self._take_slot(name, notification, timeout)
            finally:
                if trial and granted is None:
                    self.health.return_permit(name)
            if granted is None:
                return None
        return Reservation(
            name=name,
            provider=self._providers.get(name),
            granted=granted,
            breaker_epoch=self.health.breaker_epoch(name),
            trial=trial,
        )

    def _take_slot(self, name: str, notification: Notification, timeout: float) -> Granted | None:
        """Asks Redis for a slot of the provider's limits. Returns None at the daily cap.

        If there is no slot yet, it waits until asking again makes sense and raises ``_NoSlot``. No
        single wait is longer than ``timeout`` seconds. Raises ``Suppressed`` and ``_QuotaReached``.
        """
        limits, slots = self._settings[name].limits, self._slots[name]
        # While slots are scarce, one delivery at a time asks: the others would ask in vain.
        exclusive = slots.scarce
        if exclusive and not slots.lock.acquire(timeout=timeout):
            raise _NoSlot
        if exclusive and not slots.scarce:  # those that queued up now share a round trip
            slots.lock.release()
            exclusive = False
        try:
            answer = self._limits.reserve(
                self._account(name),
                limits,
                cost=cost(notification, limits.unit),
                priority=self._precedence.get(notification.priority, notification.priority),
                lease=self._lease,
                unless=self._suppression_key(notification),
            )
            if not isinstance(answer, Granted) and answer.reason == "quota":
                slots.scarce = False  # Deliveries on their way to a standby must not queue up here.
                raise _QuotaReached(answer.wait)
            slots.scarce = not isinstance(answer, Granted) or answer.wait > _SCARCE_WAIT
            if isinstance(answer, Granted):
                return answer
            if answer.reason == "suppressed":
                raise Suppressed
            if answer.reason == "daily":
                urgent = notification.priority == "urgent"
                self.health.exhaust(name, urgent=urgent, seconds=answer.wait)
                return None
            if timeout:
                self._pause(min(answer.wait, timeout))
            raise _NoSlot
        finally:
            if exclusive:
                slots.lock.release()

    def _wait_for_slot(self, reservation: Reservation) -> Reservation:
        if reservation.wait >= _SHORTEST_WAIT and self._pause(reservation.wait):
            self.release(reservation)
            raise NoProvider("the worker is stopping")
        return reservation

    def _account(self, name: str) -> ProviderAccount:
        return ProviderAccount(channel=self.health.channel, provider=name)


def in_order(
    providers: Sequence[ProviderStatus], *, pinned: str, tried: Collection[str], draw: float
) -> list[ProviderStatus]:
    """The providers to try, best first. ``draw`` is uniform in [0, 1).

    ``pinned`` is the one that may have had the notification already: while it can be used it
    is the only one, because no other could tell the repeat. Where there are weights, one
    provider is drawn by them, and those without weight stand by.
    """
    usable = {Availability.USABLE, Availability.ON_TRIAL}
    left = [each for each in providers if each.name not in tried]
    for each in left:
        if each.name == pinned and each.availability in {*usable, Availability.DRAINING}:
            return [each]
    left = [each for each in left if each.availability in usable]
    weighted = [each for each in left if each.weight]
    point = draw * sum(each.weight or 0.0 for each in weighted)
    for each in weighted:
        point -= each.weight or 0.0
        if point < 0:
            weighted = [each, *(other for other in weighted if other is not each)]
            break
    return weighted + [each for each in left if not each.weight]


def cost(notification: Notification, unit: str) -> int:
    """Returns a notification's cost in a limit's unit: messages, segments or bytes."""
    if unit == "segments":
        return count(notification.body or "").segments
    if unit == "bytes":
        return notification.size + sum(each.size for each in notification.attachments)
    return 1
