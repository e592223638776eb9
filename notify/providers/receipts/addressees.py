"""Works out to which provider, and to which tenant's account there, a reply was written."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from notify.config import ProfileProvider, Settings
from notify.config.accounts import number_key, numbers_in
from notify.config.profiles import ReplySpec
from notify.config.receipts import ReceiptScope
from notify.config.vendor_accounts import on_same_vendor_account
from notify.core.directory.replies import ReplyText, is_in_conversation
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.errors import LedgerUnavailable
from notify.providers.receipts import reply_fields as fields


class Owner(NamedTuple):
    """The account that has a number."""

    provider: ProfileProvider
    tenant: str


FindOwner = Callable[[Sequence[ProfileProvider], Sequence[str]], Owner | None]
"""Looks up keys of the index of numbers at these providers. Raises ``LedgerUnavailable``."""


class Addressee(NamedTuple):
    """Who has got a reply. ``tenant`` and ``receivers`` are as in ``Reply``."""

    provider: ProfileProvider
    tenant: str | None = None
    receivers: tuple[str, ...] = ()
    account: str = ""
    """Tells apart the identities of replies to different accounts."""
    is_foreign: bool = False
    """Whether the reply names somebody else's number, so that its text is withheld."""


def providers_at_url(settings: Settings, channel: str, name: str) -> list[ProfileProvider]:
    """Returns the providers whose replies may come to the named one's URL, which is the first."""
    providers = settings.channel(channel).providers if channel in settings.channels else ()
    found = on_same_vendor_account(settings, channel, name) or [
        e for e in providers if e.name == name
    ]
    return [each for each in found if isinstance(each, ProfileProvider)]


def forwards_unknown(provider: ProfileProvider) -> bool:
    """Whether the text of a reply to a number that nobody has is passed on."""
    # An app at Meta gets the events of all its numbers, and each names its number exactly.
    replies = provider.profile.replies
    return not (provider.only_own_replies or (replies and "phone_number_id" in replies.receiver))


def addressee_of(
    event: Any,
    provider: ProfileProvider,
    spec: ReplySpec,
    scope: ReceiptScope,
    settings: Settings,
    find_owner: FindOwner | None,
) -> Addressee:
    """Returns the provider on the URL's vendor account that a reply names, or else the URL's.

    An account's own URL is believed only about its tenant; ``provider`` is then bound to it.
    """
    region = settings.texts.default_region

    def is_named(each: object) -> bool:
        return isinstance(each, ProfileProvider) and fields.is_addressed_to(
            event, spec, each.values, region
        )

    def is_foreign(own: ProfileProvider, others: Sequence[object]) -> bool:
        if forwards_unknown(own) or not fields.names_receiver(event, spec, own.values):
            return False
        return not any(map(is_named, (own, *others)))

    if scope.tenant:
        foreign = is_foreign(provider, ())
        return Addressee(provider, scope.tenant, account=scope.tenant, is_foreign=foreign)
    at_url = providers_at_url(settings, scope.channel, provider.name)
    at_url = [provider, *at_url[1:]]
    named = next((each for each in at_url if not each.has_accounts and is_named(each)), None)
    # A tenant's number may be in the messaging service of a shared provider.
    if named and ("sender" in named.values or "sender" not in spec.receiver):
        return Addressee(named)
    provider = named or provider
    foreign = is_foreign(provider, settings.channel(scope.channel).providers)
    unknown = Addressee(provider, "" if provider.has_accounts else None, is_foreign=foreign)
    has_accounts = any(each.has_accounts for each in at_url)
    if not (find_owner and has_accounts and (numbers := _numbers(event, provider, spec, region))):
        return unknown
    try:
        owner = find_owner(at_url, numbers)
    except LedgerUnavailable:
        # The archiver looks again, and then decides who gets the text.
        callback = next(filter(None, (each.replies_callback for each in at_url)), None)
        provider = provider.model_copy(update={"replies_callback": callback})
        return Addressee(provider, unknown.tenant, numbers, numbers[0])
    if owner:
        return Addressee(*owner, account=numbers[0])
    if named:
        return Addressee(named)
    foreign |= provider.has_accounts and not forwards_unknown(provider)
    return unknown._replace(account=numbers[0], is_foreign=foreign)


def may_answer(reply: ReplyText, record: NotificationRecord, settings: Settings) -> bool:
    """Whether a message may have come from the number to which the reply was written."""
    if is_in_conversation(record, reply):
        return True
    sender = providers_at_url(settings, record.channel, record.provider or "")[:1]
    if reply.tenant is not None:  # It is unknown who had a message whose outcome was lost.
        return not record.provider and reply.tenant == InternalLabels(record.labels).tenant
    if not sender or sender[0].has_accounts:
        return not sender
    theirs = numbers_in(sender[0], sender[0].values)
    if "sender" in theirs and reply.to and (written_to := number_key(sender[0], reply.to)):
        # A number in the settings may be a national one.
        shorter, longer = sorted((theirs["sender"].lstrip("0"), written_to), key=len)
        return longer.endswith(shorter)
    receiver = providers_at_url(settings, reply.channel, reply.provider)[:1]
    ours = numbers_in(receiver[0], receiver[0].values) if receiver else {}
    # Meta names the number exactly, so the reply's provider is certain.
    return len({each.get("phone_number_id") for each in (theirs, ours)} - {None}) < 2


def _numbers(
    event: Any, provider: ProfileProvider, spec: ReplySpec, region: str | None
) -> tuple[str, ...]:
    """Returns the index's keys for what a reply names as its receiver."""
    texts = [fields.read_field(event, paths) for paths in spec.receiver.values()]
    if not spec.receiver or "sender" in spec.receiver:
        texts[:0] = (
            fields.read_destination(event, spec, region) or "",
            fields.read_field(event, spec.to),
        )
    return tuple(dict.fromkeys(filter(None, (number_key(provider, each) for each in texts))))
