"""A stored person as JSON, for commands, the API and exports."""

from dataclasses import asdict
from typing import Any, Final

from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.person import Person, Preference
from notify.formats.recipients import hash_recipient, mask

DEVICE_KEY_LENGTH: Final = 12


def device_key(address: str) -> str:
    """Names a device where its token is masked, as in ``notify suppression list``."""
    return hash_recipient("push", address)[:DEVICE_KEY_LENGTH]


def person_report(person: Person, *, reveal: bool = False) -> dict[str, Any]:
    """The person as commands and the API show them.

    Addresses, the name and the properties are masked, unless ``reveal``.
    """
    shown = str if reveal else mask
    addresses = {channel: shown(address) for channel, address in person.addresses.items()}
    return {
        "id": person.id,
        "name": person.name if reveal else person.name and f"{person.name[0]}***",
        "properties": dict(person.properties)
        if reveal
        else dict.fromkeys(person.properties, "***"),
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
        "preferences": [*map(_preference_report, person.preferences)],
        "tenant_preferences": [*map(_preference_report, person.tenant_preferences)],
    }


def _preference_report(preference: Preference) -> dict[str, Any]:
    report = asdict(preference) | {"at": preference.at.isoformat()}
    return {name: value for name, value in report.items() if value is not None}
