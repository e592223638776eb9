"""``Tenants``: the stored tenants, for Python programs, the command line and the HTTP API."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from notify.core.directory.properties import PropertyValue, read_name, read_properties
from notify.core.directory.tenant import (
    Tenant,
    check_color,
    check_logo_url,
    read_tenant_id,
    unknown_tenant_text,
)
from notify.core.fields.email_fields import read_mailbox
from notify.errors import InvalidNotification, LedgerUnavailable, NotFound
from notify.intake.building import check_sender
from notify.intake.person_changes import read_choices
from notify.operations.editor import DirectoryEditor
from notify.stores.directory.people import Choices

_PAGE: Final = 250


class Tenants(DirectoryEditor):
    """The tenants that a run or a broadcast can name. Needs Redis. Thread-safe.

        with Tenants(settings) as tenants:
            tenants.put("acme", name="Acme", color="#d33", sender="Acme <acme@example.com>")

    Its arguments and errors are those of ``People``.
    """

    def put(
        self,
        id: str | int,
        *,
        name: str | None = None,
        logo_url: str | None = None,
        color: str | None = None,
        properties: Mapping[str, PropertyValue | None] | None = None,
        sender: str | None = None,
        reply_to: str | None = None,
        preferences: Choices | None = None,
    ) -> Tenant:
        """Stores a tenant. Fields that are left out are removed.

        ``preferences`` switch categories off by default, as in ``{"news": {"*": False}}``. True
        only exempts a channel from that: it never switches anything on.
        """
        fields = {"name": name, "logo_url": logo_url, "color": color, "properties": properties}
        senders = {"sender": sender, "reply_to": reply_to}
        empty = Tenant(id=read_tenant_id(id, "id"), stored=True)
        tenant = self._changed(empty, {**fields, **senders, "preferences": preferences})
        if not self._dry_run:
            self._stores.tenants.put(tenant, by=self._by)
        return tenant

    def update(self, id: str | int, *, replace_preferences: bool = False, **fields: Any) -> Tenant:
        """Changes only the given fields of ``put``, and only the given properties and preferences.

        None removes one. Raises ``NotFound``.
        """
        id = read_tenant_id(id, "id")

        def change(old: Tenant) -> Tenant:
            return self._changed(
                replace(old, preferences={}) if replace_preferences else old, fields
            )

        if self._dry_run:
            return change(Tenant(id=id, stored=True))
        # The other fields may be outdated, and would replace those in the archive.
        if self._stores.ledger.restore.state().waiting:
            raise LedgerUnavailable("Redis has lost tenants, and is not restored yet")
        if tenant := self._stores.tenants.update(id, change, by=self._by):
            return tenant
        raise NotFound(unknown_tenant_text(id))

    def _changed(self, old: Tenant, fields: Mapping[str, Any]) -> Tenant:
        read = {name: self._read_field(old, name, value) for name, value in fields.items()}
        check_sender(read.get("sender"), self._settings)
        return replace(old, **read)

    def _read_field(self, old: Tenant, name: str, value: Any) -> Any:
        match name:
            case "name":
                return read_name(value)
            case "logo_url":
                return _checked(name, value, check_logo_url)
            case "color":
                return _checked(name, value, check_color)
            case "sender" | "reply_to":
                return read_mailbox(name, value)
            case "properties" | "preferences" if value is None:
                return {}
            case "properties":
                return read_properties(_given({**old.properties, **read_properties(value)}))
            case "preferences":
                merged = dict(old.preferences)
                for category, channels in read_choices(value, self._settings).items():
                    merged[category] = _given({**merged.get(category, {}), **channels})
                return {category: channels for category, channels in merged.items() if channels}
        raise InvalidNotification(name, "is not a field of a tenant")

    def get(self, id: str | int) -> Tenant:
        """Returns a stored tenant. Raises ``NotFound``."""
        id = read_tenant_id(id, "id")
        if self._dry_run or not (tenant := self._stores.tenants.get(id)).stored:
            raise NotFound(unknown_tenant_text(id))
        return tenant

    def delete(self, id: str | int) -> bool:
        """Deletes a tenant with its endpoints and accounts, and returns whether it existed.

        Its runs and messages that still wait are skipped. People's choices for it stay.
        """
        id = read_tenant_id(id, "id")
        if self._dry_run:
            return False
        endpoints = self._stores.endpoints.of_tenant(id)
        existed = self._stores.tenants.delete(id, by=self._by)
        for each in endpoints:
            self._stores.suppressions.remove("webhook", each.address, by=self._by)
            self._stores.retry_copies.remove_all(each.address)
        return existed

    def page(
        self, *, cursor: str | None = None, limit: int = _PAGE
    ) -> tuple[list[Tenant], str | None]:
        """Returns tenants in the order of their ids, and the next page's ``cursor``, if any."""
        after = None if cursor is None else read_tenant_id(cursor, "cursor")
        return ([], None) if self._dry_run else self._stores.tenants.page(after, limit)

    def __iter__(self) -> Iterator[Tenant]:
        tenants, cursor = self.page()
        yield from tenants
        while cursor is not None:
            tenants, cursor = self.page(cursor=cursor)
            yield from tenants


def _checked(field: str, value: Any, check: Callable[[Any], str]) -> str | None:
    try:
        return None if value in (None, "") else check(value)
    except ValueError as error:
        raise InvalidNotification(field, str(error)) from None


def _given(values: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}
