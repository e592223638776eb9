"""Which of a channel's providers may take a notification, according to their settings."""

from collections.abc import Mapping, Sequence
from typing import TypeVar

from notify.config.destinations import without_standby_sandboxes
from notify.config.providers import AnyProvider, CallbackProvider, EndpointProvider
from notify.config.purposes import Purpose, describe_lists, has_purpose, without_accounts
from notify.core.channels import NULL_RECIPIENTS
from notify.core.directory.accounts import StoredAccount
from notify.core.directory.tenant import Tenant
from notify.core.fields.devices import Device
from notify.core.kinds import CALLBACK_PREFIX, Kind
from notify.core.labels import InternalLabels
from notify.core.notification import Notification
from notify.core.outcomes import no_provider_can_send
from notify.providers.capabilities import cannot_send, refuses_length

_Settings = TypeVar("_Settings", bound=AnyProvider)


def accepts(settings: AnyProvider, notification: Notification) -> bool:
    """Whether a provider can be given this notification at all."""
    # Or any publisher could have events of its own making signed.
    if type(settings) is CallbackProvider and not notification.id.startswith(CALLBACK_PREFIX):
        return False
    if type(settings) is EndpointProvider and notification.kind is not Kind.DELIVERY:
        return False
    matches = settings.matches
    return not matches or any(match.holds(notification.recipient) for match in matches)


def own_accounts(
    tenant: Tenant, providers: Sequence[AnyProvider], notification: Notification
) -> list[StoredAccount]:
    """Returns the accounts through which a message must go. Without any, it uses the others."""
    found = counting_accounts(tenant.accounts, providers, notification)
    return [each for each in found if not each.deleted_at]


def counting_accounts(
    accounts: Mapping[str, StoredAccount],
    providers: Sequence[AnyProvider],
    notification: Notification,
) -> list[StoredAccount]:
    """Returns a tenant's accounts that count for a message, including the deleted ones.

    One whose provider is gone counts for every message, because its lists are not known.
    """
    found = [e for _, e in sorted(accounts.items()) if e.channel == notification.channel]
    lists = [each for each in providers if each.has_accounts and each.is_dedicated] if found else ()
    if not lists:
        return found
    purpose = Purpose.of(notification.id, notification.labels)
    others = {each.name for each in lists if not purpose.is_admitted_by(each)}
    return [each for each in found if each.provider not in others]


def candidates(
    providers: Sequence[_Settings], notification: Notification, pinned: str = ""
) -> list[_Settings]:
    """Returns the providers for the notification's recipient and purpose.

    The ``pinned`` provider is never left out because of the purpose. A category that was only
    inferred from the template does not count if none of its providers could ever send the
    notification. That depends on settings alone, so an outage never changes the result.

    For a tenant's message, the result also has the providers at which an account would count. A
    worker knows the tenant's accounts, and passes either their bound settings, or the others.
    """
    if len(providers) == 1 and not (providers[0].has_accounts or providers[0].is_dedicated):
        return for_recipient(providers, notification)
    if any(each.has_accounts for each in providers):
        shared = candidates(without_accounts(providers), notification, pinned)
        names, purpose = {e.name for e in shared}, Purpose.of(notification.id, notification.labels)
        if notification.tenant:
            names |= {e.name for e in providers if e.has_accounts and purpose.is_admitted_by(e)}
        return [each for each in providers if each.name in names]
    found = for_recipient(providers, notification)
    is_heartbeat = notification.recipient in NULL_RECIPIENTS.values()
    if is_heartbeat or not has_purpose(notification.channel, notification.kind):
        return found
    if not any(each.is_dedicated for each in found):
        return _not_to_a_sandbox(found, notification)
    purpose = Purpose.of(notification.id, notification.labels)
    chosen = purpose.choose(found)
    is_inferred = purpose.category and not InternalLabels(notification.labels).category
    if is_inferred and not _any_could_send(chosen, notification):
        general = purpose._replace(category="").choose(found)
        chosen = general if _any_could_send(general, notification) else chosen
    names = {pinned, *(each.name for each in _not_to_a_sandbox(chosen, notification))}
    return [each for each in found if each.name in names]


def _not_to_a_sandbox(found: list[_Settings], notification: Notification) -> list[_Settings]:
    """Leaves out standby sandboxes. One with ``countries`` still gets what no other can send."""
    kept = without_standby_sandboxes(found)
    if len(kept) == len(found) or _any_could_send(kept, notification):
        return kept
    return [each for each in found if each.countries or each in kept]


def _any_could_send(providers: Sequence[AnyProvider], notification: Notification) -> bool:
    return not all(
        cannot_send(each, notification) or refuses_length(each, notification) for each in providers
    )


def for_recipient(providers: Sequence[_Settings], notification: Notification) -> list[_Settings]:
    """The providers that match the recipient; if none does, those without patterns.

    A chat robot's provider must not fail over to the generic one, which would post something that
    the robot does not understand. A heartbeat's recipient matches every provider.
    """
    if notification.recipient in NULL_RECIPIENTS.values():
        return list(providers)
    if notification.channel == "push":  # a device's token is valid at one provider only
        name = Device.parse(notification.recipient).provider
        return [each for each in providers if each.name == name]
    matching = [each for each in providers if each.matches and accepts(each, notification)]
    if notification.channel == "webhook" and InternalLabels(notification.labels).reply_from:
        return matching  # a provider with a fixed URL must not get a reply for an unknown callback
    return matching or [each for each in providers if not each.matches]


def capable(
    providers: Sequence[_Settings], notification: Notification, pinned: str = ""
) -> list[_Settings]:
    """The ``candidates`` that can send the notification.

    Raises ``CannotSend`` if there are providers for its recipient, but none of them can.
    """
    found = candidates(providers, notification, pinned)
    if not found and (others := for_recipient(providers, notification)):
        raise no_provider_can_send({each.name: describe_lists(each) for each in others})
    if notification.recipient in NULL_RECIPIENTS.values():
        return found
    causes = {each.name: cause for each in found if (cause := cannot_send(each, notification))}
    if causes and len(causes) == len(found):
        raise no_provider_can_send(causes)
    return [each for each in found if each.name not in causes] if causes else found
