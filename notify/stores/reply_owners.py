"""Finds the tenant's account that an incoming delivery receipt or reply belongs to.

A tenant (a customer organization) can have its own account at a provider, with its own secrets and
phone numbers. Handling a provider's webhook then needs that account's secrets, and a reply must be
assigned to the tenant whose number received it.

The functions raise ``LedgerUnavailable`` if Redis cannot be reached. They also do so while Redis is
waiting to be restored, because an account may then be missing or outdated.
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

    A ``ProfileProvider`` is the settings of a provider that is reached through a vendor's HTTP API.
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
    """Returns the provider and the tenant whose account has one of these phone numbers, or None.

    ``numbers`` are keys of the index from numbers to accounts; see ``stores.directory.accounts``.
    """
    _require_restored(stores)
    for each in providers:
        if each.has_accounts and (
            tenant := stores.accounts.tenant_with_number(channel, each.name, numbers)
        ):
            return Owner(each, tenant)
    return None


def with_tenant(stores: Stores, reply: _Reply) -> _Reply | None:
    """Fills in the tenant of a reply, if the API could not look it up when the reply arrived.

    Returns None for a text to a number that no tenant has, if the provider does not pass on such
    texts.

    A ``Reply`` is a STOP or a START, and a ``ReplyText`` is a reply's text, which may be passed on
    to an application. ``receivers`` identifies the number that was replied to, and is set only
    while the lookup is still to be done.
    """
    if not reply.receivers:
        return reply
    # Providers on one vendor account can share a URL, so the number may be at any of them.
    providers = providers_at_url(stores.settings, reply.channel, reply.provider)
    owner = find_owner(stores, reply.channel, providers, reply.receivers)
    reply = replace(reply, receivers=())
    if owner:
        reply = replace(reply, provider=owner.provider.name, tenant=owner.tenant)
    if isinstance(reply, Reply) or not providers:
        return reply
    # A text also needs its provider's callbacks (webhooks to applications): the default one, and
    # those that get the reply instead if the answered message has named them.
    provider = owner.provider if owner else providers[0]
    if not (owner or forwards_unknown(provider)):
        return None
    callback = provider.replies_callback or ""
    return replace(reply, callback=callback, routed_to=provider.replies_routed_to)


def _require_restored(stores: Stores) -> None:
    if stores.ledger.restore.state().waiting:
        raise LedgerUnavailable("Redis has lost tenants' accounts, and is not restored yet")
