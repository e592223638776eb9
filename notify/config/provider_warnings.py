"""Finds settings of providers that are valid, but are unlikely to do what was meant."""

import os
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pydantic import SecretStr

from notify.config.destinations import is_sandbox, listed_providers, without_standby_sandboxes
from notify.config.hints import host_problem, repeated_path, unusable_values
from notify.config.load import WEBHOOK_SANDBOX
from notify.config.providers import AnyProvider, ProfileProvider, SmtpProvider
from notify.config.providers_add.pasted import paste_problem, secret_problem
from notify.config.purpose_checks import purpose_warnings
from notify.config.purposes import WITHOUT_PURPOSES, describe_lists
from notify.config.settings import Settings
from notify.config.types import is_loopback
from notify.config.vendor_accounts import vendor_account_warnings
from notify.core.channels import CHANNELS, PHONE_CHANNELS
from notify.core.lifecycle.sandbox import SANDBOX_SERVICES

TLS_PORTS: Final = (465, 2465)
"""The ports on which a mail server expects TLS before its greeting."""
BLANK: Final = "..."
"""Stands for a value in a block to paste."""
_STARTTLS_PORTS: Final = (25, 587, 2525, 2587)
_READING_PORTS: Final = (110, 143, 993, 995)
_MICROSOFT: Final = ("smtp.office365.com", "outlook.office365.com", "smtp-mail.outlook.com")
_WITH_CHOICE: Final = tuple(each for each in CHANNELS if each not in WITHOUT_PURPOSES)
_CHANNELS_OF_KEYS: Final = {
    **dict.fromkeys(
        ("templates", "replies_callback", "replies_routed_to", "stop_scope"), PHONE_CHANNELS
    ),
    **dict.fromkeys(("senders", "ignores"), ("email",)),
    "match": ("webhook", "push"),
    "sandbox": ("webhook", *SANDBOX_SERVICES),
    **dict.fromkeys(("weight", "categories", "applications"), _WITH_CHOICE),
}


def provider_warnings(settings: Settings, environ: Mapping[str, str] = os.environ) -> Iterator[str]:
    """Yields the warnings about the providers of all valid channels."""
    yield from sandbox_warnings(settings, environ)
    for name, channel in settings.channels.items():
        for provider in channel.providers:
            yield from warnings_of(provider)
            yield from _keys_of_other_channels(name, provider)
    yield from purpose_warnings(settings)
    yield from vendor_account_warnings(settings)
    yield from _smtp_warnings(settings)


def _smtp_warnings(settings: Settings) -> Iterator[str]:
    channel = settings.channels.get("email")
    if not (settings.smtp.is_on and channel):
        return
    if not any("mime" in each.carried for each in channel.providers):
        yield (
            "channels/email.toml: [smtp] is on, but no provider takes MIME, so invitations and"
            " forwarded messages arrive as files, signatures break, and encrypted email becomes a"
            " dead letter; add the vendor's SMTP server as a provider"
        )


def _keys_of_other_channels(channel: str, provider: AnyProvider) -> Iterator[str]:
    for key, channels in _CHANNELS_OF_KEYS.items():
        is_set = key in provider.model_fields_set and getattr(provider, key)
        if is_set and channel not in channels:
            yield (
                f"provider {provider.name}: remove {key} from channels/{channel}.toml; that key is"
                f" only for {', '.join(channels)}"
            )


def sandbox_warnings(settings: Settings, environ: Mapping[str, str] = os.environ) -> Iterator[str]:
    """Yields a warning for each sandbox that gets messages beside a real provider."""
    for name, channel in settings.channels.items():
        if name == "webhook" and environ.get(WEBHOOK_SANDBOX):  # "notify up" diverts them
            continue
        providers = listed_providers(channel)
        real = [each.name for each in providers if not is_sandbox(each, environ)]
        for provider in providers:
            if not real or provider.name in real:
                continue
            rivals = [e for e in providers if describe_lists(e) == describe_lists(provider)]
            rivals = [e for e in rivals if e.has_accounts == provider.has_accounts]
            is_standby = provider not in without_standby_sandboxes(rivals, environ)
            if provider.countries or not is_standby or name in WITHOUT_PURPOSES:
                yield (
                    f"channels/{name}.toml: {provider.name} is a sandbox beside {', '.join(real)},"
                    f" and gets {_share_of(provider, name, providers)}. They count as sent, but"
                    " reach nobody; remove it from the file"
                )


def _share_of(sandbox: AnyProvider, channel: str, providers: Sequence[AnyProvider]) -> str:
    """Says which of the channel's messages a sandbox gets."""
    scope = f" to {' or '.join(sandbox.countries)}" if sandbox.countries else ""
    if sandbox.senders is not None and channel == "email":
        scope += " from its senders"
    if sandbox.is_dedicated:
        scope += f" ({describe_lists(sandbox)})"
    elif any(each.is_dedicated for each in providers):
        scope += " without a dedicated provider"
    if sandbox.has_accounts:
        return f"the messages{scope} of the tenants that have an account there"
    if any(each.has_accounts for each in providers):
        scope += " that uses no tenant's account"
    if channel in ("push", "webhook") or sandbox.weight:
        return f"its share of the messages{scope}"
    if sandbox.countries and sandbox is not providers[0]:
        return f"the messages{scope} that no earlier provider serves"
    return f"every message{scope}, because it comes first"


def warnings_of(provider: AnyProvider) -> list[str]:
    """Returns the warnings about one provider, each with its name."""
    found = [*unusable_values(vars(provider), {})]
    values = {f"values.{name}": each for name, each in getattr(provider, "values", {}).items()}
    found += [f"fill in {key}" for key, each in (vars(provider) | values).items() if each == BLANK]
    found = found or [*_value_warnings(provider, values)]
    found += secret_warnings(provider)
    if isinstance(provider, ProfileProvider | SmtpProvider) and provider.suggestion:
        found.append(provider.suggestion)
    if problem := rate_warning(provider):
        found.append(problem)
    if isinstance(provider, SmtpProvider):
        found += _mail_warnings(provider)
    return [f"provider {provider.name}: {each}" for each in found]


def rate_warning(provider: AnyProvider) -> str | None:
    """Returns a warning if a campaign could fill the vendor's queue, ahead of urgent SMS."""
    if not isinstance(provider, ProfileProvider) or not provider.profile.queues_above:
        return None
    if provider.limits.rate is None:
        return (
            f"set limits.rate to the sender's rate ({provider.profile.queues_above}), with"
            ' limits.unit = "segments". The vendor queues what exceeds it, so a login code can'
            " expire there behind a campaign"
        )
    if "unit" not in provider.limits.model_fields_set:
        return 'set limits.unit = "segments", because the vendor counts each part of a long SMS'
    return None


def _value_warnings(provider: AnyProvider, values: Mapping[str, object]) -> Iterator[str]:
    if isinstance(provider, SmtpProvider):
        values = {key: getattr(provider, key) for key in ("host", "username", "sender")}
        if not paste_problem(provider.host) and (problem := host_problem(provider.host)):
            yield problem
    elif isinstance(provider, ProfileProvider):
        api = provider.values.get("api", "")
        if problem := repeated_path(provider.profile, api):
            yield problem
    for key, text in values.items():
        if isinstance(text, str) and not key.endswith("_name") and (problem := paste_problem(text)):
            yield f"{key}: {problem}; remove that unless it is meant"


def secret_warnings(provider: AnyProvider) -> Iterator[str]:
    """Finds the characters that an editor or a paste adds to a password or token."""
    secrets = {f"secrets.{name}": each for name, each in getattr(provider, "secrets", {}).items()}
    for key, secret in (vars(provider) | secrets).items():
        text = secret.get_secret_value() if isinstance(secret, SecretStr) else ""
        if text.startswith("\ufeff"):
            yield f"{key}: begins with a byte order mark; save the file as UTF-8 without one"
        elif problem := secret_problem(text):
            yield f"{key}: {problem}; remove that unless it is meant"


def _mail_warnings(server: SmtpProvider) -> Iterator[str]:
    if server.port in _READING_PORTS:
        yield f"set port to 587 or 465; {server.port} is for reading mail with IMAP or POP3"
    elif server.port in TLS_PORTS and server.security != "tls":
        yield f'set security = "tls", because port {server.port} expects TLS from the start'
    elif server.port in _STARTTLS_PORTS and server.security == "tls":
        yield f'set security = "starttls" or port = 465; port {server.port} begins without TLS'
    elif server.security == "none" and (server.username or server.port == 587):
        yield 'set security = "starttls", because most servers offer a login only after STARTTLS'
    if server.password_file and server.host.lower().rstrip(".") in _MICROSOFT:
        yield (
            "Microsoft is switching off passwords for SMTP; replace password_file with oauth2, or"
            " use the profile microsoft-graph"
        )
    if server.port == 8026 and not is_loopback(server.host) and not is_sandbox(server):
        yield "set port, usually to 587; 8026 is the sandbox's port"
    if server.sender == "notify@example.com" and server.username and not is_loopback(server.host):
        yield "set sender to an address of your own domain; it is still the shipped example"
