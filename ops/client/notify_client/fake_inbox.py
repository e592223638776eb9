"""The inboxes of ``FakeClient``."""

import json
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any

from notify_client.transport import Reply


class FakeInbox:
    """Responds to requests below ``/people/ID/inbox``. ``full_id`` adds the application's name."""

    def __init__(self, full_id: Callable[[str], str]) -> None:
        self._full_id = full_id
        self._items: dict[str, list[dict[str, Any]]] = {}
        self._numbers: dict[str, int] = {}
        self._deleted: set[tuple[str, str]] = set()

    def add(self, id: str, new: Mapping[str, Any]) -> None:
        """Stores a notification at once. Its template, if it has one, is not rendered."""
        if (new["recipient"], id) in self._deleted:
            return
        item = {"id": id, "at": datetime.now(UTC).isoformat(), "title": new.get("subject")}
        item |= {"body": new.get("body", ""), "link": new.get("link"), "data": new.get("data")}
        item["tenant"] = None if new.get("tenant") is None else str(new["tenant"])
        self._numbers[id] = len(self._numbers)
        marks = {"read_at": None, "archived_at": None}
        self._items.setdefault(new["recipient"], []).insert(0, item | marks)

    def page(self, person: str, query: Mapping[str, Any], etag: str) -> Reply:
        items, limit = self._part(person, query), query["limit"]
        # A cursor is the id of the previous page's last item, which may be deleted by now.
        before = self._numbers.get(query.get("cursor") or "", len(self._numbers))
        found = [
            each
            for each in items
            if self._numbers[each["id"]] < before
            and bool(each["archived_at"]) == bool(query.get("archived"))
            and not (query.get("unread") and each["read_at"])
        ]
        page = {
            "items": found[:limit],
            "unread": sum(not each["read_at"] for each in items),
            "next": found[limit - 1]["id"] if 0 < limit < len(found) else None,
        }
        tag = sha256(json.dumps(page).encode()).hexdigest()
        return Reply(None if tag == etag else page, 0.0, tag)

    def mark(
        self, person: str, action: str, content: Mapping[str, Any], query: Mapping[str, Any]
    ) -> dict[str, int]:
        mark, now = "read_at" if action == "read" else "archived_at", datetime.now(UTC).isoformat()
        ids = {*map(self._full_id, content.get("ids", ()))}
        is_undoing = action == "unarchive"
        changed = [
            each
            for each in self._part(person, query)
            if bool(each[mark]) == is_undoing and (content.get("all") or each["id"] in ids)
        ]
        for each in changed:
            each.update({"read_at": each["read_at"] or now, mark: None if is_undoing else now})
        return {"changed": len(changed)}

    def delete(self, person: str, ids: Iterable[str]) -> dict[str, int]:
        self._deleted.update((person, self._full_id(id)) for id in ids)
        items = self._items.get(person, [])
        self._items[person] = [each for each in items if (person, each["id"]) not in self._deleted]
        return {"changed": len(items) - len(self._items[person])}

    def erase(self, person: str) -> None:
        self._items.pop(person, None)

    def _part(self, person: str, query: Mapping[str, Any]) -> list[dict[str, Any]]:
        items, tenant = self._items.get(person, []), query.get("tenant")
        shown = [str(tenant), None] if query.get("with_general") else [str(tenant)]
        return [each for each in items if tenant is None or each["tenant"] in shown]
