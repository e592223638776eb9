"""Checks the address of a device against the configured push providers."""

from notify.config import Settings
from notify.core.channels import DEVICE
from notify.core.fields.devices import Device
from notify.core.placeholders import is_callback_url
from notify.errors import InvalidNotification
from notify.formats.recipients import canonical
from notify.providers.capabilities import device_refusal


def check_device(address: str, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that no provider takes this valid address."""
    # Browsers and webhooks share the pauses of failing endpoints, so this would delay callbacks.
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
