"""A person: an id with addresses, devices, language, time zone, quiet hours and preferences.

An application stores people under its own user ids, and can then send a workflow to a person
instead of to an address. Such a request is called a run, and its field ``to`` can override the
stored data. Preferences switch categories of notifications on or off, in general or for one tenant
(a customer organization). An erasure deletes a person's data on request, and stops the
notifications that were created before it.
"""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Self

from notify.core.channels import (
    ADDRESS_CHANNELS,
    DEVICE,
    OPT_IN_CHANNELS,
    PERSON_ID,
    RECIPIENT_CHECKS,
    recipient_kind,
)
from notify.core.directory.one_phone import FORMER_SMS, leaves_whatsapp
from notify.core.directory.properties import PropertyValue
from notify.core.directory.quiet_hours import MAX_SPAN_LENGTH, MAX_SPANS
from notify.errors import InvalidNotification

PERSON_FIELDS: Final = (*ADDRESS_CHANNELS, "language", "zone", "quiet")
"""The fields that say how and when a person is reached, apart from devices and preferences."""
REPLACED_FIELDS: Final = tuple(name for name in PERSON_FIELDS if name not in OPT_IN_CHANNELS)
"""The fields that are removed if a request replaces the person's data and does not give them.

An address on one of the ``OPT_IN_CHANNELS`` stays, because it also records the person's consent.
"""
TO_FIELDS: Final = (*PERSON_FIELDS, "push")
"""The fields that a run's ``to`` may give in place of the stored values."""
ALL_CHANNELS: Final = "*"
"""The channel of a preference that covers a whole category."""
DEVICE_LIFETIME: Final = timedelta(days=270)
"""A device that is not renewed for this long is dropped."""
MAX_DEVICES: Final = 25
"""The most devices that a person can have. Registering one more drops the device that was renewed
longest ago."""

_LISTS: Final = {"push": MAX_DEVICES, "quiet": MAX_SPANS}
_MAX_TEXT: Final = {"language": 64, "zone": 128, "quiet": MAX_SPAN_LENGTH}


def person_key(id: str) -> str:
    """The hash that replaces a person's id in keys, labels and tokens.

    It equals ``hash_recipient("person", id)``, under which the person's runs are found.
    """
    return hashlib.sha256(f"person\0{id}".encode(errors="replace")).hexdigest()[:32]


@dataclass(frozen=True, kw_only=True, slots=True)
class RegisteredDevice:
    """A phone or browser. ``address`` is a recipient of the channel ``push``."""

    address: str = field(repr=False)
    renewed_at: datetime


@dataclass(frozen=True, kw_only=True, slots=True)
class Preference:
    """A person's choice for a category and a channel, with when and by whom it was set.

    With a ``tenant``, it applies only to that tenant's runs.
    """

    category: str
    channel: str
    enabled: bool
    at: datetime
    by: str
    tenant: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Person:
    """A person's stored data. If nothing is stored, only ``key`` is set.

    ``id`` is None if the person is known only by that hash. ``addresses`` are by channel.
    ``erased_at`` stays set if the person is stored again after an erasure.
    """

    key: str
    id: str | None = None
    name: str | None = field(default=None, repr=False)
    properties: Mapping[str, PropertyValue] = field(default_factory=dict, repr=False)
    addresses: Mapping[str, str] = field(default_factory=dict, repr=False)
    former_sms: str | None = field(default=None, repr=False, compare=False)
    """The person's removed SMS number, remembered for as long as it is their WhatsApp number."""
    devices: tuple[RegisteredDevice, ...] = ()
    language: str | None = None
    zone: str | None = None
    quiet: tuple[str, ...] = ()
    preferences: tuple[Preference, ...] = ()
    tenant_preferences: tuple[Preference, ...] = ()
    erased_at: datetime | None = None
    stored: bool = False
    """Whether the id itself is stored. The preferences link in a message has only the id's hash,
    so a preference that was set through that link stores no id."""
    whatsapp_removed: bool = field(default=False, compare=False)
    """Set only in the result of an update: whether a change of the SMS number has also removed the
    WhatsApp number, because both were the same phone."""

    @property
    def exists(self) -> bool:
        """Whether any data is stored for the person, apart from the remains of an erasure."""
        return self.stored or any(not self.erased_since(each.at) for each in self.all_preferences)

    @property
    def all_preferences(self) -> tuple[Preference, ...]:
        return (*self.preferences, *self.tenant_preferences)

    def erased_since(self, created_at: datetime) -> bool:
        """Whether an erasure covers something that was created at this time."""
        return self.erased_at is not None and created_at <= self.erased_at

    def preference(
        self, category: str, channel: str, tenant: str | None = None
    ) -> Preference | None:
        """The preference for the channel, or else for the whole category, if there is one.

        With a ``tenant``, only the choices for that tenant count.
        """
        chosen = self.tenant_preferences if tenant else self.preferences
        found = {e.channel: e for e in chosen if e.category == category and e.tenant == tenant}
        return found.get(channel) or found.get(ALL_CHANNELS)

    def recipients(self, channel: str) -> tuple[str, ...]:
        """The person's recipients on a channel, whether or not they are suppressed."""
        # A channel sends to devices (push), to the person's id (the inbox), or to one address.
        kind = recipient_kind(channel)
        if kind is DEVICE:
            return tuple(device.address for device in self.devices)
        recipient = self.id if kind is PERSON_ID else self.addresses.get(channel)
        return (recipient,) if recipient else ()

    def has(self, channel: str, recipient: str) -> bool:
        """Whether this is one of the person's ``recipients``, in the stored spelling."""
        return recipient in self.recipients(channel)

    def leaves_whatsapp(self, sms: str | None) -> bool:
        """Whether changing the SMS number to ``sms`` gives up the WhatsApp number too.

        It does if both numbers were the same phone, and ``sms`` is a different one.
        """
        return leaves_whatsapp({FORMER_SMS: self.former_sms or "", **self.addresses}, sms)

    def overlaid(self, to: Mapping[str, Any] | None) -> Self:
        """Returns a copy in which the fields of a run's validated ``to`` replace stored values."""
        if not to:
            return self
        now = datetime.now(UTC)
        devices = tuple(
            RegisteredDevice(address=each, renewed_at=now) for each in to.get("push", ())
        )
        return replace(
            self,
            addresses={**self.addresses, **{n: to[n] for n in ADDRESS_CHANNELS if n in to}},
            devices=devices if "push" in to else self.devices,
            language=to.get("language", self.language),
            zone=to.get("zone", self.zone),
            quiet=tuple(to.get("quiet", self.quiet)),
        )


def check_to(to: Any, prefix: str = "to.") -> dict[str, Any]:
    """Checks the syntax of a person's fields, and returns the non-empty fields as plain JSON.

    Raises ``InvalidNotification``, which names the field with ``prefix``, as in "to.email".
    """
    if to is None:
        return {}
    if not isinstance(to, Mapping):
        raise InvalidNotification("to", 'must be an object such as {"email": "ada@example.com"}')
    if unknown := [name for name in to if name not in TO_FIELDS]:
        name = str(unknown[0])
        where = prefix + name if name.isidentifier() and len(name) <= 40 else "to"
        raise InvalidNotification(where, f"is unknown; the fields are {', '.join(TO_FIELDS)}")
    checked: dict[str, Any] = {}
    for name in TO_FIELDS:
        if (value := to.get(name)) in (None, "", [], ()):
            continue
        texts = value if name in _LISTS and isinstance(value, list | tuple) else [value]
        if len(texts) > _LISTS.get(name, 1):
            raise InvalidNotification(prefix + name, f"must have at most {_LISTS[name]} entries")
        for text in texts:
            if problem := _text_problem(name, text):
                raise InvalidNotification(prefix + name, problem)
        checked[name] = list(dict.fromkeys(texts)) if name in _LISTS else value
    return checked


def _text_problem(name: str, text: Any) -> str | None:
    if not isinstance(text, str):
        return "must be text, or a list of texts" if name in _LISTS else "must be text"
    if not text.isascii() and re.search("[\ud800-\udfff]", text):
        return "must be valid Unicode"
    if name in RECIPIENT_CHECKS:
        return RECIPIENT_CHECKS[name](text)
    if not text or not text.isprintable() or len(text) > _MAX_TEXT[name]:
        return f"must be 1 to {_MAX_TEXT[name]} printable characters"
    return None
