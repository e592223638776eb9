"""``Inbox``: lists, marks and deletes the items in people's inboxes."""

import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Final, Self

from notify.config import Settings
from notify.core.directory.person import person_key
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.recipient_syntax import person_id_problem, person_id_text
from notify.core.notification import ID_PATTERN
from notify.core.workflows.inbox import DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE, InboxPage, InboxPart
from notify.errors import ConfigError, InvalidInput, InvalidNotification
from notify.stores import Stores
from notify.stores.deleting_items import record_deletion

_MARKED_AT_ONCE: Final = 1000


class PersonInbox:
    """The inbox of the person whose id has the hash ``key``. ``Inbox`` describes the methods.

    With a ``tenant``, it lists, counts and marks only that ``InboxPart``.
    """

    def __init__(
        self, stores: Stores, key: str, tenant: str | None = None, with_general: bool = False
    ) -> None:
        self._part = InboxPart(tenant, with_general) if tenant else None
        self._stores = stores
        self._key = key

    def page(self, *, cursor: str | None, limit: int, unread: bool, archived: bool) -> InboxPage:
        if type(limit) is not int or not 0 <= limit <= MAX_PAGE_SIZE:
            raise InvalidInput(f"must be a whole number from 0 to {MAX_PAGE_SIZE}", field="limit")
        if unread and archived:
            raise InvalidInput(
                "cannot be combined with archived; archived items are read", field="unread"
            )
        return self._stores.inbox.page(
            self._key,
            "unread" if unread else "archived" if archived else "current",
            limit=limit,
            cursor=cursor,
            part=self._part,
        )

    def unread_count(self) -> int:
        return self._stores.inbox.page(self._key, "unread", limit=0, part=self._part).unread

    def mark(self, ids: Iterable[str], *, archive: bool = False) -> int:
        found = self._stores.inbox.runs_of(self._key, _possible_ids(ids), self._part)
        return self._mark(found, archive=archive)

    def unarchive(self, ids: Iterable[str]) -> int:
        found = self._stores.inbox.runs_of(self._key, _possible_ids(ids), self._part)
        return self._announced(self._stores.inbox.unarchive(self._key, found)) if found else 0

    def delete(self, ids: Iterable[str]) -> int:
        wanted = _possible_ids(ids)
        record_deletion(self._stores, self._key, wanted)
        return self._announced(self._stores.inbox.delete(self._key, wanted)) if wanted else 0

    def mark_all_read(self) -> int:
        total = 0
        while True:
            found = self._stores.inbox.unread(self._key, _MARKED_AT_ONCE, self._part)
            total += self._mark(found)
            if len(found) < _MARKED_AT_ONCE:
                return total

    def _mark(self, runs_by_id: Mapping[str, str | None], *, archive: bool = False) -> int:
        # The runs come first. If SQL then fails, the item stays unread and is marked again. In the
        # other order, an item could look read while its workflow goes on to the next step.
        if runs := {*filter(None, runs_by_id.values())}:
            self._stores.runs.mark_read(runs)
            self._stores.digests.mark_read(runs)
        if not runs_by_id:
            return 0
        now = datetime.now(UTC)
        return self._announced(self._stores.inbox.mark(self._key, runs_by_id, now, archive=archive))

    def _announced(self, changed: int) -> int:
        if changed:
            self._stores.inbox_changes.announce([self._key])
        return changed


class Inbox:
    """People's inboxes, for a program that can reach the archive and Redis. Thread-safe.

        with Inbox(settings) as inbox:
            page = inbox.list("u42")
            inbox.mark_read("u42", [item.id for item in page.items])

    ``person`` is always the person's id; an inbox that has received nothing is empty. A ``tenant``
    limits a method to that tenant's items, and ``with_general`` adds those without a tenant.
    Methods raise ``InvalidInput`` and ``Unavailable``, and can safely be repeated.
    """

    def __init__(self, settings: Settings) -> None:
        self._stores = Stores(settings)

    def list(
        self,
        person: str | int,
        *,
        cursor: str | None = None,
        limit: int = DEFAULT_PAGE_SIZE,
        unread: bool = False,
        archived: bool = False,
        tenant: str | int | None = None,
        with_general: bool = False,
    ) -> InboxPage:
        """Returns the newest items that are not archived, or only unread or archived ones.

        ``cursor`` is the ``next`` of the previous page.
        """
        return self._of(person, tenant, with_general).page(
            cursor=cursor, limit=limit, unread=unread, archived=archived
        )

    def unread_count(
        self, person: str | int, *, tenant: str | int | None = None, with_general: bool = False
    ) -> int:
        """Returns the number of the person's unread items."""
        return self._of(person, tenant, with_general).unread_count()

    def mark_read(self, person: str | int, ids: Iterable[str]) -> int:
        """Marks items as read, and returns how many were unread. Unknown ids are ignored.

        A workflow that waits for one of them to be read ends.
        """
        return self._of(person).mark(ids)

    def mark_all_read(
        self, person: str | int, *, tenant: str | int | None = None, with_general: bool = False
    ) -> int:
        """Like ``mark_read``, for all of the person's items."""
        return self._of(person, tenant, with_general).mark_all_read()

    def archive(self, person: str | int, ids: Iterable[str]) -> int:
        """Marks items as read, and moves them to the archived list. Returns how many were moved."""
        return self._of(person).mark(ids, archive=True)

    def unarchive(self, person: str | int, ids: Iterable[str]) -> int:
        """Brings archived items back, as read ones. Returns how many were moved."""
        return self._of(person).unarchive(ids)

    def delete(self, person: str | int, ids: Iterable[str]) -> int:
        """Permanently deletes items, and returns how many of them the inbox had.

        An item that is still on its way is not counted, and is dropped when it arrives.
        """
        return self._of(person).delete(ids)

    def url(
        self, person: str | int, *, tenant: str | int | None = None, with_general: bool = False
    ) -> str:
        """Returns the URL at which the person's browser can use the inbox for a limited time.

        It needs no server. Raises ``ConfigError`` if ``[links]`` is not configured.
        """
        settings = self._stores.settings
        url = settings.links.inbox_url(
            inbox_key(person),
            time.time() + settings.inbox.token_lifetime,
            _tenant_id(tenant),
            with_general,
        )
        if url is None:
            raise ConfigError(["notify.toml: links.url: is required for the URL of an inbox"])
        return url

    def close(self) -> None:
        self._stores.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _of(
        self, person: str | int, tenant: str | int | None = None, with_general: bool = False
    ) -> PersonInbox:
        return PersonInbox(self._stores, inbox_key(person), _tenant_id(tenant), with_general)


def _tenant_id(tenant: str | int | None) -> str | None:
    try:
        return None if tenant is None else read_tenant_id(tenant)
    except InvalidNotification as error:
        raise InvalidInput(error.problem, field=error.field) from None


def inbox_key(person: str | int) -> str:
    """Returns the hash of a person's id. Raises ``InvalidInput``."""
    id = person_id_text(person)
    if problem := person_id_problem(id) if isinstance(id, str) else "must be text or an integer":
        raise InvalidInput(problem, field="person")
    return person_key(id)


def _possible_ids(ids: Iterable[str]) -> list[str]:
    wanted = [ids] if isinstance(ids, str) else list(ids)
    if not all(isinstance(each, str) for each in wanted):
        raise InvalidInput("must be a list of strings", field="ids")
    return [*filter(ID_PATTERN.fullmatch, wanted)]
