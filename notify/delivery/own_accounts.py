"""Decides through which of its tenant's accounts a message goes. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from notify.config import AnyProvider
from notify.core.directory.accounts import HEALTHY, AccountHealth, StoredAccount
from notify.core.message import Envelope
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.time.times import micros
from notify.providers.routing import counting_accounts
from notify.stores.limits.availability import Availability, ProviderStatus

if TYPE_CHECKING:
    from notify.providers.accounts import OpenAccount

_CHANGED: Final = "an attempt may have sent it, and its tenant's account has changed since"


@dataclass(kw_only=True, slots=True)
class OwnAccounts:
    """The accounts that are a message's only providers, as they were read before reserving."""

    stored: Sequence[StoredAccount]
    by_provider: Mapping[str, "OpenAccount"]
    settings: Sequence[AnyProvider]
    """Their bound settings, in the order of the configuration."""
    health: Mapping[str, AccountHealth]

    def status(self, of_provider: ProviderStatus, *, urgent: bool) -> ProviderStatus:
        """Returns a provider's status with the state of the account's own breaker."""
        health = self.health.get(of_provider.name, HEALTHY)
        if health.trial_in is None or of_provider.availability is not Availability.USABLE:
            return of_provider
        if not health.trial_in:
            return replace(of_provider, availability=Availability.ON_TRIAL)
        bypass = urgent and health.is_refusing
        return replace(of_provider, availability=Availability.BREAKER_OPEN, bypass=bypass)


def choose_accounts(
    envelope: Envelope, accounts: Mapping[str, StoredAccount], providers: Sequence[AnyProvider]
) -> Sequence[StoredAccount] | PermanentFailure:
    """Returns which of its tenant's accounts a message must use, or why it cannot be sent.

    Without any account, it uses the providers that have none.
    """
    counting = counting_accounts(accounts, providers, envelope.notification)
    known = {each.name for each in providers if each.has_accounts}
    live = [each for each in counting if not each.deleted_at]
    usable = [each for each in live if each.provider in known]
    pinned = envelope.provider
    if usable and not pinned:
        return usable
    queued_at = micros(envelope.first_queued)
    if pinned and (live or pinned in known or pinned in accounts):
        same = [each for each in usable if each.provider == pinned]
        if not envelope.was_attempted:  # a replay has chosen the provider
            return same or _unsupported(f"its tenant does not send through {pinned}")
        # No other account would recognize the repeat.
        if same and same[0].values_at <= queued_at:
            return same
        return PermanentFailure(Reason.UNKNOWN_OUTCOME, _CHANGED)
    if live:
        name = live[0].provider
        return _unsupported(f"its tenant has an account at {name}, which is not configured")
    for each in counting:
        if queued_at <= each.deleted_at:
            return _unsupported(f"its tenant's account at {each.provider} was deleted")
    return []


def _unsupported(detail: str) -> PermanentFailure:
    return PermanentFailure(Reason.UNSUPPORTED, detail)
