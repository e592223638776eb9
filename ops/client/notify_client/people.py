"""Stored people, as the API reports them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Self, TypedDict
from urllib.parse import quote

from notify_client.errors import InvalidRequest


class PersonFields(TypedDict, total=False):
    email: str | None
    sms: str | None
    webhook: str | None
    language: str | None
    zone: str | None
    quiet: str | Sequence[str] | None


@dataclass(frozen=True, kw_only=True)
class Device:
    """``address`` is masked. ``Client.remove_device`` also accepts the ``key``."""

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


@dataclass(frozen=True, kw_only=True)
class Person:
    """Addresses are masked. ``devices`` leaves out those whose token is dead."""

    id: str
    email: str | None = None
    sms: str | None = None
    webhook: str | None = None
    language: str | None = None
    zone: str | None = None
    quiet: tuple[str, ...] = ()
    devices: tuple[Device, ...] = ()
    preferences: tuple[Preference, ...] = ()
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
            quiet=tuple(values["quiet"]),
            devices=tuple(
                Device(
                    address=each["address"], key=each["key"], renewed_at=time(each["renewed_at"])
                )
                for each in values["devices"]
            ),
            preferences=tuple(
                Preference(
                    **{name: each[name] for name in ("category", "channel", "enabled", "by")},
                    at=time(each["at"]),
                )
                for each in values["preferences"]
            ),
        )


def person_path(id: str) -> str:
    # The server checks the rest. These ids would address another route.
    if not isinstance(id, str) or id in ("", ".", "..") or "/" in id:
        problem = "must be text that begins with a letter or digit, and has no slash"
        raise InvalidRequest(f"id: {problem}", fields={"id": problem})
    return f"/people/{quote(id, safe=':')}"
