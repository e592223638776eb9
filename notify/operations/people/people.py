"""``People``: the stored people, for Python programs, the command line and the HTTP API."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import islice
from types import EllipsisType
from typing import Any, Final, cast

from notify.core.directory.person import REPLACED_FIELDS, Person, Preference, person_key
from notify.core.directory.properties import PropertyValue
from notify.core.directory.tenant import Tenant, read_tenant_id
from notify.errors import NotFound
from notify.intake.person_changes import (
    read_choices,
    read_device,
    read_fields,
    read_own_properties,
    read_person_id,
)
from notify.lookup.person_report import DEVICE_KEY_LENGTH, device_key
from notify.operations.editor import DirectoryEditor
from notify.operations.people.preferences import effective_preferences
from notify.stores.directory.people import Choices, PersonUpdate
from notify.templates import Templates

_PAGE: Final = 500


class People(DirectoryEditor):
    """The people whom ``Client.send_to`` can notify by id. Needs Redis. Thread-safe.

        with People(settings) as people:
            people.put("u42", email="ada@example.com", zone="Europe/Berlin")

    ``by`` is recorded as the author of each change. Invalid input raises ``InvalidNotification``,
    which names the field, and changes nothing. Every call is safe to repeat after
    ``LedgerUnavailable``. Given ``stores``, it uses their connections and leaves them open. With
    ``dry_run``, it checks all input, changes nothing, and knows nobody.
    """

    def get(self, id: str | int) -> Person:
        """Returns the person, without devices whose token is dead. Raises ``NotFound``."""
        person = self._read(id)
        if not person.exists:
            raise NotFound("no person is stored under this id")
        return self._without_dead_devices([person])[0]

    def put(
        self,
        id: str | int,
        *,
        email: str | None = None,
        sms: str | None = None,
        webhook: str | None = None,
        language: str | None = None,
        zone: str | None = None,
        quiet: str | Sequence[str] | None = None,
        name: str | EllipsisType | None = ...,
        properties: Mapping[str, PropertyValue | None] | EllipsisType | None = ...,
        **addresses: str | None,
    ) -> Person:
        """Stores a person. Fields that are left out are removed; preferences and devices stay.

        ``name``, ``properties`` and ``whatsapp`` are replaced only if they are given. An address on
        a further channel, such as that one, is given under the channel's name. If ``whatsapp``
        is the same number as ``sms`` and is left out, another number for ``sms`` removes it.
        """
        addresses |= {"email": email, "sms": sms, "webhook": webhook}
        addresses = dict.fromkeys(REPLACED_FIELDS) | addresses
        fields: dict[str, Any] = {**addresses, "language": language, "zone": zone, "quiet": quiet}
        fields |= {} if name is ... else {"name": name}
        return self._set(id, fields, properties, replace=properties is not ...)

    def update(self, id: str | int, **fields: Any) -> Person:
        """Like ``put``, but changes only the fields, and the ``properties``, that are given.

        None removes a field or a property, and ``properties=None`` removes all of those.
        """
        properties = fields.pop("properties", ...)
        return self._set(id, fields, properties, replace=properties is None)

    def preferences(
        self,
        id: str | int,
        *,
        tenant: str | int | None = None,
        language: str | None = None,
        templates: Templates | None = None,
    ) -> list[dict[str, Any]]:
        """Returns each category with its ``channels``: whether each is ``enabled`` for the person,
        the ``source`` of that, and whether it is ``reachable``. The person need not be stored."""
        found = None if tenant is None else Tenant(id=read_tenant_id(tenant))
        if found and not self._dry_run:
            found = self._stores.tenants.get(found.id)
        templates = templates or Templates(self._settings.templates)
        person = self._without_dead_devices([self._read(id)])[0]
        return effective_preferences(self._settings, templates, person, found, language)

    def set_preferences(
        self, id: str | int, preferences: Choices, *, tenant: str | int | None = None
    ) -> Person:
        """Changes the given preferences, such as ``{"news": {"email": False}}``.

        The channel "*" stands for the whole category. None returns to the category's default. With
        a ``tenant``, the choices apply only to its runs.
        """
        choices = read_choices(preferences, self._settings)
        tenant = None if tenant is None else read_tenant_id(tenant)
        return self._change(id, action="preference", choices=choices, tenant=tenant)

    def add_device(self, id: str | int, address: str) -> Person:
        """Registers or renews a device, such as ``android:TOKEN``.

        This ends the token's suppression, and takes the device from any other person.
        """
        address = read_device(address, self._settings)
        # The owner changes first, so that nothing for the previous one can reach the device.
        person = self._write(id, action="device added", register=[address])
        if not self._dry_run:
            self._stores.suppressions.remove("push", address, by=self._by)
        return self._without_dead_devices([person])[0]

    def remove_device(self, id: str | int, address: str) -> bool:
        """Removes a device, given by its address or its key. Returns whether the person had it."""
        person = self._read(id)
        owned = {device_key(each): each for each in person.recipients("push")}
        is_key = (
            isinstance(address, str) and len(address) == DEVICE_KEY_LENGTH and ":" not in address
        )
        found = owned.get(address) if is_key else read_device(address, None)
        if found is None:
            return False
        if not self._dry_run:
            # Also if Redis does not list it: during a restore, the archive may still have it.
            update = PersonUpdate(key=person.key, action="device removed", unregister=[found])
            self._stores.people.update(update, by=self._by)
        return device_key(found) in owned

    def erase(self, id: str | int) -> None:
        """Erases the person, and everything that was sent to them. Also needs the archive.

        What still waits for them is dropped. Opt-outs stay, as hashes. Unlike ``notify privacy
        erase``, this searches no texts and rewrites no files. Raises ``StoreUnavailable``.
        """
        # Imported late: nothing else here needs the database's libraries.
        from notify.operations.privacy.personal_data import PersonalData
        from notify.operations.privacy.subject import parse_person

        subject = parse_person(read_person_id(id), channel="person")
        if not self._dry_run:
            with PersonalData(self._settings) as data:
                data.erase(data.find(subject, search=False), actor=self._by)

    def __iter__(self) -> Iterator[Person]:
        """Yields everybody in no order, including those of whom only preferences are known."""
        rest = (each for each in self._stores.people.scan() if each.stored or each.all_preferences)
        while page := [*islice(rest, _PAGE)]:
            yield from self._without_dead_devices(page)

    def _read(self, id: str | int) -> Person:
        id = read_person_id(id)
        return Person(key=person_key(id), id=id) if self._dry_run else self._stores.people.get(id)

    def _write(self, id: str | int, **change: Any) -> Person:
        id = read_person_id(id)
        update = PersonUpdate(key=person_key(id), id=id, **change)
        if self._dry_run:
            return _as_new_person(update, self._by)
        return self._stores.people.update(update, by=self._by)

    def _set(
        self, id: str | int, fields: Mapping[str, Any], properties: Any, *, replace: bool
    ) -> Person:
        return self._change(
            id,
            fields=read_fields(fields, self._settings),
            properties={} if properties in (None, ...) else read_own_properties(properties),
            replace_properties=replace,
        )

    def _change(self, id: str | int, **change: Any) -> Person:
        return self._without_dead_devices([self._write(id, **change)])[0]

    def _without_dead_devices(self, people: Sequence[Person]) -> Sequence[Person]:
        devices = [("push", each.address) for person in people for each in person.devices]
        if not devices or self._dry_run:
            return people
        found = self._stores.suppressions.get_many(devices)
        dead = {address for (_, address), entry in zip(devices, found, strict=True) if entry}
        return [
            replace(person, devices=tuple(d for d in person.devices if d.address not in dead))
            for person in people
        ]


def _as_new_person(update: PersonUpdate, by: str) -> Person:
    """What the change would make of a person who is not stored."""
    now, to = datetime.now(UTC), {**update.fields, "push": update.register}
    preferences = tuple(
        Preference(
            category=category, channel=channel, enabled=enabled, at=now, by=by, tenant=update.tenant
        )
        for category, channels in update.choices.items()
        for channel, enabled in channels.items()
        if enabled is not None
    )
    person = Person(
        key=update.key,
        id=update.id,
        name=cast("str | None", update.fields.get("name")),
        properties={name: value for name, value in update.properties.items() if value is not None},
        preferences=() if update.tenant else preferences,
        tenant_preferences=preferences if update.tenant else (),
    )
    return person.overlaid({name: value for name, value in to.items() if value})
