"""Checks that a configured push provider can send to a device's address.

An address begins with the name of its provider. The check runs when a push notification is accepted
and when a device is registered, so that the caller learns of a wrong address at once.
"""

from notify.config import Settings
from notify.core.channels import DEVICE
from notify.core.fields.devices import Device
from notify.core.placeholders import is_callback_url
from notify.errors import InvalidNotification
from notify.formats.recipients import canonical
from notify.providers.capabilities import device_refusal


def check_device(address: str, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that no provider can send to this address.

    The address must already have a valid syntax.
    """
    # A browser's push address contains a URL, and a failing URL is paused for push and webhooks
    # alike. So refuse the URLs of callbacks (status reports to applications), which a failed push
    # could otherwise delay.
    if is_callback_url(canonical("push", address)):
        raise InvalidNotification("recipient", "is reserved for callbacks")
    channel = settings.channels.get("push")
    # An application's own configuration need not list the providers: the worker checks them too.
    if channel is None or not channel.providers or address == DEVICE.nobody:
        return
    providers = {each.name: each for each in channel.providers}
    provider = providers.get(Device.parse(address).provider)
    if provider is None:
        names = ", ".join(f"{name}:" for name in providers)
        raise InvalidNotification("recipient", f"must begin with a provider's name: {names}")
    if problem := device_refusal(provider, address):
        raise InvalidNotification("recipient", problem)
