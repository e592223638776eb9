"""Decides whether a provider may be given a notification now.

A provider is a service that sends for us, such as an SMS gateway. It can be unavailable because an
operator has disabled or is draining it, because its circuit breaker is open after many failures, or
because it has reached its daily cap. ``status_of`` derives that from the provider's settings and
its state in Redis, and workers choose a provider by the result. The module does no I/O.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from notify.config import AnyProvider, LimitSettings
from notify.stores.limits.values import ProviderState


class Availability(StrEnum):
    """Whether a provider may be given a notification now."""

    USABLE = "usable"
    ON_TRIAL = "on trial"
    """The circuit breaker is half open: one worker at a time may send a message as a trial."""
    DRAINING = "draining"
    """An operator is taking the provider out of use. It gets only the retries of notifications that
    it may have received already."""
    BREAKER_OPEN = "breaker open"
    DISABLED = "disabled"
    EXHAUSTED = "daily cap reached"


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderStatus:
    """A provider's weight and availability, by which a worker chooses among providers.

    ``weight`` is the provider's relative share of the traffic. Without weights, the order in the
    configuration decides.
    """

    name: str
    weight: float | None = None
    availability: Availability = Availability.USABLE
    bypass: bool = False
    """Whether an urgent first attempt may ignore the provider's breaker, if no other provider can
    take it."""
    quota_reached: bool = False
    """Whether a rolling quota, such as "100/h", has no room. The daily cap is separate."""
    has_accounts: bool = False
    """Whether the provider sends only for tenants, each of which has its own account there."""

    @property
    def takes_some(self) -> bool:
        """Whether the provider would be given any new notification."""
        return self.bypass or self.availability in (Availability.USABLE, Availability.ON_TRIAL)


def status_of(provider: AnyProvider, state: ProviderState, *, urgent: bool) -> ProviderStatus:
    """Returns a provider's status for urgent notifications, or for the others.

    ``state.mode`` is the operator's choice: enabled, draining or disabled. ``state.refusing`` says
    that the breaker has opened only because the provider answered with errors or refusals, and not
    because of an outage. An urgent message may then still get through.
    """
    exhausted = _is_exhausted(provider.limits, state, urgent)
    return ProviderStatus(
        name=provider.name,
        weight=provider.weight,
        availability=_availability(state, exhausted),
        bypass=urgent and state.refusing and state.mode == "enabled" and not exhausted,
        quota_reached=bool(provider.limits.quota) and state.quota_reached,
        has_accounts=provider.has_accounts,
    )


def _is_exhausted(limits: LimitSettings, state: ProviderState, urgent: bool) -> bool:
    """Returns whether the daily cap is used up. Part of the cap is reserved for urgent sends."""
    if limits.daily is None:
        return False
    # ``daily_normal`` is the part of ``daily_used`` that was not urgent, and ``for_normal`` gives
    # the part of the cap that such sends may use.
    only_for_urgent = state.daily_normal >= limits.for_normal(limits.daily)
    return state.daily_used >= limits.daily or (only_for_urgent and not urgent)


def _availability(state: ProviderState, exhausted: bool) -> Availability:
    if state.mode == "disabled":
        return Availability.DISABLED
    if state.breaker == "open":
        return Availability.BREAKER_OPEN
    if exhausted:
        return Availability.EXHAUSTED
    if state.mode == "draining":
        return Availability.DRAINING
    if state.breaker == "half_open":
        return Availability.ON_TRIAL
    return Availability.USABLE


def describe(providers: Sequence[ProviderStatus]) -> str:
    """Returns the availability of each provider, in one line for people."""
    return ", ".join(f"{each.name}: {each.availability}" for each in providers)
