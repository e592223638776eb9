"""Validates and normalises changes to a stored person: id, fields, preferences and devices.

Applications store people so that they can send to a person's id instead of an address. The Python
client, the commands, file imports and the HTTP API all use these functions, so they accept the same
input. Each raises ``InvalidNotification``, which names the offending field.
"""

from collections.abc import Mapping
from typing import Any, TypeVar, cast

from notify.config import Settings
from notify.config.categories import check_preferences
from notify.core.directory.person import PERSON_FIELDS
from notify.core.directory.properties import PropertyValue, read_name, read_properties
from notify.core.fields.recipient_syntax import person_id_problem, person_id_text
from notify.errors import InvalidNotification
from notify.intake.person_fields import read_to
from notify.intake.push import check_device

_T = TypeVar("_T")


def read_person_id(id: Any) -> str:
    """Validates a person's id, which may be text or an integer, and returns it as text."""
    id = person_id_text(id)
    if problem := person_id_problem(id) if isinstance(id, str) else "must be text or an integer":
        raise InvalidNotification("id", problem)
    return cast("str", id)


def read_fields(fields: Mapping[str, Any], settings: Settings) -> dict[str, Any]:
    """Normalises name, addresses, language, zone and quiet hours. An empty field becomes None."""
    for name in fields.keys() - {"name", *PERSON_FIELDS}:
        known = ", ".join(("name", "properties", *PERSON_FIELDS))
        raise InvalidNotification(name, f"is unknown; the fields are {known}")
    others = {name: value for name, value in fields.items() if name != "name"}
    read = dict.fromkeys(fields) | read_to(others, settings.texts.default_region, "")
    if "name" in fields:
        read["name"] = _unmasked("name", read_name(fields["name"]))
    return read


def read_own_properties(properties: Any) -> dict[str, PropertyValue | None]:
    """Validates a person's custom properties. An empty value becomes None, which removes it."""
    read = read_properties(properties)
    return {name: _unmasked(f"properties.{name}", value) for name, value in read.items()}


def _unmasked(field: str, value: _T) -> _T:
    """Returns a value, or raises ``InvalidNotification`` if the value looks masked.

    Notify shows personal data masked, as in "A***". A program that writes back what it has read
    must not overwrite the real value with that mask.
    """
    if isinstance(value, str) and "***" in (value, value[1:]):
        raise InvalidNotification(field, "is masked; give it in full")
    return value


def read_choices(choices: Any, settings: Settings) -> dict[str, dict[str, bool | None]]:
    """Checks preferences such as ``{"news": {"email": False}}`` against the categories."""
    if not isinstance(choices, Mapping) or not all(map(_is_choice, choices, choices.values())):
        problem = 'must be like {"news": {"email": false}}, with true, false or null'
        raise InvalidNotification("preferences", problem)
    check_preferences(settings.categories, choices)
    return {category: dict(channels) for category, channels in choices.items()}


def _is_choice(category: Any, channels: Any) -> bool:
    if not (isinstance(category, str) and category.isprintable()):
        return False
    return isinstance(channels, Mapping) and all(
        each is None or isinstance(each, bool) for each in channels.values()
    )


def read_device(address: Any, settings: Settings | None, field: str = "address") -> str:
    """Normalises a push device's address, and names ``field`` in any error.

    With ``settings``, it also checks that a configured provider can send to the device.
    """
    try:
        if not isinstance(address, str):
            raise InvalidNotification(field, "must be text")
        found = read_to({"push": address}, None).get("push")
        if not found:
            raise InvalidNotification(field, "must not be empty")
        if settings is not None:
            check_device(found[0], settings)
    except InvalidNotification as error:
        raise InvalidNotification(field, error.problem) from None
    return str(found[0])
