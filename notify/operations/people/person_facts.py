"""A stored person as JSON, for commands, the API and exports."""

from dataclasses import asdict
from typing import Any, Final

from notify.core.channels import ADDRESS_CHANNELS
from notify.core.person import Person
from notify.recipients import hash_recipient, mask

DEVICE_KEY_LENGTH: Final = 12


def device_key(address: str) -> str:
    """Names a device where its token is masked, as in ``notify suppression list``."""
    return hash_recipient("push", address)[:DEVICE_KEY_LENGTH]


def person_facts(person: Person, *, reveal: bool = False) -> dict[str, Any]:
    """The person as commands and the API show them. Addresses are masked, unless ``reveal``."""
    shown = str if reveal else mask
    addresses = {channel: shown(address) for channel, address in person.addresses.items()}
    return {
        "id": person.id,
        **{channel: addresses.get(channel) for channel in ADDRESS_CHANNELS},
        "language": person.language,
        "zone": person.zone,
        "quiet": list(person.quiet),
        "devices": [
            {
                "address": shown(each.address),
                "key": device_key(each.address),
                "renewed_at": each.renewed_at.isoformat(),
            }
            for each in person.devices
        ],
        "preferences": [asdict(each) | {"at": each.at.isoformat()} for each in person.preferences],
    }
