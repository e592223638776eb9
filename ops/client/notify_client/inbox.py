"""People's in-app inboxes."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final
from uuid import UUID

from notify_client.errors import NotFound
from notify_client.people import person_path
from notify_client.results import JsonValue
from notify_client.transport import Reply, Transport

_IDS_PER_REQUEST: Final = 100


@dataclass(frozen=True, kw_only=True)
class InboxItem(JsonValue):
    """One notification in an inbox. ``title`` and ``body`` are plain text, never HTML."""

    id: str
    at: datetime
    body: str
    title: str | None = None
    link: str | None = None
    data: Any = None
    category: str | None = None
    tenant: str | None = None
    read_at: datetime | None = None
    archived_at: datetime | None = None


@dataclass(frozen=True, kw_only=True)
class InboxPage:
    """Items, newest first. ``unread`` counts the whole inbox, and ``next`` is a cursor."""

    items: tuple[InboxItem, ...]
    unread: int
    next: str | None
    etag: str


class Inbox:
    """``Client.inbox``. The key needs the scope ``people``; ``person`` is always a person's id.

    A ``tenant`` limits a method to that tenant's items; ``with_general`` adds those without one.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def list(
        self,
        person: str | int | UUID,
        *,
        cursor: str | None = None,
        limit: int = 20,
        unread: bool = False,
        archived: bool = False,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> InboxPage:
        """Returns the newest items that are not archived, or only unread or archived ones.

        ``cursor`` is the ``next`` of the previous page.
        """
        query = {"cursor": cursor, "limit": limit, "unread": unread, "archived": archived}
        return _page(
            self._call("GET", person, "inbox", query=query | inbox_part(tenant, with_general))
        )

    def poll(
        self,
        person: str | int | UUID,
        etag: str,
        *,
        limit: int = 20,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> InboxPage | None:
        """Returns the first page, or None if it still has this ``etag``."""
        reply = self._call(
            "GET",
            person,
            "inbox",
            query={"limit": limit} | inbox_part(tenant, with_general),
            etag=etag,
        )
        return None if reply.json is None else _page(reply)

    def unread_count(
        self,
        person: str | int | UUID,
        *,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> int:
        """Returns the number of unread items."""
        return self.list(person, limit=0, tenant=tenant, with_general=with_general).unread

    def mark_read(self, person: str | int | UUID, ids: Iterable[str]) -> int:
        """Marks items as read, and returns how many were unread. Unknown ids are ignored.

        A workflow that waits for one of them to be read ends.
        """
        return self._mark_each(person, "read", ids)

    def mark_all_read(
        self,
        person: str | int | UUID,
        *,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> int:
        """Like ``mark_read``, for all of the person's items."""
        return self._mark(person, "read", {"all": True}, **inbox_part(tenant, with_general))

    def archive(self, person: str | int | UUID, ids: Iterable[str]) -> int:
        """Marks items as read, and moves them to the archived list. Returns how many were moved."""
        return self._mark_each(person, "archive", ids)

    def unarchive(self, person: str | int | UUID, ids: Iterable[str]) -> int:
        """Brings archived items back, as read ones. Returns how many were moved."""
        return self._mark_each(person, "unarchive", ids)

    def delete(self, person: str | int | UUID, ids: Iterable[str]) -> int:
        """Deletes items that this application has sent, and returns how many the inbox had.

        An item that is still on its way is not counted, and is dropped when it arrives.
        """
        return self._mark_each(person, "delete", ids)

    def url(
        self,
        person: str | int | UUID,
        *,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> str:
        """Returns the URL at which the person's browser can use the inbox for a limited time."""
        url: str | None = self._call(
            "POST", person, "links", query=inbox_part(tenant, with_general)
        ).json.get("inbox_url")
        if url is None:
            raise NotFound("The channel inbox is not configured")
        return url

    def _mark_each(self, person: str | int | UUID, action: str, ids: Iterable[str]) -> int:
        wanted = [ids] if isinstance(ids, str) else [*ids]
        return sum(
            self._mark(person, action, {"ids": wanted[start : start + _IDS_PER_REQUEST]})
            for start in range(0, len(wanted), _IDS_PER_REQUEST)
        )

    def _mark(
        self, person: str | int | UUID, action: str, content: Mapping[str, Any], **query: Any
    ) -> int:
        body = json.dumps(content).encode()
        return int(
            self._call("POST", person, f"inbox/{action}", body=body, query=query).json["changed"]
        )

    def _call(self, method: str, person: str | int | UUID, path: str, **content: Any) -> Reply:
        path, transport = f"{person_path(person)}/{path}", self._transport
        return transport.retrying(lambda: transport.request(method, path, **content))


def _page(reply: Reply) -> InboxPage:
    items = tuple(map(InboxItem.from_json, reply.json["items"]))
    return InboxPage(
        items=items, unread=reply.json["unread"], next=reply.json["next"], etag=reply.etag
    )


def inbox_part(tenant: str | int | UUID | None, with_general: bool) -> dict[str, Any]:
    """The query for a part of an inbox."""
    return {"tenant": tenant, "with_general": with_general or None}
