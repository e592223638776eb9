"""Providers at which each tenant has an account: binds their settings to one, and checks it."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pydantic import SecretStr

from notify.config.channels import ChannelSettings
from notify.config.email_placeholders import ADDRESS_VALUES
from notify.config.profile_keys import KeyProblem
from notify.config.providers import AnyProvider, ProfileProvider
from notify.config.settings import Settings
from notify.core.channels import has_phone_numbers
from notify.core.directory.accounts import ACCOUNT_CHANNELS, AccountValues, StoredAccount
from notify.core.directory.number_forms import all_forms
from notify.core.fields.recipient_syntax import address_problem
from notify.errors import InvalidNotification

MAX_VALUE: Final = 256
MAX_SECRET: Final = 8192
_NUMBER: Final = re.compile(r"\+?[0-9 ().-]*[0-9][0-9 ().-]*")
_FILE_KEY: Final = re.compile(r"(secrets\.\w+)_file\b")
_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,36}")


def account_provider(settings: Settings, name: str) -> tuple[str, ProfileProvider] | None:
    """Returns the provider with accounts that has this name, after its channel."""
    for channel, own in settings.channels.items():
        for each in own.providers:
            if each.name == name and isinstance(each, ProfileProvider) and each.has_accounts:
                return channel, each
    return None


def bind(provider: ProfileProvider, account: AccountValues) -> ProfileProvider:
    """Returns the settings with which one account sends, as those of an ordinary provider.

    What the provider no longer lists is ignored, because the file then decides.
    """
    values = {k: v for k, v in account.values.items() if k in provider.tenant_values}
    secrets = {
        f"{name}_file": SecretStr(text)
        for name, text in account.secrets.items()
        if name in provider.tenant_secrets
    }
    own = {"values": provider.values | values, "secrets": provider.secrets | secrets}
    return provider.model_copy(update={**own, "tenant_values": (), "tenant_secrets": ()})


def check_account(provider: ProfileProvider, account: AccountValues) -> None:
    """Raises ``InvalidNotification`` for the first unusable value or secret, quoting neither."""
    _check_table("values", account.values, provider.tenant_values, MAX_VALUE)
    _check_table("secrets", account.secrets, provider.tenant_secrets, MAX_SECRET)
    if problem := next(_problems(bind(provider, account)), None):
        raise InvalidNotification(*problem)
    for name, text in account.values.items():
        # A file gets a warning for a tolerated mistake, but nobody would see an account's.
        if advice := provider.profile.values[name].problem(text):
            raise InvalidNotification(f"values.{name}", _FILE_KEY.sub(r"\1", advice))
        if text in account.secrets.values():
            raise InvalidNotification(f"values.{name}", "is one of the secrets, and would be shown")
    if not (account.values or account.secrets):
        listed = provider.tenant_values or provider.tenant_secrets
        key = "values" if provider.tenant_values else "secrets"
        raise InvalidNotification(key, f"must have {' or '.join(listed)}")


def unusable(bound: ProfileProvider) -> str | None:
    """Returns the first value or secret that bound settings lack or cannot use, and why."""
    return next(map(str, _problems(bound)), None)


def _problems(bound: ProfileProvider) -> Iterator[KeyProblem]:
    """Names a secret as an account does, where it is no file."""
    for key, text in bound.unusable_keys():
        yield KeyProblem(key.removesuffix("_file"), _FILE_KEY.sub(r"\1", text))
    if (spec := bound.profile.receipts) and (problem := bound.receipt_key_problem(spec)):
        yield KeyProblem(f"secrets.{spec.secret}", problem)
    for name in ADDRESS_VALUES if bound.is_email_api else ():
        if name in bound.values and address_problem(bound.values[name]):
            yield KeyProblem(f"values.{name}", "must be one email address, without a name")


def misfit(settings: Settings, stored: StoredAccount, account: AccountValues) -> str | None:
    """Returns why an account no longer fits the configuration, if that is so."""
    found = account_provider(settings, stored.provider)
    if found is None or found[0] != stored.channel:
        return f"channel {stored.channel} has no provider {stored.provider} with accounts"
    return unusable(bind(found[1], account))


def _check_table(key: str, given: object, listed: Sequence[str], longest: int) -> None:
    if not isinstance(given, Mapping):
        raise InvalidNotification(key, "must be texts by name")
    for name, text in given.items():
        if name not in listed:
            # Somebody may have put a secret in the place of its name.
            named = f"{key}.{name}" if isinstance(name, str) and _NAME.fullmatch(name) else key
            known = ", ".join(listed) or "none"
            raise InvalidNotification(named, f"is not among the tenant_{key}, which are: {known}")
        if not isinstance(text, str) or not 0 < len(text) <= longest:
            raise InvalidNotification(f"{key}.{name}", f"must be text of 1 to {longest} characters")
        one_line = text.replace("\n", "") if key == "secrets" else text  # a key has several
        if text != text.strip() or not one_line.isprintable():
            problem = "must have no control characters, and no spaces at its ends"
            raise InvalidNotification(f"{key}.{name}", problem)
        if text in (".", ".."):  # In a URL, it would lead to another path.
            raise InvalidNotification(f"{key}.{name}", "must be more than dots")


def number_names(provider: AnyProvider) -> tuple[str, ...]:
    """Returns the names of the values that say to whom a recipient replies."""
    if not isinstance(provider, ProfileProvider):
        return ()
    if not any(map(has_phone_numbers, provider.profile.channels)):
        return ()
    replies = provider.profile.replies
    return tuple(replies.receiver) if replies and replies.receiver else ("sender",)


def number_key(provider: ProfileProvider, text: str) -> str:
    """Returns what all spellings of a number share, or "" for a name that gets no replies."""
    replies = provider.profile.replies
    bare = text.removeprefix("rcs:").removeprefix(replies.number_prefix if replies else "")
    if _NUMBER.fullmatch(bare):
        digits = re.sub("[^0-9]", "", bare).removeprefix("00")
        return min(all_forms("sms", f"+{digits}"), key=len)[1:]
    return bare.strip("【】") if replies and replies.receiver else ""


def numbers_in(provider: AnyProvider, values: Mapping[str, str]) -> dict[str, str]:
    """Returns the ``number_key`` of each of these values that has one, by the value's name."""
    if not isinstance(provider, ProfileProvider):
        return {}
    keys = {name: number_key(provider, values.get(name, "")) for name in number_names(provider)}
    # Several tenants may send under one name, which gets no replies.
    return {n: key for n, key in keys.items() if (key.isdecimal() if n == "sender" else key)}


def site_problems(
    name: str, channels: Mapping[str, ChannelSettings], *, has_key: bool
) -> Iterator[str]:
    """Yields what is wrong with a channel's providers with accounts, given the other files."""
    others = (e for other, own in channels.items() if other != name for e in own.providers)
    taken = {each.name for each in others}
    for number, provider in enumerate(channels[name].providers):
        if not provider.has_accounts:
            continue
        where = f"providers.{number}"
        if name not in ACCOUNT_CHANNELS:
            yield f"{where}: tenants have accounts only on {', '.join(ACCOUNT_CHANNELS)}"
        if provider.name in taken:
            yield f"{where}.name: another channel uses it, but it must identify tenants' accounts"
        if not has_key:
            yield f"{where}: tenants' accounts need encryption.key_file in notify.toml"
