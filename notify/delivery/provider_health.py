"""How the providers of one channel are, as all workers see them: modes, breakers, daily caps."""

import logging
import threading
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final

from notify.config import AnyProvider
from notify.errors import LedgerUnavailable
from notify.limits import Limits, ProviderAccount, ProviderState, Sample
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

_REPORT_EVERY: Final = 1.0
# So many failures are reported at once: with every further second there would be more.
_MANY_FAILURES: Final = 5
# How long a permit that another worker has is not asked for again.
_ASK_AGAIN: Final = 1.0


class Availability(StrEnum):
    """Whether a provider may be given a notification now."""

    USABLE = "usable"
    ON_TRIAL = "on trial"
    """Its breaker is half open: one notification at a time, by whichever worker has the permit."""
    DRAINING = "draining"
    """Only what it may have had already."""
    BREAKER_OPEN = "breaker open"
    DISABLED = "disabled"
    EXHAUSTED = "daily cap reached"


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderStatus:
    """A provider as it is chosen by. ``weight`` None: in the order of the configuration."""

    name: str
    weight: float | None = None
    availability: Availability = Availability.USABLE


def describe(providers: Sequence[ProviderStatus]) -> str:
    """How each of them is, in one line for people."""
    return ", ".join(f"{each.name}: {each.availability}" for each in providers)


class Consuming(Enum):
    """What a worker may take from a queue."""

    NOTHING = auto()
    ONE_ON_TRIAL = auto()
    """A provider's breaker is half open."""
    EVERYTHING = auto()


class ProviderHealth:
    """Thread-safe. ``owner`` names this worker; ``lease`` is longer than any send, in seconds."""

    def __init__(
        self,
        channel: str,
        providers: Sequence[AnyProvider],
        limits: Limits,
        *,
        owner: str,
        lease: float,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.channel = channel
        self._providers = {provider.name: provider for provider in providers}
        self._limits = limits
        self._owner = owner
        self._lease = lease
        self._clock = clock
        self._states: Mapping[str, ProviderState] = {}
        # Until when, by provider and whether it is about urgent ones.
        self._exhausted: dict[tuple[str, bool], float] = {}
        self._permit_lock = threading.Lock()
        self._next_permit: dict[str, float] = {}
        self._samples_lock = threading.Lock()
        self._samples: dict[str, Sample] = {}
        self._reporting = threading.Lock()
        self._report_now = threading.Event()

    def adopt(self, providers: Sequence[AnyProvider]) -> None:
        """The same ones from now on, with other settings or in another order."""
        self._providers = {provider.name: provider for provider in providers}

    def start(self) -> None:
        """Reads how the providers are, and reports once a second from now on."""
        with suppress(LedgerUnavailable):
            self.report()
        threading.Thread(target=self._run, name="provider-health", daemon=True).start()

    def _run(self) -> None:
        while True:
            self._report_now.wait(_REPORT_EVERY)
            self._report_now.clear()
            # Claims need Redis as well: they say it when it is away.
            with suppress(LedgerUnavailable):
                self.report()

    def report(self) -> None:
        """Writes what was seen since the last report, and reads what the other workers saw.

        Raises ``LedgerUnavailable``; what was seen is in the next report then.
        """
        with self._reporting:
            with self._samples_lock:
                samples, self._samples = self._samples, {}
            breakers = {name: each.breaker for name, each in self._providers.items()}
            try:
                states = self._limits.report(self.channel, samples, breakers)
            except LedgerUnavailable:
                for name, sample in samples.items():
                    self._add(name, sample)
                raise
            for name, state in states.items():
                before = self._states.get(name, ProviderState())
                if (before.breaker, before.mode) != (state.breaker, state.mode):
                    log.warning(
                        "provider changed",
                        extra=event(
                            channel=self.channel,
                            provider=name,
                            breaker=state.breaker,
                            mode=state.mode,
                            by=state.by,
                        ),
                    )
            self._states = states

    def _add(self, name: str, sample: Sample) -> int:
        """Keeps it for the next report, and returns how many failures that has."""
        with self._samples_lock:
            total = self._samples.get(name, Sample()) + sample
            self._samples[name] = total
            return total.failed

    def record(
        self, name: str, *, failed: bool, seconds: float, breaker_epoch: int, trial: bool
    ) -> None:
        """A send has ended that began in that turn of the provider's breaker.

        What came of a trial is reported at once.
        """
        late = breaker_epoch != self.breaker_epoch(name)
        sample = Sample(
            ok=int(not failed and not late),
            failed=int(failed and not late),
            late_ok=int(not failed and late),
            late_failed=int(failed and late),
            seconds=seconds,
            trial=("failed" if failed else "ok") if trial else None,
        )
        if self._add(name, sample) >= _MANY_FAILURES:
            self._report_now.set()
        if trial:
            self.return_permit(name)
            with suppress(LedgerUnavailable):
                self.report()

    @property
    def names(self) -> Collection[str]:
        """Of all providers."""
        return self._providers.keys()

    def breaker_open(self, name: str) -> bool:
        """Whether the provider counts as down, half-open included."""
        return self._state(name).breaker != "closed"

    def breaker_epoch(self, name: str) -> int:
        """Changes whenever the breaker does."""
        return self._state(name).epoch

    def slowed(self, name: str) -> bool:
        """Whether the provider has lately asked for less."""
        return self._state(name).slowed

    def held(self, name: str) -> bool:
        """Whether the provider wants nothing for more than a second."""
        return self._state(name).held > 1

    def _state(self, name: str) -> ProviderState:
        return self._states.get(name, _UNKNOWN)

    def exhaust(self, name: str, *, urgent: bool, seconds: float) -> None:
        """The provider's daily cap is reached for this priority, for so long."""
        self._exhausted[name, urgent] = self._clock() + seconds

    def statuses(self, *, urgent: bool) -> Sequence[ProviderStatus]:
        """Every provider, in the order of the configuration."""
        return [
            ProviderStatus(
                name=name, weight=each.weight, availability=self._availability(name, urgent)
            )
            for name, each in self._providers.items()
        ]

    def _availability(self, name: str, urgent: bool) -> Availability:
        state = self._state(name)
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
        """Whether a notification of this worker may try a half-open provider.

        No other may, here or elsewhere, until ``record`` has what came of it, or it was not sent
        after all (``return_permit``). Raises ``LedgerUnavailable``.
        """
        with self._permit_lock:
            if self._clock() < self._next_permit.get(name, 0.0):
                return False
            account = ProviderAccount(channel=self.channel, provider=name)
            granted = self._limits.take_trial_permit(account, self._owner, self._lease)
            self._next_permit[name] = self._clock() + (self._lease if granted else _ASK_AGAIN)
            return granted

    def return_permit(self, name: str) -> None:
        """Another notification of this worker may have it."""
        with self._permit_lock:
            self._next_permit.pop(name, None)

    def consuming(self, *, urgent: bool) -> tuple[Consuming, str]:
        """What may be taken from the queue, and why not more. Raises ``LedgerUnavailable``."""
        self.report()
        statuses = self.statuses(urgent=urgent)
        available = {each.availability for each in statuses}
        if Availability.USABLE in available:
            return Consuming.EVERYTHING, describe(statuses)
        if Availability.ON_TRIAL in available:
            return Consuming.ONE_ON_TRIAL, describe(statuses)
        return Consuming.NOTHING, describe(statuses)


_UNKNOWN: Final = ProviderState()
