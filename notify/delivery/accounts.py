"""Loads tenants' own provider accounts for a worker, and tracks whether each account works.

A tenant (a customer organization) can send through its own account at a provider, with its own
credentials or sender. The delivery pipeline uses this module to read and decrypt a tenant's
accounts before a send, and to count the result afterwards. Each account has its own circuit
breaker, so that one tenant's bad credentials stop nobody else. When that breaker is half open, one
send at a time may test the account, which is called a trial.

The breaker's state is in Redis, and is read together with the account. So a worker knows nothing
about accounts that it does not use, and caches only a limited number of the others.
"""

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from notify.config import AnyProvider, ProfileProvider
from notify.core.directory.accounts import FAILURES_IN_A_ROW, MOST_OPEN, StoredAccount
from notify.core.lifecycle.callbacks import account_failing_callback
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, FaultScope, PermanentFailure, Reason
from notify.core.time.times import instant
from notify.delivery.health import ProviderHealth, breaker_result
from notify.delivery.own_accounts import OwnAccounts, choose_accounts
from notify.delivery.reservation import Reservation
from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.logs import event
from notify.stores import Stores
from notify.stores.limits import ProviderRef
from notify.stores.limits.evidence import FailureKind, evidence_of
from notify.stores.redis.connection import Command

if TYPE_CHECKING:
    from notify.providers.accounts import OpenAccount

log = logging.getLogger(__name__)

# Failures that do not count against an account: a bad recipient or content, a rate limit, and a
# temporary refusal such as greylisting.
_HARMLESS: Final = (FailureKind.RECIPIENT, FailureKind.LIMITED, FailureKind.DEFERRED)


class TenantAccounts:
    """The tenants' accounts on one channel, shared by all its queues. Thread-safe."""

    def __init__(self, stores: Stores, health: ProviderHealth) -> None:
        self._stores = stores
        self._health = health
        self._providers: dict[str, ProfileProvider] = {}
        self._open = lru_cache(MOST_OPEN)(self._decrypt)

    def adopt(self, providers: Sequence[AnyProvider]) -> None:
        """Applies the channel's settings, at start-up and after a reload."""
        own = (each for each in providers if isinstance(each, ProfileProvider))
        self._providers = {each.name: each for each in own if each.has_accounts}
        self._open.cache_clear()

    def read(self, id: str, envelope: Envelope) -> OwnAccounts | PermanentFailure | None:
        """Returns the tenant's accounts that the message must use, or why it cannot be sent.

        ``id`` is the tenant's id. Returns None if no account applies, so that the message uses the
        site's own providers. Raises ``LedgerUnavailable``.
        """
        accounts, health = self._stores.accounts.read(id)
        providers = self._providers
        chosen = choose_accounts(envelope, accounts, [*providers.values()])
        if isinstance(chosen, PermanentFailure):
            return chosen
        if not chosen:
            return None
        opened = {each.provider: self._open(id, each) for each in chosen}
        settings = [opened[name].settings for name in providers if name in opened]
        return OwnAccounts(stored=chosen, by_provider=opened, settings=settings, health=health)

    def _decrypt(self, tenant: str, stored: StoredAccount) -> "OpenAccount":
        # The import is late, because it brings in libcurl.
        from notify.providers.accounts import open_account

        provider = self._providers[stored.provider]
        return open_account(tenant, stored, provider, self._stores.settings.encryption)

    def counted_as(self, account: "OpenAccount") -> ProviderRef:
        """Returns the name under which the account's sends count towards rate limits and quotas.

        An account with its own secrets has its own limits. Any other shares the provider's.
        """
        own = f"/{account.tenant}" if account.stored.has_secrets else ""
        return ProviderRef(channel=self._health.channel, provider=account.stored.provider + own)

    def take_trial(self, account: "OpenAccount", lease: float) -> bool:
        """Returns whether the caller may try an account whose breaker is half open.

        If so, nobody else gets a trial for ``lease`` seconds. Raises ``LedgerUnavailable``.
        """
        return self._stores.accounts.take_trial(account.tenant, account.stored, lease)

    def return_trial(self, account: "OpenAccount") -> None:
        with suppress(LedgerUnavailable):
            self._stores.accounts.return_trial(account.tenant, account.stored)

    def record_slow_down(self, account: "OpenAccount") -> None:
        """Records that the provider has asked this account to send more slowly.

        For a while, the account's sends then go through the rate limiter even if no limit is
        configured. Raises ``LedgerUnavailable``.
        """
        self._stores.accounts.record_slow_down(account.tenant, account.stored)

    def success_commands(self, own: OwnAccounts, name: str) -> Sequence[Command[Any]]:
        """Returns the Redis commands that reset an account's failures, if any, after a success."""
        account = own.by_provider[name]
        # ``has_failed`` is this process's memory of the last send. ``own.health`` has what Redis
        # knew about the accounts' failures before this send, by the provider's ``name``.
        if not (account.has_failed or name in own.health):
            return ()
        account.has_failed = False
        return [self._stores.accounts.success_command(account.tenant, account.stored)]

    def record_failure(
        self,
        reservation: Reservation,
        failure: DeliveryFailure,
        envelope: Envelope,
        *,
        retry_in: float,
        report: Callable[[Notification], bool],
    ) -> None:
        """Counts a failed attempt, and tells the application once if the account is failing.

        ``report`` publishes that status callback, and returns whether it could. Never raises.

        ``reservation`` has the account that the attempt used, and says whether the attempt was the
        breaker's trial. An account is *failing* after ``FAILURES_IN_A_ROW`` consecutive failures,
        or after one denial of access. That is tracked apart from its breaker. ``retry_in`` is the
        number of seconds until the message's next attempt, or 0 if there is none.
        """
        account, message, store = reservation.account, envelope.notification, self._stores.accounts
        assert account is not None
        evidence, is_denial = evidence_of(failure), failure.reason is Reason.PROVIDER_DENIED
        # ``is_blocked`` means that the provider withheld the message on purpose, as for suspected
        # fraud.
        counts = not (evidence in _HARMLESS or failure.is_blocked)
        if not (counts or reservation.account_trial):
            return
        # ``result`` is "failed" for an outage, "ok" if only the message is at fault, and otherwise
        # "refused" or "error". If a retry is refused, the cause may be the message and not the
        # account. So a retry counts for the breaker only if it shows an outage, or is the breaker's
        # trial.
        result: str = breaker_result(failure, reservation.first_attempt)
        is_evidence = result == "failed" or reservation.first_attempt or reservation.account_trial
        account.has_failed = True
        with suppress(LedgerUnavailable):
            # The breaker ignores an empty ``result``. ``since`` is when the account began to be
            # failing, or 0 if it is not.
            since, is_reported = store.remember_failure(
                account.tenant,
                account.stored,
                account.settings.breaker,
                failures=counts * (FAILURES_IN_A_ROW if is_denial else 1),
                result=result if counts and is_evidence and result != "ok" else "",
                is_trial=reservation.account_trial,
            )
            if not (since and counts):
                return
            # The provider as a whole counts as failing after three distinct failures, and failures
            # with the same ``name`` count as one. All of a tenant's failures get one name, so that
            # a single tenant cannot cause that. The exception is a refusal of the site's own
            # credentials, which concerns everybody: each such attempt gets a name of its own.
            name = f"tenant {account.tenant}"
            # The site's credentials were used unless the account has its own, or is unusable.
            is_shared = not (account.stored.has_secrets or account.problem)
            if is_shared and is_denial and failure.fault is FaultScope.OUTAGE:
                name = f"{message.id} {envelope.attempt}"
            self._health.record_failing_account(reservation, failure, name, retry_in=retry_in)
            if message.callback and not is_reported:
                at, provider = instant(since), reservation.name
                if report(account_failing_callback(message, provider, failure.reason, at)):
                    store.mark_reported(account.tenant, account.stored, since)
                    log.warning(
                        "account failing", extra=event(provider=provider, tenant=account.tenant)
                    )
