"""The health of a channel's providers: their modes, circuit breakers and daily caps.

The queues of a channel share one ``ProviderHealth``. It counts outcomes and exchanges them with the
other workers once a second, so that choosing a provider without limits needs no round trip to
Redis.
"""

import logging
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final

from notify.config import AnyProvider
from notify.delivery.reservation import Reservation
from notify.errors import LedgerUnavailable
from notify.limits import Limits, ProviderAccount, ProviderState, Sample
from notify.limits.limits import Report
from notify.loop import Lock
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

# So many failures are reported at once, because every further second would bring more.
_MANY_FAILURES: Final = 5
# How long to wait before asking again for a trial permit that another worker has.
_PERMIT_RETRY: Final = 1.0


class Availability(StrEnum):
    """Whether a provider may be given a notification now."""

    USABLE = "usable"
    ON_TRIAL = "on trial"
    """The breaker is half open: only the worker with the permit sends, one message at a time."""
    DRAINING = "draining"
    """The provider gets only the notifications that it may have received already."""
    BREAKER_OPEN = "breaker open"
    DISABLED = "disabled"
    EXHAUSTED = "daily cap reached"


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderStatus:
    """A provider's weight and availability, which routing uses to choose a provider.

    Without weights, the order of the configuration decides.
    """

    name: str
    weight: float | None = None
    availability: Availability = Availability.USABLE


class Consuming(Enum):
    """How many messages a worker may take from a queue, given the providers' health."""

    NOTHING = auto()
    ONE_ON_TRIAL = auto()
    """A single trial message, because a provider's breaker is half open."""
    EVERYTHING = auto()


def describe(providers: Sequence[ProviderStatus]) -> str:
    """Returns the availability of each provider, in one line for people."""
    return ", ".join(f"{each.name}: {each.availability}" for each in providers)


class ProviderHealth:
    """The modes, breakers and daily caps of a channel's providers, as all workers see them.

    Thread-safe. ``owner`` names this worker; ``lease`` is longer than any send, in seconds.
    """

    def __init__(
        self,
        channel: str,
        providers: Sequence[AnyProvider],
        limits: Limits,
        *,
        owner: str,
        lease: float,
        report_soon: Callable[[], None] = lambda: None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.channel = channel
        self._providers = {provider.name: provider for provider in providers}
        self._limits = limits
        self._owner = owner
        self._lease = lease
        self._clock = clock
        self._states = {name: ProviderState() for name in self._providers}
        self._slowed: set[str] = set()
        # When a reached daily cap ends, by provider and by whether it is the urgent one.
        self._exhausted: dict[tuple[str, bool], float] = {}
        self._permit_lock = Lock()
        self._next_permit: dict[str, float] = {}
        self._samples_lock = threading.Lock()
        self._samples = {name: Sample() for name in self._providers}
        self._reporting = Lock()
        self._report_soon = report_soon

    def adopt(self, providers: Sequence[AnyProvider]) -> None:
        """Takes new settings, or a new order, for the same providers and perhaps more."""
        added = {provider.name for provider in providers} - self._providers.keys()
        with self._reporting, self._samples_lock:
            self._states = self._states | {name: ProviderState() for name in added}
            self._samples |= {name: Sample() for name in added}
            self._providers = {provider.name: provider for provider in providers}

    def report(self) -> None:
        """Writes this worker's samples to Redis, and reads the states that result.

        Raises ``LedgerUnavailable``, and keeps the samples for the next report then.
        """
        with self.reporting() as report:
            self.note_states(self._limits.report(self.channel, *report))

    @contextmanager
    def reporting(self) -> Iterator[Report]:
        """Takes the samples for one report, and puts them back if Redis is unavailable."""
        with self._reporting:
            with self._samples_lock:
                samples = {name: each for name, each in self._samples.items() if each != Sample()}
                self._samples |= {name: Sample() for name in samples}
            try:
                yield samples, {name: each.breaker for name, each in self._providers.items()}
            except LedgerUnavailable:
                with self._samples_lock:
                    for name, sample in samples.items():
                        self._samples[name] += sample
                raise

    def note_states(self, states: dict[str, ProviderState]) -> None:
        """Adopts the result of a report, and logs the changes. Call it within ``reporting``."""
        for name, state in states.items():
            before = self._states[name]
            # The trials of a provider that stays down are no change.
            down = state.breaker != "closed"
            if (before.breaker != "closed", before.mode) != (down, state.mode):
                log.log(
                    logging.ERROR if down else logging.WARNING,
                    "provider changed",
                    extra=event(
                        channel=self.channel,
                        provider=name,
                        breaker=state.breaker,
                        mode=state.mode,
                        by=state.by,
                    ),
                )
        self._slowed = {name for name, state in states.items() if state.slowed}
        self._states = states

    def record(self, reservation: Reservation, *, failed: bool, seconds: float) -> None:
        """Counts a send for the next report. The outcome of a trial is reported at once."""
        name = reservation.name
        with self._samples_lock:
            sample = self._samples[name]
            if reservation.breaker_epoch == self.breaker_epoch(name):
                sample.ok += not failed
                sample.failed += failed
            else:
                sample.late_ok += not failed
                sample.late_failed += failed
            sample.seconds += seconds
            if reservation.trial:
                sample.trial = "failed" if failed else "ok"
            if sample.failed >= _MANY_FAILURES:
                self._report_soon()
        if reservation.trial:
            self.return_permit(name)
            with suppress(LedgerUnavailable):
                self.report()

    @property
    def names(self) -> Collection[str]:
        return self._providers.keys()

    def breaker_open(self, name: str) -> bool:
        """Whether the provider counts as down, half-open included."""
        return self._states[name].breaker != "closed"

    def breaker_epoch(self, name: str) -> int:
        """Returns a number that changes whenever the state of the provider's breaker does."""
        return self._states[name].epoch

    def slowed(self, name: str) -> bool:
        """Whether the provider has recently asked for a lower sending rate."""
        return name in self._slowed

    def held(self, name: str) -> bool:
        """Whether the provider has asked for a pause of which more than a second remains."""
        return self._states[name].held > 1

    def exhaust(self, name: str, *, urgent: bool, seconds: float) -> None:
        """Marks a provider as unavailable for ``seconds``, after a priority's daily cap is hit."""
        self._exhausted[name, urgent] = self._clock() + seconds

    def statuses(self, *, urgent: bool) -> Sequence[ProviderStatus]:
        """Returns the status of every provider, in the order of the configuration."""
        return [
            ProviderStatus(
                name=name, weight=each.weight, availability=self._availability(name, urgent)
            )
            for name, each in self._providers.items()
        ]

    def _availability(self, name: str, urgent: bool) -> Availability:
        state = self._states[name]
        if state.mode == "disabled":
            return Availability.DISABLED
        if state.breaker == "open":
            return Availability.BREAKER_OPEN
        if (name, urgent) in self._exhausted and self._clock() < self._exhausted[name, urgent]:
            return Availability.EXHAUSTED
        if state.mode == "draining":
            return Availability.DRAINING
        if state.breaker == "half_open":
            return Availability.ON_TRIAL
        return Availability.USABLE

    def take_permit(self, name: str) -> bool:
        """Returns whether the caller may try a provider whose breaker is half open.

        No other delivery or worker may until ``record`` or ``return_permit`` is called. Raises
        ``LedgerUnavailable``.
        """
        with self._permit_lock:
            if self._clock() < self._next_permit.get(name, 0.0):
                return False
            account = ProviderAccount(channel=self.channel, provider=name)
            granted = self._limits.take_trial_permit(account, self._owner, self._lease)
            self._next_permit[name] = self._clock() + (self._lease if granted else _PERMIT_RETRY)
            return granted

    def return_permit(self, name: str) -> None:
        """Lets another delivery of this worker take the permit."""
        with self._permit_lock:
            self._next_permit.pop(name, None)

    def consuming(self, *, urgent: bool) -> tuple[Consuming, str]:
        """Returns how many messages a worker may consume, and the providers' states as the reason.

        Raises ``LedgerUnavailable``.
        """
        self.report()
        statuses = self.statuses(urgent=urgent)
        available = {each.availability for each in statuses}
        if Availability.USABLE in available:
            return Consuming.EVERYTHING, describe(statuses)
        if Availability.ON_TRIAL in available:
            return Consuming.ONE_ON_TRIAL, describe(statuses)
        return Consuming.NOTHING, describe(statuses)
