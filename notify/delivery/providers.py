"""Which provider gets a notification, and when: order, weights, rate limits, trials, failover."""

import logging
import random
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from notify.config import AnyProvider, ChannelSettings, ThrottleSettings
from notify.config.providers import candidates
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, Outcome
from notify.core.segments import count
from notify.delivery.provider_health import (
    Availability,
    ProviderHealth,
    ProviderStatus,
    describe,
)
from notify.delivery.receivers import ReceiverBusy, Receivers, Suppressed, Visit
from notify.errors import LedgerUnavailable
from notify.ledger import Command
from notify.limits import Granted, Limits, ProviderAccount
from notify.providers import Provider
from notify.recipients import canonical
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

# A waiting thread looks so often whether it shall stop, or go to another provider.
_LOOK_AGAIN: Final = 1.0
# Below RabbitMQ's consumer timeout of 30 minutes, which would close the channel for all.
_LONGEST_WAIT: Final = 1200.0
# For another provider after one has failed: the lease of the claim runs meanwhile.
_SHORT_WAIT: Final = 1.0


class NoProvider(Exception):
    """No provider may be used for this notification now; the text says why of each.

    ``everywhere``: nor for any other of the channel.
    """

    def __init__(self, reason: str, *, everywhere: bool = False) -> None:
        super().__init__(reason)
        self.everywhere = everywhere


@dataclass(frozen=True, kw_only=True, slots=True)
class Reservation:
    """The right to hand one notification to one provider now."""

    provider: Provider
    granted: Granted | None = None
    """What was taken of the provider's limits."""
    breaker_epoch: int = 0
    trial: bool = False
    """It has the permit of a provider whose breaker is half open."""
    visit: Visit | None = None
    """Where the request goes to a server of the recipient's own."""

    @property
    def name(self) -> str:
        return self.provider.name


class _Slots:
    """Of one provider. While they are ``short``, whoever asks for the next has the ``lock``."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        # Until there is one to be had at once.
        self.short = True


class Providers:
    """The providers of one channel, for the threads of one worker. Thread-safe.

    ``pause`` waits that many seconds and returns whether the worker is stopping. ``suppressed_key``
    names what is in Redis while a notification must not be sent: then nothing is reserved for it.
    ``threads`` are the worker's.
    """

    def __init__(
        self,
        health: ProviderHealth,
        providers: Mapping[str, tuple[Provider, AnyProvider]],
        limits: Limits,
        *,
        lease: float,
        throttle: ThrottleSettings,
        pause: Callable[[float], bool],
        suppressed_key: Callable[[Notification], str] | None = None,
        draw: Callable[[], float] = random.random,
        clock: Callable[[], float] = time.monotonic,
        threads: int = 8,
    ) -> None:
        self.health = health
        self._providers = {name: provider for name, (provider, _) in providers.items()}
        self._settings = {name: settings for name, (_, settings) in providers.items()}
        self._slots = {name: _Slots() for name in providers}
        self._receivers = Receivers(limits, threads=threads, lease=lease)
        self._limits = limits
        self._lease = lease
        self._throttle = throttle
        self._pause = pause
        self._suppressed_key = suppressed_key
        self._draw = draw
        self._clock = clock

    def adopt(self, settings: ChannelSettings) -> None:
        """The same providers, perhaps in another order, with other limits."""
        self._settings = {each.name: each for each in settings.providers}
        self._throttle = settings.throttle
        self.health.adopt(settings.providers)

    def problem(self, notification: Notification) -> str | None:
        """Why no provider will ever send it."""
        own = self._candidates(notification)
        if not own:
            return "recipient: no provider is configured for it"
        urgent = notification.priority == "urgent"
        for name in own:
            limits = self._settings[name].limits
            if limits.daily is None:
                return None
            most = limits.daily if urgent else limits.for_normal(limits.daily)
            if cost(notification, limits.unit) <= most:
                return None
        return "is more than any provider sends in a day"

    def _candidates(self, notification: Notification) -> Collection[str]:
        """The providers that are configured for its recipient."""
        own = list(self._settings.values())
        if any(each.matches for each in own):
            own = list(candidates(own, notification))
        return {each.name for each in own}

    def throttled(self, notification: Notification) -> float:
        """Seconds until its recipient may have one more; 0 where it may now, or never.

        Raises ``LedgerUnavailable``.
        """
        settings = self._throttle
        if not (settings.per_recipient or settings.same_content):
            return 0.0
        return self._limits.throttle(
            notification.channel,
            canonical(notification.channel, notification.recipient),
            notification.digest,
            notification.id,
            settings,
            unless=self._key(notification),
        )

    def _key(self, notification: Notification) -> str | None:
        return None if self._suppressed_key is None else self._suppressed_key(notification)

    def reserve(
        self, notification: Notification, *, pinned: str = "", on_trial: bool = False
    ) -> Reservation:
        """Waits until the best provider may have it.

        ``pinned`` is the provider that may have had it already. Raises ``NoProvider`` when none may
        be used (``on_trial``: only after twenty minutes of that, or when others could be) or the
        worker is stopping, ``ReceiverBusy`` where the recipient is a server of its own that gets
        nothing now, ``Suppressed`` where that is found out on the way, and ``LedgerUnavailable``.
        """
        own = self._candidates(notification)
        if not any(self._settings[name].to_recipient for name in own):
            return self._wait_for_one(notification, own, pinned, on_trial)
        url = canonical(notification.channel, notification.recipient)
        permission = self._receivers.ask(url, self._key(notification))
        try:
            reservation = self._wait_for_one(notification, own, pinned, on_trial)
        except BaseException:
            self._receivers.forgo(url, permission)
            raise
        if not self._settings[reservation.name].to_recipient:
            self._receivers.forgo(url, permission)
            return reservation
        try:
            return replace(reservation, visit=self._receivers.begin(url, permission))
        except ReceiverBusy:
            self.release(reservation)
            raise

    def _wait_for_one(
        self, notification: Notification, own: Collection[str], pinned: str, on_trial: bool
    ) -> Reservation:
        urgent = notification.priority == "urgent"
        give_up = self._clock() + _LONGEST_WAIT
        while self._clock() < give_up:
            reservation, wait = self._try(notification, own, pinned, (), _LOOK_AGAIN)
            if reservation is not None:
                return self._wait_for_slot(reservation)
            if wait is None:
                statuses = self.health.statuses(urgent=urgent)
                # Held back, it would keep those of another provider waiting that is on trial.
                others = {each.availability for each in statuses if each.name not in own}
                for_others = others & {Availability.USABLE, Availability.ON_TRIAL}
                if for_others or not on_trial:
                    usable = any(each.availability is Availability.USABLE for each in statuses)
                    everywhere = not usable and not for_others
                    raise NoProvider(describe(statuses), everywhere=everywhere)
            if self._pause(_LOOK_AGAIN if wait is None else wait):
                raise NoProvider("the worker is stopping")
        raise NoProvider("no provider took it in twenty minutes")

    def reserve_another(
        self, notification: Notification, tried: Collection[str]
    ) -> Reservation | None:
        """Another provider than those, if one can be had at once.

        Where a server of the recipient's own has failed, every provider that sends there has.
        Raises ``LedgerUnavailable``.
        """
        to_recipient = {each.name for each in self._settings.values() if each.to_recipient}
        if not to_recipient.isdisjoint(tried):
            tried = to_recipient.union(tried)
        own = self._candidates(notification)
        with suppress(NoProvider, Suppressed):
            reservation, _ = self._try(notification, own, "", tried, 0.0)
            if reservation is None:
                return None
            if reservation.granted is None or reservation.granted.wait <= _SHORT_WAIT:
                return self._wait_for_slot(reservation)
            self.release(reservation)
        return None

    def _try(
        self,
        notification: Notification,
        own: Collection[str],
        pinned: str,
        tried: Collection[str],
        patience: float,
    ) -> tuple[Reservation | None, float | None]:
        """A reservation, or how long to wait before the next try; neither where nobody is left."""
        statuses = self.health.statuses(urgent=notification.priority == "urgent")
        usable = [each for each in statuses if each.name in own]
        best = in_order(usable, pinned=pinned, tried=tried, draw=self._draw())
        # Nobody waits for one that asked for a pause while another is ready.
        for status in [each for each in best if not self.health.held(each.name)] or best:
            on_trial = status.availability is Availability.ON_TRIAL
            if on_trial and not self.health.take_permit(status.name):
                continue
            answer: Reservation | float | None = None
            try:
                answer = self._reserve_with(status.name, notification, patience)
            finally:
                if on_trial and not isinstance(answer, Reservation):
                    self.health.return_permit(status.name)
            if isinstance(answer, Reservation):
                return replace(answer, trial=True) if on_trial else answer, 0.0
            if answer is not None and patience:
                return None, answer
        return None, None

    def _reserve_with(
        self, name: str, notification: Notification, patience: float
    ) -> Reservation | float | None:
        """A reservation, seconds to wait for one, or None where there is none to be had."""
        limits, slots = self._settings[name].limits, self._slots[name]
        granted = None
        if limits.any or self.health.slowed(name):
            # One thread at a time asks for what is short; the others would ask in vain.
            alone = slots.short
            if alone and not slots.lock.acquire(timeout=patience):
                return 0.0
            try:
                answer = self._limits.reserve(
                    self._account(name),
                    limits,
                    cost=cost(notification, limits.unit),
                    priority=notification.priority,
                    lease=self._lease,
                    unless=self._key(notification),
                )
                slots.short = not isinstance(answer, Granted) or answer.wait > 0
                if not isinstance(answer, Granted):
                    if answer.reason == "suppressed":
                        raise Suppressed
                    if answer.reason == "daily":
                        urgent = notification.priority == "urgent"
                        self.health.exhaust(name, urgent=urgent, seconds=answer.wait)
                        return None
                    if patience:
                        self._pause(min(answer.wait, patience))
                        return 0.0
                    return answer.wait
                granted = answer
            finally:
                if alone:
                    slots.lock.release()
        return Reservation(
            provider=self._providers[name],
            granted=granted,
            breaker_epoch=self.health.breaker_epoch(name),
        )

    def _wait_for_slot(self, reservation: Reservation) -> Reservation:
        wait = reservation.granted.wait if reservation.granted else 0.0
        if wait > 0 and self._pause(wait):
            self.release(reservation)
            raise NoProvider("the worker is stopping")
        return reservation

    def finish(
        self, reservation: Reservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        """Takes note of what came of a send, and how long it took. Never raises.

        Returns what tells Redis that it is over, for the pipeline of the next step.
        """
        failure = outcome if isinstance(outcome, DeliveryFailure) else None
        name, settings = reservation.name, self._settings[reservation.name]
        commands: Sequence[Command[Any]] = ()
        if reservation.visit is not None:
            commands = self._receivers.finish(reservation.visit, outcome, seconds)
        if failure is not None and failure.slow_down and not settings.to_recipient:
            log.warning(
                "provider wants less", extra=event(channel=self.health.channel, provider=name)
            )
            with suppress(LedgerUnavailable):
                self._limits.slow_down(
                    self._account(name), settings.limits, retry_after=failure.retry_after
                )
                # Or the next ones would be sent to it before this worker knows.
                self.health.report()
        self.health.record(
            name,
            failed=failure is not None and failure.at_provider,
            seconds=seconds,
            breaker_epoch=reservation.breaker_epoch,
            trial=reservation.trial,
        )
        if reservation.granted is None:
            return commands
        released = self._limits.release_commands(
            self._account(name), reservation.granted, settings.limits, unused=False, optional=True
        )
        return (*commands, *released)

    def release(self, reservation: Reservation) -> None:
        """Nothing was sent. Never raises."""
        name = reservation.name
        if reservation.visit is not None:
            self._receivers.release(reservation.visit)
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

    def _account(self, name: str) -> ProviderAccount:
        return ProviderAccount(channel=self.health.channel, provider=name)

    def close(self) -> None:
        """Reports what has not been reported yet."""
        with suppress(LedgerUnavailable):
            self.health.report()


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
    """What it counts for in the unit of a limit: 1 for ``messages``, else its SMS segments or the
    bytes of its content."""
    if unit == "segments":
        return count(notification.body or "").segments
    if unit == "bytes":
        return notification.size + sum(each.size for each in notification.attachments)
    return 1
