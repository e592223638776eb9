"""``Topics``: who follows what, for Python programs, the command line and the HTTP API."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from notify.core.directory.person import person_key
from notify.core.workflows.broadcasts import read_ids, read_topic
from notify.errors import InvalidNotification
from notify.intake.person_changes import read_person_id
from notify.operations.editor import DirectoryEditor
from notify.stores.directory.topics import Subscription, TopicChange

MAX_PAGE: Final = 1000
_CURSOR: Final = re.compile(r"[0-9a-f]{32}")


@dataclass(frozen=True, kw_only=True, slots=True)
class SubscriptionPage:
    """A page of subscriptions. ``next`` is the cursor of the next page, or None on the last one."""

    subscriptions: tuple[Subscription, ...] = ()
    next: str | None = None


class Topics(DirectoryEditor):
    """The topics that ``Client.broadcast`` can send to. Needs Redis. Thread-safe.

        with Topics(settings) as topics:
            topics.change("doc:7", add=["u42", "u43"])

    A topic exists while it has subscribers, who need not be stored. The arguments and errors are
    those of ``People``.
    """

    def change(
        self, topic: str, *, add: Iterable[str | int] = (), remove: Iterable[str | int] = ()
    ) -> TopicChange:
        """Subscribes and unsubscribes up to 1,000 people each. Returns how many that has changed.

        What waits for somebody only because of this topic is dropped when they leave it.
        """
        topic, added, removed = read_topic(topic), read_ids("add", add), read_ids("remove", remove)
        if not set(added).isdisjoint(removed):
            raise InvalidNotification("remove", "must not have an id that is also in add")
        if self._dry_run:
            return TopicChange()
        changes = [(topic, id, True) for id in added] + [(topic, id, False) for id in removed]
        return self._stores.topics.change(changes, by=self._by)

    def delete(self, topic: str) -> int:
        """Unsubscribes everybody, a page at a time, and returns their number."""
        removed, cursor = 0, None
        while True:
            page = self.subscribers(topic, cursor=cursor, limit=MAX_PAGE)
            removed += self.change(topic, remove=[each.id for each in page.subscriptions]).removed
            if (cursor := page.next) is None:
                return removed

    def count(self, topic: str) -> int:
        """Returns the number of subscribers."""
        topic = read_topic(topic)
        return 0 if self._dry_run else self._stores.topics.sizes([topic])[0]

    def subscribers(
        self, topic: str, *, cursor: str | None = None, limit: int = 100
    ) -> SubscriptionPage:
        """Returns a page of a topic's subscribers, in a fixed order that has no meaning."""
        topic, limit = read_topic(topic), _read_limit(limit)
        if cursor is not None and not (isinstance(cursor, str) and _CURSOR.fullmatch(cursor)):
            raise InvalidNotification("cursor", "must be what the previous page gave as next")
        if self._dry_run:
            return SubscriptionPage()
        (found,) = self._stores.topics.subscribers({topic: limit + 1}, cursor or "")
        following = [*found][limit - 1] if len(found) > limit else None
        return SubscriptionPage(subscriptions=tuple(found.values())[:limit], next=following)

    def of_person(
        self, id: str | int, *, cursor: str | None = None, limit: int = 100
    ) -> SubscriptionPage:
        """Returns a page of a person's subscriptions, in the order of the topics' names."""
        key, limit = person_key(read_person_id(id)), _read_limit(limit)
        after = "" if cursor is None else read_topic(cursor, "cursor")
        found = [] if self._dry_run else self._stores.topics.topics_of(key, after, limit + 1)
        following = found[limit - 1].topic if len(found) > limit else None
        return SubscriptionPage(subscriptions=tuple(found[:limit]), next=following)


def _read_limit(limit: int) -> int:
    if type(limit) is not int or not 1 <= limit <= MAX_PAGE:
        raise InvalidNotification("limit", f"must be a whole number from 1 to {MAX_PAGE}")
    return limit
