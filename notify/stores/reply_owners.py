"""Finds the tenant's account that a receipt or a reply has come to.

Functions raise ``LedgerUnavailable``, also during a restore, when Redis may lack an account or have
an outdated one.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TypeVar

from notify.config import ProfileProvider
from notify.config.accounts import bind, unusable
from notify.core.directory.replies import Reply, ReplyText
from notify.errors import ConfigError, LedgerUnavailable
from notify.providers.receipts.addressees import Owner, forwards_unknown, providers_at_url
from notify.stores.stores import Stores

_Reply = TypeVar("_Reply", Reply, ReplyText)


def bound_provider(
    stores: Stores, provider: ProfileProvider, tenant: str
) -> ProfileProvider | None:
    """Returns the provider with a tenant's values and secrets, or None if it has no such account.

    Raises ``ConfigError`` if the account cannot be decrypted, or no longer fits the provider.
    """
    _require_restored(stores)
    if (stored := stores.tenants.get(tenant).account(provider.name)) is None:
        return None
    bound = bind(provider, stores.settings.encryption.open_account(stored.sealed))
    if problem := unusable(bound):
        raise ConfigError([f"the account of tenant {tenant}: {problem}"])
    return bound


def find_owner(
    stores: Stores, channel: str, providers: Sequence[ProfileProvider], numbers: Collection[str]
) -> Owner | None:
    """Returns the account at one of these providers that has one of these keys of the index."""
    _require_restored(stores)
    for each in providers:
        if each.has_accounts and (
            tenant := stores.accounts.tenant_with_number(channel, each.name, numbers)
        ):
            return Owner(each, tenant)
    return None


def with_tenant(stores: Stores, reply: _Reply) -> _Reply | None:
    """Completes a reply whose tenant the API could not look up. None is a text for nobody."""
    if not reply.receivers:
        return reply
    providers = providers_at_url(stores.settings, reply.channel, reply.provider)
    owner = find_owner(stores, reply.channel, providers, reply.receivers)
    reply = replace(reply, receivers=())
    if owner:
        reply = replace(reply, provider=owner.provider.name, tenant=owner.tenant)
    if isinstance(reply, Reply) or not providers:
        return reply
    provider = owner.provider if owner else providers[0]
    if not (owner or forwards_unknown(provider)):
        return None
    callback = provider.replies_callback or ""
    return replace(reply, callback=callback, routed_to=provider.replies_routed_to)


def _require_restored(stores: Stores) -> None:
    if stores.ledger.restore.state().waiting:
        raise LedgerUnavailable("Redis has lost tenants' accounts, and is not restored yet")
