"""Decides which of a tenant's own provider accounts a message must use. No I/O.

A tenant (a customer organization) can have its own account at a provider, with its own credentials
or sender. A message to which such accounts apply goes only through them, and never through the
accounts of the site (this installation of Notify). A worker calls ``choose_accounts`` before it
reserves a provider, and again just before it sends, to notice whether the accounts have changed
meanwhile.
"""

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
    """The tenant's accounts that are a message's only providers, as read before reserving one."""

    stored: Sequence[StoredAccount]
    by_provider: Mapping[str, "OpenAccount"]
    settings: Sequence[AnyProvider]
    """Each provider's settings with the account's values filled in, in the configured order."""
    health: Mapping[str, AccountHealth]

    def status(self, of_provider: ProviderStatus, *, urgent: bool) -> ProviderStatus:
        """Returns a provider's status, adjusted for the account's own circuit breaker."""
        health = self.health.get(of_provider.name, HEALTHY)
        # ``trial_in`` is None while the account's breaker is closed. Otherwise it is the seconds
        # until one send may test the account, and 0 if that test is due.
        if health.trial_in is None or of_provider.availability is not Availability.USABLE:
            return of_provider
        if not health.trial_in:
            return replace(of_provider, availability=Availability.ON_TRIAL)
        # An urgent message may pass a breaker that refusals have opened, because one bad message
        # can cause those.
        bypass = urgent and health.is_refusing
        return replace(of_provider, availability=Availability.BREAKER_OPEN, bypass=bypass)


def choose_accounts(
    envelope: Envelope, accounts: Mapping[str, StoredAccount], providers: Sequence[AnyProvider]
) -> Sequence[StoredAccount] | PermanentFailure:
    """Returns which of its tenant's accounts a message must use, or why it cannot be sent.

    An empty list means that no account applies, so the message uses the site's own providers.
    """
    # ``counting`` are the tenant's accounts on this channel whose providers admit this kind of
    # message, including deleted accounts. The ``usable`` ones still exist, at a provider that is
    # configured for tenants' accounts.
    counting = counting_accounts(accounts, providers, envelope.notification)
    known = {each.name for each in providers if each.has_accounts}
    live = [each for each in counting if not each.deleted_at]
    usable = [each for each in live if each.provider in known]
    # ``pinned`` is the provider to which the message is restricted, if any.
    pinned = envelope.provider
    if usable and not pinned:
        return usable
    queued_at = micros(envelope.first_queued)
    # The pin matters here only if the tenant has or had an account, or if the pinned provider is
    # configured for tenants' accounts.
    if pinned and (live or pinned in known or pinned in accounts):
        same = [each for each in usable if each.provider == pinned]
        # A message is pinned to a provider for one of two reasons. Before any attempt, an
        # operator has chosen the provider when sending a failed message again.
        if not envelope.was_attempted:
            return same or _unsupported(f"its tenant does not send through {pinned}")
        # Otherwise an earlier attempt may have been sent, and only the same, unchanged account
        # would recognize the duplicate. ``values_at`` is when its settings last changed.
        if same and same[0].values_at <= queued_at:
            return same
        return PermanentFailure(Reason.UNKNOWN_OUTCOME, _CHANGED)
    # No account is usable. Fail, instead of sending through the site's providers, if the tenant has
    # an account, or has deleted one since the message was queued.
    if live:
        name = live[0].provider
        return _unsupported(f"its tenant has an account at {name}, which is not configured")
    for each in counting:
        if queued_at <= each.deleted_at:
            return _unsupported(f"its tenant's account at {each.provider} was deleted")
    return []


def _unsupported(detail: str) -> PermanentFailure:
    return PermanentFailure(Reason.UNSUPPORTED, detail)
