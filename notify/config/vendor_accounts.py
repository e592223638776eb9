"""Providers on one vendor account, which may have only one URL for receipts and replies."""

from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Final, TypeGuard

from notify.config.file_values import files_of
from notify.config.profiles import RECEIPT_URL
from notify.config.providers import AnyProvider, ProfileProvider, SmtpProvider, reports_clicks
from notify.config.settings import Settings
from notify.core.channels import has_phone_numbers
from notify.core.lifecycle.receipts import DeliveryReceipt

_KEY_IDS: Final = ("key", "key_id")


def account_of(provider: AnyProvider) -> str | None:
    """Identifies a provider's account, if it has a ``vendor_account`` or needs one.

    That is inferred from the key's id, or else from the names of the secrets' files. Their content
    cannot be compared, because the archiver and the API are not given it.
    """
    if provider.vendor_account or not _has_one_url(provider):
        return provider.vendor_account
    ids = [provider.values[name] for name in _KEY_IDS if name in provider.values]
    ids = ids or sorted(files_of(provider.secrets))
    return " ".join((provider.profile.name, *ids)) if ids else None


def on_same_vendor_account(settings: Settings, channel: str, name: str) -> list[AnyProvider]:
    """Returns the providers on the named one's account, which comes first.

    The list is empty if it has none.
    """
    providers = settings.channel(channel).providers if channel in settings.channels else ()
    named = next((each for each in providers if each.name == name), None)
    if named is None or (account := account_of(named)) is None:
        return []
    others = (each for each in providers if each is not named)
    return [named, *(each for each in others if account_of(each) == account)]


def sharing_providers(settings: Settings, receipt: DeliveryReceipt) -> list[str]:
    """Returns the other providers about whose messages a receipt is believed.

    A receipt at the URL of one notification concerns only the provider that was given the URL.
    """
    found = on_same_vendor_account(settings, receipt.channel, receipt.provider)
    if found and receipt.generation and _gets_own_urls(found[0]):
        return []
    return [each.name for each in found[1:] if reports_clicks(each) or not receipt.is_click]


def vendor_account_warnings(settings: Settings) -> Iterator[str]:
    """Yields warnings of a ``vendor_account`` that is missing, or cannot have its effect."""
    for name, channel in settings.channels.items():
        lines = [*_ineffective(channel.providers)]
        if has_phone_numbers(name) and settings.receipts.url:
            lines += _missing(channel.providers)
        yield from (f"channels/{name}.toml: {each}" for each in lines)


def _ineffective(providers: Sequence[AnyProvider]) -> Iterator[str]:
    for account in dict.fromkeys(filter(None, (each.vendor_account for each in providers))):
        own = [each for each in providers if each.vendor_account == account]
        if len(own) == 1:
            yield f"provider {own[0].name}: no other provider has the vendor_account {account}"
        elif len({*map(reports_clicks, own)}) > 1:
            yield (
                f"only some providers of the vendor_account {account} have report_clicks; give the"
                " vendor the URL of one of those, or all clicks are discarded"
            )
        elif len({_format_of(each) for each in own}) > 1:
            yield (
                f"the providers of the vendor_account {account} have different profiles, but a URL"
                " reads receipts and replies only as its own provider's profile describes"
            )


def _missing(providers: Sequence[AnyProvider]) -> Iterator[str]:
    for one, other in combinations(filter(_has_one_url, providers), 2):
        is_shared = account_of(one) and account_of(one) == account_of(other)
        is_alike = one.profile.name == other.profile.name and one.secrets == other.secrets
        if is_alike and one.secrets and not is_shared:
            yield (
                f"{one.name} and {other.name} have the same credentials in different files, so the"
                " receipts of one may be lost; name the same files, or set the same vendor_account"
            )


def _has_one_url(provider: AnyProvider) -> TypeGuard[ProfileProvider]:
    """Whether a vendor of SMS or WhatsApp posts the receipts of a whole account to one URL."""
    if not isinstance(provider, ProfileProvider) or not provider.receipt_spec:
        return False
    return has_phone_numbers(provider.profile.channels[0]) and not _gets_own_urls(provider)


def _gets_own_urls(provider: AnyProvider) -> bool:
    return isinstance(provider, ProfileProvider) and RECEIPT_URL in provider.placeholders


def _format_of(provider: AnyProvider) -> str | None:
    """The name of the profile that describes the provider's receipts."""
    if isinstance(provider, SmtpProvider):
        return provider.receipts.name if provider.receipts else None
    return provider.profile.name if isinstance(provider, ProfileProvider) else None
