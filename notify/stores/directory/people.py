"""Reads and writes stored people: their addresses, push devices, properties and preferences.

An application stores a person so that it can later send to the person's id instead of an address.
Each person is one Redis hash, which a single command reads. A ``key`` in this module is a hash of a
person's id (``person_key``), and is part of the name under which Redis stores the person.

The module ``person_scripts`` describes the stored fields, and has the Lua scripts that make each
change atomic.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

from notify.core.channels import ADDRESS_CHANNELS, PREFERENCE_CHANNELS
from notify.core.directory.changes import Change, person_subject
from notify.core.directory.one_phone import FORMER_SMS
from notify.core.directory.person import (
    ALL_CHANNELS,
    DEVICE_LIFETIME,
    MAX_DEVICES,
    Person,
    Preference,
    RegisteredDevice,
    person_key,
)
from notify.core.directory.properties import TOO_MANY_PROPERTIES, PropertyValue
from notify.core.time.times import EPOCH, instant, micros
from notify.errors import InvalidNotification
from notify.formats.recipients import hash_recipient
from notify.stores.directory import person_scripts as scripts
from notify.stores.directory.addresses import AddressIndex, address_hashes
from notify.stores.directory.changes import log_key
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis, translated

_PAGE: Final = 500
_QUIET_SEPARATOR: Final = ";"
_PROPERTY: Final = "x:"

Choices = Mapping[str, Mapping[str, bool | None]]
"""Preferences by category and channel. None removes one, so that the default applies again."""


# No slots: a bulk import pickles these objects, which is several times slower with slots.
@dataclass(frozen=True, kw_only=True)
class PersonUpdate:
    """One atomic change to a person. The caller has already validated it.

    ``fields`` may have ``name`` and the names in ``PERSON_FIELDS``. In ``fields`` and
    ``properties``, the value None removes an entry. With ``replace_properties``, all properties
    that are not given are removed. ``choices`` are preferences, which apply only to the messages of
    ``tenant`` if that is set. ``register`` and ``unregister`` are addresses of push devices.
    ``known_devices`` and ``known_preferences`` come from an export: they keep their original times,
    and never replace something newer. ``action`` names the change in the history.

    If a person has the same number for ``sms`` and ``whatsapp``, a new number for ``sms`` removes
    the one for ``whatsapp``, unless ``fields`` sets that too.
    """

    key: str
    id: str | None = None
    action: str = "set"
    fields: Mapping[str, str | Sequence[str] | None] = field(default_factory=dict, repr=False)
    properties: Mapping[str, PropertyValue | None] = field(default_factory=dict, repr=False)
    replace_properties: bool = False
    choices: Choices = field(default_factory=dict)
    tenant: str | None = None
    register: Sequence[str] = field(default=(), repr=False)
    unregister: Sequence[str] = field(default=(), repr=False)
    known_devices: Sequence[RegisteredDevice] = ()
    known_preferences: Sequence[Preference] = ()


class Imported(NamedTuple):
    """The counts from a bulk update of people.

    ``changed`` counts the updates that changed something, ``contradicting`` those that asked to end
    a stored opt-out, and ``whatsapp_removed`` those whose new SMS number removed the person's
    WhatsApp number.
    """

    changed: int = 0
    contradicting: int = 0
    whatsapp_removed: int = 0


class PersonStore:
    """The stored people. Thread-safe. Methods raise ``LedgerUnavailable``.

    ``by`` is the author of a change. ``clock`` (epoch seconds) replaces the clocks of this process
    and of Redis, so that tests can let months pass.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str = "notify",
        replicas: int | None = None,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._clock = clock
        self.index = AddressIndex(redis, prefix=prefix)

    # Reading. Expired devices, which were not registered again in time, are left out. Devices on
    # the suppression list (addresses that must not be sent to) are included.

    def get(self, id: str) -> Person:
        """Returns the stored person, or an empty person with this id if nothing is stored."""
        command = self.get_command(id)
        self._redis.execute(command)
        return command.reply

    def get_command(self, id: str) -> Command[Person]:
        """Like ``get``, as a command that can share a round trip."""
        return self._get_command(person_key(id), id)

    def get_by_key(self, key: str) -> Person:
        """Like ``get``, for a person of whom only the hash is known."""
        command = self.get_by_key_command(key)
        self._redis.execute(command)
        return command.reply

    def get_by_key_command(self, key: str) -> Command[Person]:
        """Like ``get_by_key``, as a command that can share a round trip."""
        return self._get_command(key, None)

    def get_many(self, keys: Iterable[str]) -> dict[str, Person]:
        """Like ``get_by_key``, for several hashes in one round trip."""
        commands = {key: self._get_command(key, None) for key in keys}
        if commands:
            self._redis.execute(*commands.values())
        return {key: command.reply for key, command in commands.items()}

    def get_whole(self, key: str) -> Person:
        """Like ``get_by_key``, with the expired devices that the next change would delete."""
        command = self._get_command(key, None, whole=True)
        self._redis.execute(command)
        return command.reply

    def having(self, channel: str, key: str) -> Iterator[Person]:
        """Yields the people who have an address or device, each as ``get_whole`` returns them.

        Here ``key`` is the hash of that address or device.
        """
        for page in filter(None, self.index.candidates(channel, key)):
            commands = [self._get_command(each, None, whole=True) for each in page]
            self._redis.execute(*commands)
            for person in (command.reply for command in commands):
                if key in (hash_recipient(channel, each) for each in person.recipients(channel)):
                    yield person

    def scan(self, *, whole: bool = False) -> Iterator[Person]:
        """Yields every person about whom anything is stored, in no order.

        While keys are being deleted from Redis, a person may be yielded twice, but nobody who stays
        stored is missed. With ``whole``, expired devices are included.
        """
        start = hash_key(self._prefix, "")
        with translated(self._redis.client):
            names = self._redis.client.scan_iter(start + "?" * 32, count=10 * _PAGE, _type="hash")
            while page := [*islice(names, _PAGE)]:
                commands = [
                    self._get_command(name.removeprefix(start), None, whole=whole) for name in page
                ]
                self._redis.execute(*commands)
                yield from (command.reply for command in commands)

    # Writing.

    def update(self, update: PersonUpdate, *, by: str) -> Person:
        """Makes the change, and returns the person after it.

        Raises ``InvalidNotification`` if the person would have too many properties.
        """
        changed, after = self._update_command(update, by), self._get_command(update.key, update.id)
        self._replication.confirm(self._prefix, changed, after)
        # The script's reply has three flags, in the order of the fields of ``Imported``.
        return replace(after.reply, whatsapp_removed=bool(changed.reply[2]))

    def update_many(
        self, updates: Iterable[PersonUpdate], *, by: str, override_opt_outs: bool = False
    ) -> Imported:
        """Applies the updates, hundreds in each round trip, and returns their counts.

        A stored opt-out is kept unless ``override_opt_outs`` is set. The rest of an update that
        contradicts an opt-out is still applied.
        """
        return self._update_many(updates, by, "" if override_opt_outs else "keep")

    def preview_many(self, updates: Iterable[PersonUpdate], *, by: str) -> Imported:
        """Returns what ``update_many`` would count, except for ``changed``, and changes nothing."""
        counted = (e for e in updates if e.choices or e.known_preferences or e.fields.get("sms"))
        return self._update_many(counted, by, "count")

    def _update_many(self, updates: Iterable[PersonUpdate], by: str, opt_outs: str) -> Imported:
        rest, counts = iter(updates), Imported()
        while commands := [self._update_command(e, by, opt_outs) for e in islice(rest, _PAGE)]:
            self._replication.confirm(self._prefix, *commands)
            counts = Imported(*map(sum, zip(counts, *(e.reply for e in commands), strict=True)))
        return counts

    def set_preferences(
        self,
        key: str,
        choices: Choices,
        *,
        by: str,
        id: str | None = None,
        tenant: str | None = None,
    ) -> Person:
        """Stores preferences, even for a person who is not stored otherwise. Returns the person.

        Repeating a stored choice keeps its original time and author. The time and author are
        replaced in only two cases: if the recipient confirms an opt-out that somebody else made, or
        if the recipient switches a category off again, and so ends an opt-in for one of its
        channels.
        """
        return self.update(
            PersonUpdate(key=key, id=id, action="preference", choices=choices, tenant=tenant), by=by
        )

    def mark_erased(self, key: str, *, by: str) -> Person:
        """Begins an erasure by recording its time, so that workers drop all older notifications.

        Returns the person, whose addresses stay stored until ``erase``.
        """
        after = self._get_command(key, None, whole=True)
        self._replication.confirm(self._prefix, self._command(scripts.MARK_ERASED, key, by), after)
        return after.reply

    def erase(self, key: str, *, by: str) -> None:
        """Deletes everything but the time of the erasure and the opt-outs."""
        erased = self._command(scripts.ERASE, key, by, *ADDRESS_CHANNELS)
        self._replication.confirm(self._prefix, erased)

    def erase_former_devices(self, key: str, history: Iterable[Change], *, by: str) -> None:
        """Erases the logged changes of the person's former devices, which name the person as owner.

        ``history`` is the person's own logged changes, in which those devices are found.
        """
        # A device's field is "d:" and the hash of its address.
        names = {name for each in history for name in each.set if name.startswith("d:")}
        if hashes := sorted(name.removeprefix("d:") for name in names):
            erased = self._command(scripts.ERASE_FORMER_DEVICES, key, by, *hashes)
            self._replication.confirm(self._prefix, erased)

    def _get_command(self, key: str, id: str | None, *, whole: bool = False) -> Command[Person]:
        now = datetime.fromtimestamp((self._clock or time.time)(), UTC)
        parse = partial(_read, key, id, EPOCH if whole else now - DEVICE_LIFETIME)
        return Command("HGETALL", hash_key(self._prefix, key), parse=parse, read_only=True)

    def _update_command(
        self, update: PersonUpdate, by: str, opt_outs: str = ""
    ) -> Command[list[int]]:
        """Returns the call of the script ``UPDATE``.

        ``opt_outs`` is "keep" to leave stored opt-outs in place, "" to let the update end them, or
        "count" for a dry run. The script's reply is empty if the person would have too many
        properties.
        """
        limits = DEVICE_LIFETIME // timedelta(microseconds=1), MAX_DEVICES
        arguments = update.action, *limits, _encode(update, opt_outs)
        command = self._command(scripts.UPDATE, update.key, by, *arguments)
        command.parse = _unless_refused
        return command

    def _command(self, script: Script, key: str, by: str, *args: Any) -> Command[Any]:
        now = "" if self._clock is None else int(self._clock() * 1e6)
        keys = hash_key(self._prefix, key), log_key(self._prefix)
        return script.command(keys, (now, self._prefix, key, by, *args))


def hash_key(prefix: str, key: str) -> str:
    """The Redis key of the person with this hash."""
    return f"{prefix}:{person_subject(key)}"


def _unless_refused(reply: list[int]) -> list[int]:
    if not reply:
        raise InvalidNotification("properties", f"with the stored ones, {TOO_MANY_PROPERTIES}")
    return reply


def preference_field(category: str, channel: str, tenant: str | None = None) -> str:
    """The hash field of a preference. Its value begins with "1" for on and "0" for off."""
    return f"t:{tenant}:{category}:{channel}" if tenant else f"p:{category}:{channel}"


def read_preference(name: str, value: str) -> Preference:
    """Reads a hash field that holds a preference."""
    _, *tenant, category, channel = name.split(":")
    enabled, at, by = value.split(" ", 2)
    return Preference(
        category=category,
        channel=channel,
        enabled=enabled == "1",
        at=instant(at),
        by=by,
        tenant=tenant[0] if tenant else None,
    )


def _read(key: str, id: str | None, renewed_after: datetime, fields: Mapping[str, str]) -> Person:
    """Parses a person's Redis hash, with only the devices renewed after ``renewed_after``.

    A field's prefix gives its type: "p:" is a preference, "t:" a preference for one tenant
    (customer organization), "x:" a property, and "d:" a push device.
    """
    devices, preferences, for_tenants, properties = [], [], [], {}
    for name, value in sorted(fields.items()):
        if name.startswith("p:"):
            preferences.append(read_preference(name, value))
        elif name.startswith("t:"):
            for_tenants.append(read_preference(name, value))
        elif name.startswith(_PROPERTY):
            properties[name.removeprefix(_PROPERTY)] = json.loads(value)
        elif name.startswith("d:"):
            at, _, address = value.partition(" ")
            devices.append(RegisteredDevice(address=address, renewed_at=instant(at)))
    return Person(
        key=key,
        id=id or fields.get("id"),
        stored="id" in fields,
        name=fields.get("name"),
        properties=properties,
        addresses={name: fields[name] for name in ADDRESS_CHANNELS if name in fields},
        former_sms=fields.get(FORMER_SMS),
        devices=tuple(each for each in devices if each.renewed_at > renewed_after),
        language=fields.get("language"),
        zone=fields.get("zone"),
        quiet=tuple(fields["quiet"].split(_QUIET_SEPARATOR)) if "quiet" in fields else (),
        preferences=tuple(preferences),
        tenant_preferences=tuple(for_tenants),
        erased_at=instant(fields["erased"]) if "erased" in fields else None,
    )


def _encode(update: PersonUpdate, opt_outs: str) -> str:
    """Encodes an update as the JSON argument of the Lua script ``UPDATE``."""
    fields = {
        name: value if isinstance(value, str) else _QUIET_SEPARATOR.join(value or ())
        for name, value in update.fields.items()
    }
    chosen = [
        (
            preference_field(category, channel, update.tenant),
            "" if enabled is None else str(int(enabled)),
        )
        for category, channels in update.choices.items()
        for channel, enabled in _with_replaced(channels).items()
    ]
    known = [
        (
            preference_field(p.category, p.channel, p.tenant),
            str(int(p.enabled)),
            str(micros(p.at)),
            p.by,
        )
        for p in update.known_preferences
    ]
    devices: list[tuple[str, ...]] = [(_device_field(each), each) for each in update.register]
    devices += [
        (_device_field(each.address), each.address, str(micros(each.renewed_at)))
        for each in update.known_devices
    ]
    parts = {
        "fields": fields | ({"id": update.id} if update.id else {}),
        "addresses": address_hashes(fields),
        "properties": {
            _PROPERTY + name: "" if value is None else json.dumps(value, ensure_ascii=False)
            for name, value in update.properties.items()
        },
        "replace_properties": update.replace_properties,
        "preferences": [*known, *chosen],
        "opt_outs": opt_outs,
        "register": devices,
        "unregister": [*map(_device_field, update.unregister)],
    }
    return json.dumps({name: part for name, part in parts.items() if part}, ensure_ascii=False)


def _with_replaced(channels: Mapping[str, bool | None]) -> Mapping[str, bool | None]:
    """Adds a removal (None) for each channel if the choices include one for all channels.

    A choice for a whole category thereby replaces the earlier choices for its single channels.
    """
    replaced = PREFERENCE_CHANNELS if ALL_CHANNELS in channels else ()
    return {**dict.fromkeys(replaced), **channels}


def _device_field(address: str) -> str:
    return f"d:{hash_recipient('push', address)}"
