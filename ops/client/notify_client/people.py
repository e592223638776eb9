"""Stored people, as the API reports them."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, Self, TypedDict
from urllib.parse import quote
from uuid import UUID

from notify_client.errors import InvalidRequest

PERSON_CHANNELS: Final = ("person", "inbox")
"""The channels whose recipient is a person's id."""
_ID: Final = re.compile(
    r"[^\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]{1,128}"
)


Properties = Mapping[str, str | int | float | bool | None]


class PersonFields(TypedDict, total=False):
    name: str | None
    properties: Properties | None
    email: str | None
    sms: str | None
    whatsapp: str | None
    webhook: str | None
    language: str | None
    zone: str | None
    quiet: str | Sequence[str] | None


@dataclass(frozen=True, kw_only=True)
class Device:
    """A push device, with a masked ``address``. ``Client.remove_device`` accepts its ``key``."""

    address: str
    key: str
    renewed_at: datetime


@dataclass(frozen=True, kw_only=True)
class Preference:
    """A choice for a category and a channel (``*`` for all), with its time and author."""

    category: str
    channel: str
    enabled: bool
    at: datetime
    by: str
    tenant: str | None = None


@dataclass(frozen=True, kw_only=True)
class Person:
    """A stored person. Addresses, ``name`` and ``properties`` are masked unless revealed.

    ``devices`` leaves out the devices whose token is dead. ``whatsapp_removed`` says that the
    request has removed ``whatsapp``, because that was also the former ``sms``.
    """

    id: str
    name: str | None = None
    properties: Mapping[str, Any] = field(default_factory=dict)
    email: str | None = None
    sms: str | None = None
    whatsapp: str | None = None
    webhook: str | None = None
    language: str | None = None
    zone: str | None = None
    quiet: tuple[str, ...] = ()
    devices: tuple[Device, ...] = ()
    preferences: tuple[Preference, ...] = ()
    tenant_preferences: tuple[Preference, ...] = ()
    whatsapp_removed: bool = field(default=False, compare=False)
    _reported: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    def address(self, channel: str) -> str | None:
        """The address on a channel, which may be one that only the server knows."""
        found = self._reported.get(channel, getattr(self, channel, None))
        return found if isinstance(found, str) else None

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        time = datetime.fromisoformat
        return cls(
            **{
                name: values[name] for name in ("id", "email", "sms", "webhook", "language", "zone")
            },
            _reported={name: each for name, each in values.items() if not hasattr(cls, name)},
            whatsapp=values.get("whatsapp"),
            whatsapp_removed=values.get("whatsapp_removed", False),
            name=values.get("name"),
            properties=values.get("properties", {}),
            quiet=tuple(values["quiet"]),
            devices=tuple(
                Device(
                    address=each["address"], key=each["key"], renewed_at=time(each["renewed_at"])
                )
                for each in values["devices"]
            ),
            preferences=tuple(map(_preference, values["preferences"])),
            tenant_preferences=tuple(map(_preference, values.get("tenant_preferences", ()))),
        )


def _preference(values: Mapping[str, Any]) -> Preference:
    return Preference(
        **{name: values[name] for name in ("category", "channel", "enabled", "by")},
        at=datetime.fromisoformat(values["at"]),
        tenant=values.get("tenant"),
    )


def person_id(id: object, field: str = "id") -> str:
    """Returns a text, an integer or a UUID as text. Raises ``InvalidRequest``."""
    if isinstance(id, int) and not isinstance(id, bool):
        id = f"{id:d}"
    elif isinstance(id, UUID):
        id = str(id)
    # "." and ".." would address another route. The server also refuses invisible ends.
    if isinstance(id, str) and _ID.fullmatch(id) and id == id.strip() and id not in (".", ".."):
        return id
    problem = (
        "must be an integer, or 1 to 128 characters other than '.' and '..', without control"
        " characters, unpaired surrogates or a space at either end"
    )
    if not isinstance(id, str):
        problem = f"must be text, an integer or a UUID, not {type(id).__name__}"
    raise InvalidRequest(f"{field}: {problem}", type="invalid", fields={field: problem})


def path_segment(id: str | int | UUID, field: str = "id") -> str:
    """Encodes the id of a person, a tenant or a topic. Raises ``InvalidRequest``."""
    return quote(person_id(id, field), safe=":")


def person_path(id: str | int | UUID) -> str:
    return f"/people/{path_segment(id)}"


def recipient_text(channel: object, recipient: Any) -> Any:
    """Converts a person's id to text, and returns any other recipient as it is."""
    is_id = channel in PERSON_CHANNELS and isinstance(recipient, int | UUID)
    return person_id(recipient, "recipient") if is_id else recipient
