"""``Tenants``: the stored tenants, for Python programs, the command line and the HTTP API."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from notify.core.email_fields import read_mailbox
from notify.core.properties import PropertyValue, read_name, read_properties
from notify.core.tenant import (
    Tenant,
    check_color,
    check_logo_url,
    read_tenant_id,
    unknown_tenant_text,
)
from notify.directory.people import Choices
from notify.errors import InvalidNotification, NotFound
from notify.intake.building import check_sender
from notify.intake.person_changes import read_choices
from notify.operations.directory.editor import DirectoryEditor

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
        choices = read_choices({} if preferences is None else preferences, self._settings)
        tenant = Tenant(
            id=read_tenant_id(id, "id"),
            name=read_name(name),
            logo_url=_checked("logo_url", logo_url, check_logo_url),
            color=_checked("color", color, check_color),
            properties=_given(read_properties({} if properties is None else properties)),
            sender=read_mailbox("sender", sender),
            reply_to=read_mailbox("reply_to", reply_to),
            preferences={name: given for name, each in choices.items() if (given := _given(each))},
            stored=True,
        )
        check_sender(tenant.sender, self._settings)
        if not self._dry_run:
            self._stores.tenants.put(tenant, by=self._by)
        return tenant

    def get(self, id: str | int) -> Tenant:
        """Raises ``NotFound``."""
        id = read_tenant_id(id, "id")
        if self._dry_run or not (tenant := self._stores.tenants.get(id)).stored:
            raise NotFound(unknown_tenant_text(id))
        return tenant

    def delete(self, id: str | int) -> bool:
        """Deletes a tenant with its endpoints, and returns whether it existed.

        Its runs and messages that still wait are skipped. People's choices for it stay.
        """
        id = read_tenant_id(id, "id")
        if self._dry_run:
            return False
        endpoints = self._stores.endpoints.of_tenant(id)
        existed = self._stores.tenants.delete(id, by=self._by)
        for each in endpoints:
            self._stores.suppressions.remove("webhook", each.address, by=self._by)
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
