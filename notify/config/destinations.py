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
from notify.config.types import is_loopback

_Provider = TypeVar("_Provider", bound=AnyProvider)


def listed_providers(channel: ChannelSettings) -> list[AnyProvider]:
    """The channel's providers, without those that Notify adds by itself."""
    added = (BuiltInProvider, CallbackProvider, EndpointProvider)
    return [each for each in channel.providers if not isinstance(each, added)]


def is_sandbox(
    provider: AnyProvider | Mapping[str, Any], environ: Mapping[str, str] = os.environ
) -> bool:
    """Whether a provider, or its table, has the sandbox's address. Its name does not matter."""
    table = vars(provider) if isinstance(provider, AnyProvider) else provider
    if table.get("type") == "smtp":
        host, port = str(table.get("host")), environ.get("NOTIFY_SANDBOX_SMTP_PORT") or "8026"
        is_its_host = is_loopback(host) or host == environ.get("NOTIFY_SANDBOX_HOST")
        return is_its_host and str(table.get("port")) == port
    values = table.get("values")
    url = environ.get("NOTIFY_SANDBOX_HTTP") or "http://127.0.0.1:8025"
    texts = values.values() if isinstance(values, dict) else ()
    diverted = bool(table.get("sandbox"))
    if isinstance(provider, ProfileProvider):  # A webhook to a fixed URL is not diverted.
        diverted &= provider.to_recipient or provider.has_sandbox_service
    return diverted or any(f"{each}/".startswith(f"{url}/") for each in texts)


def without_standby_sandboxes(
    providers: Sequence[_Provider], environ: Mapping[str, str] = os.environ
) -> list[_Provider]:
    """Leaves out each sandbox that would only get what a real provider has not sent.

    Such a message would count as sent, and reach nobody.
    """
    if len(providers) < 2:
        return list(providers)
    real = [each for each in providers if not is_sandbox(each, environ)]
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
