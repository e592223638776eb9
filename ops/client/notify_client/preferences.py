"""Categories, effective preferences and links, for an application's own settings page."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from notify_client.results import JsonValue


@dataclass(frozen=True, kw_only=True)
class _Described(JsonValue):
    name: str
    title: str
    description: str | None = None
    required: bool = False


@dataclass(frozen=True, kw_only=True)
class Category(_Described):
    """A category of notifications. ``channels`` says whether each channel is on by default."""

    channels: Mapping[str, bool]


@dataclass(frozen=True, kw_only=True)
class ChannelPreference(JsonValue):
    """Whether a category is on for a person on one channel, and which setting decided that.

    ``source`` is "required", "person", "person_for_tenant", "tenant" or "default".
    """

    enabled: bool
    source: str
    reachable: bool


@dataclass(frozen=True, kw_only=True)
class CategoryPreferences(_Described):
    """What applies to a person on each channel of a category."""

    channels: Mapping[str, ChannelPreference]

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        channels = {k: ChannelPreference.from_json(v) for k, v in values["channels"].items()}
        return super().from_json({**values, "channels": channels})


@dataclass(frozen=True, kw_only=True)
class Links(JsonValue):
    """URLs that work without an API key. Give them only to the person."""

    preferences_url: str
    inbox_url: str | None = None
    inbox_expires_at: datetime | None = None
