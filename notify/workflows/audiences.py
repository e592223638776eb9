"""Lists the people to whom a broadcast goes, a page at a time.

A broadcast sends one workflow to many people: the subscribers of some topics, plus people listed by
id, minus those it excludes. This module merges these sources in the order of the people's keys
(hashes of their ids), so that one key serves as the cursor. For each person it provides a function
that builds their run, the notification that sends the workflow to that one person. The module
``fan_out`` publishes these runs.
"""

from collections import defaultdict
from collections.abc import Mapping
from datetime import datetime
from functools import cached_property, partial
from typing import Final

from notify.core.directory.person import Person, person_key
from notify.core.family import run_id
from notify.core.notification import Notification
from notify.core.workflows.broadcasts import BroadcastOrigin
from notify.stores.directory.topics import TopicStore
from notify.workflows.fan_out import AudienceMember, AudiencePage

# Extra subscribers to read per topic, because hashes are not spread exactly evenly.
_MARGIN: Final = 10


class PeopleAudience:
    """Reads the people of a broadcast, a page at a time.

    A member's key is the hash of their id. Each person is one member, however many of the topics
    they follow.
    """

    def __init__(self, broadcast: Notification, topics: TopicStore) -> None:
        self._broadcast = broadcast
        self._store = topics
        self._topics: list[str] = broadcast.broadcast["topics"]
        self._listed: list[str] = broadcast.broadcast["people"]

    @cached_property
    def _sizes(self) -> dict[str, int]:
        return dict(zip(self._topics, self._store.sizes(self._topics), strict=True))

    @property
    def size(self) -> int:
        """An upper bound of the number of people: somebody in two topics counts twice."""
        return sum(self._sizes.values()) + len(self._listed)

    def page(self, after: str, limit: int, due: datetime) -> AudiencePage:
        """Returns up to ``limit`` members whose keys follow ``after``.

        Subscriptions made after ``due``, the time at which the broadcast was due, do not count. An
        excluded person is listed too, but without the function that builds a run.
        """
        # Read from each topic in proportion to its size. Hashes are spread evenly, so each list
        # then ends at about the same key.
        total = self.size
        limits = {topic: limit * n // total + _MARGIN for topic, n in self._sizes.items() if n}
        found = self._store.subscribers(limits, after)
        listed = {key: id for id in self._listed if (key := person_key(id)) > after}
        ids, topics = dict(listed), defaultdict[str, list[str]](list)
        for key, subscription in (each for subscribers in found for each in subscribers.items()):
            if subscription.since <= due and key not in listed:
                ids[key] = subscription.id
                topics[key].append(subscription.topic)

        # End the page where the first truncated list ends, since subscribers of that topic may be
        # missing beyond that key.
        ends = [max(each) for each, n in zip(found, limits.values(), strict=True) if len(each) == n]
        keys = sorted(ids)
        ends += keys[limit - 1 : limit] if len(keys) > limit else []
        end, excluded = min(ends, default=None), set(self._broadcast.broadcast["excluded"])
        members = [
            AudienceMember(
                key, None if key in excluded else partial(self._run, key, ids[key], topics[key])
            )
            for key in keys
            if end is None or key <= end
        ]
        return AudiencePage(members, end)

    def former_members(self, people: Mapping[str, Person]) -> list[AudienceMember]:
        """Returns members for people who were in the audience earlier, to rebuild their lost runs.

        ``people`` maps keys to people. They may have unsubscribed since, which each run checks for
        itself. Somebody whose id was erased is left out.
        """
        listed, members = {person_key(id): id for id in self._listed}, []
        for key, person in people.items():
            id = listed.get(key) or person.id
            if id := id or next((each.id for each in self._store.topics_of(key, limit=1)), ""):
                topics = [] if key in listed else self._topics
                members.append(AudienceMember(key, partial(self._run, key, id, topics)))
        return members

    def _run(
        self, key: str, id: str, topics: list[str], priority: str, via: BroadcastOrigin
    ) -> Notification:
        return self._broadcast.evolve(
            id=run_id(self._broadcast.id, key),
            recipient=id,
            priority=priority,
            broadcast={},
            via=via.to_dict() | {"topics": topics},
        )
