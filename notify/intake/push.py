"""Checks the address of a device against the configured push providers."""

from notify.config import Settings
from notify.core.channels import DEVICE
from notify.core.devices import Device
from notify.errors import InvalidNotification


def check_device(address: str, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that no provider takes this valid address."""
    channel = settings.channels.get("push")
    # An application's own configuration need not list the providers: the worker checks them too.
    if channel is None or not channel.providers or address == DEVICE.nobody:
        return
    providers = {each.name: each for each in channel.providers}
    provider = providers.get(Device.parse(address).provider)
    if provider is None:
        names = ", ".join(f"{name}:" for name in providers)
        raise InvalidNotification("recipient", f"must begin with a provider's name: {names}")
    if problem := provider.device_problem(address):
        raise InvalidNotification("recipient", problem)
