"""Where a provider sends: to the sandbox, or to which real server."""

import os
from collections.abc import Mapping, Sequence
from typing import Any, TypeVar
from urllib.parse import urlsplit

from notify.config.channels import ChannelSettings
from notify.config.providers import (
    AnyProvider,
    BuiltInProvider,
    CallbackProvider,
    EndpointProvider,
    ProfileProvider,
    SmtpProvider,
)
from notify.config.sandbox_address import has_sandbox_address

_Provider = TypeVar("_Provider", bound=AnyProvider)


def listed_providers(channel: ChannelSettings) -> list[AnyProvider]:
    """The channel's providers, without those that Notify adds by itself."""
    added = (BuiltInProvider, CallbackProvider, EndpointProvider)
    return [each for each in channel.providers if not isinstance(each, added)]


def is_sandbox(
    provider: AnyProvider | Mapping[str, Any], environ: Mapping[str, str] = os.environ
) -> bool:
    """Whether a provider, or its table, has the sandbox's address. Its name does not matter."""
    if not isinstance(provider, AnyProvider):
        return bool(provider.get("sandbox")) or has_sandbox_address(provider, environ)
    return provider.is_diverted or has_sandbox_address(vars(provider), environ)


def without_standby_sandboxes(
    providers: Sequence[_Provider], environ: Mapping[str, str] | None = None
) -> list[_Provider]:
    """Leaves out each sandbox that would only get what a real provider has not sent.

    Such a message would count as sent, and reach nobody.
    """
    if len(providers) < 2:
        return list(providers)
    real = [
        each
        for each in providers
        if not (each.is_sandbox if environ is None else is_sandbox(each, environ))
    ]
    if len(real) == len(providers):
        return real
    real_names = {each.name for each in real}
    kept, is_behind_real = [], any(each.weight for each in real)
    for each in providers:
        is_behind_real |= each.name in real_names
        if each.name in real_names or each.weight or not is_behind_real:
            kept.append(each)
    return kept


def sandbox_names(channel: ChannelSettings | None) -> tuple[str, ...]:
    """The names of the channel's providers that have the sandbox's address."""
    return tuple(each.name for each in channel.providers if is_sandbox(each)) if channel else ()


def destination(provider: AnyProvider, environ: Mapping[str, str] = os.environ) -> str:
    """Says in a few words where a provider sends, without any secret."""
    if is_sandbox(provider, environ):
        return "the sandbox"
    if isinstance(provider, SmtpProvider):
        return f"the mail server {provider.host}:{provider.port}"
    if not isinstance(provider, ProfileProvider):
        return "a Python class"
    if provider.to_recipient:
        return ", ".join(each.host for each in provider.matches) or "each recipient's URL"
    given = provider.given
    try:
        host = urlsplit(given.get("value.api") or given.get("value.url", "")).hostname
    except ValueError:
        host = None
    return f"{provider.profile.title} at {host}" if host else provider.profile.title
