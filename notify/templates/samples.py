"""The person and the tenant of a preview: samples, or values that the caller gives."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from typing import Any, Final

from notify.config.languages import requested_language
from notify.config.zonenames import zone
from notify.core.channels import CHANNELS
from notify.core.directory.person import Person
from notify.core.directory.properties import PropertyValue, read_name, read_properties
from notify.core.directory.tenant import (
    TENANT_FIELDS,
    Tenant,
    check_color,
    check_logo_url,
    read_tenant_id,
)
from notify.errors import InvalidNotification

SAMPLE_PERSON: Final = Person(key="", name="Ada Lovelace")
SAMPLE_TENANT: Final = Tenant(
    id="acme", name="Acme", logo_url="https://example.com/logo.png", color="#3049bd", stored=True
)
SAMPLE_URL: Final = "https://example.com/p/token"
_Readers = Mapping[str, Callable[[Any], Any]]


def _properties(given: Any) -> dict[str, PropertyValue]:
    return {name: value for name, value in read_properties(given).items() if value is not None}


_OF_PERSON: Final[_Readers] = {
    "name": read_name,
    "properties": _properties,
    "language": requested_language,
    "zone": lambda name: zone(str(name)).key,
}
_OF_TENANT: Final[_Readers] = {
    "id": read_tenant_id,
    "name": read_name,
    "logo_url": check_logo_url,
    "color": check_color,
    "properties": _properties,
}


def person_for_preview(values: Mapping[str, Any] | None) -> Person:
    """Raises ``InvalidNotification``."""
    if values is None:
        return SAMPLE_PERSON
    unused = (*CHANNELS, *(each.name for each in fields(Person)))
    return Person(key="", **_read("person", values, _OF_PERSON, unused))


def tenant_for_preview(values: Mapping[str, Any] | Tenant | None) -> Tenant | None:
    """Raises ``InvalidNotification``."""
    if values is None or isinstance(values, Tenant):
        return values or SAMPLE_TENANT
    read = _read("tenant", values, _OF_TENANT, TENANT_FIELDS)
    return Tenant(id=read.pop("id", SAMPLE_TENANT.id), stored=True, **read) if values else None


def _read(owner: str, values: Any, readers: _Readers, unused: Iterable[str]) -> dict[str, Any]:
    """``unused`` are the stored fields that no template sees."""
    if not isinstance(values, Mapping) or values.keys() - {*readers, *unused}:
        raise InvalidNotification(owner, f"must be an object with any of {', '.join(readers)}")
    read = {}
    for name, reader in readers.items():
        try:
            if values.get(name) is not None:
                read[name] = reader(values[name])
        except InvalidNotification as error:
            raise InvalidNotification(f"{owner}.{name}", error.problem) from None
        except ValueError as error:
            raise InvalidNotification(f"{owner}.{name}", str(error)) from None
    return read
