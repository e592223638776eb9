"""The JSON of ``/v1/people``. The docstrings here are those of the OpenAPI document."""

from datetime import datetime
from typing import Annotated

from pydantic import BeforeValidator, Field, RootModel, StrictBool

from notify.web.api.inputs import as_list, empty_as_map
from notify.web.api.models import _Answer, _Request


class PersonFields(_Request):
    """A field that is left out, null or empty is removed."""

    email: str | None = Field(default=None, examples=["ada@example.com"])
    sms: str | None = Field(default=None, examples=["+491701234567"])
    webhook: str | None = None
    language: str | None = Field(default=None, examples=["pt-BR"])
    zone: str | None = Field(default=None, examples=["Europe/Berlin"])
    quiet: Annotated[list[str], BeforeValidator(as_list)] | None = Field(
        default=None, examples=[["22:00-07:00"]]
    )
    """Quiet hours in the person's zone. They replace those of a workflow."""


_Choices = Annotated[dict[str, StrictBool | None], BeforeValidator(empty_as_map)]


class PreferenceChanges(RootModel[Annotated[dict[str, _Choices], BeforeValidator(empty_as_map)]]):
    """By category and channel, as in `{"news": {"email": false}}`. The channel `*` stands for the
    whole category, and null returns to the category's default."""


class DeviceAddress(_Request):
    address: str = Field(examples=["android:TOKEN"])
    """A recipient of the channel `push`. To remove a device, its `key` will do."""


class StoredDevice(_Answer):
    address: str
    """Masked."""
    key: str
    renewed_at: datetime


class StoredPreference(_Answer):
    category: str
    channel: str
    """A channel, or `*` for those of the category's channels that have no preference."""
    enabled: bool
    at: datetime
    by: str


class StoredPerson(_Answer):
    """Addresses are masked."""

    id: str
    email: str | None
    sms: str | None
    webhook: str | None
    language: str | None
    zone: str | None
    quiet: list[str]
    devices: list[StoredDevice]
    """Without the devices whose token is dead."""
    preferences: list[StoredPreference]
