"""A broadcast's audience: the subscribers of topics, and the people listed by id."""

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

# So many more of each topic are read than its share of a page, which chance makes uneven.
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
        return sum(self._sizes.values()) + len(self._listed)

    def page(self, after: str, limit: int, due: datetime) -> AudiencePage:
        # Hashes are spread evenly, so these shares reach about equally far.
        total = self.size
        limits = {topic: limit * n // total + _MARGIN for topic, n in self._sizes.items() if n}
        found = self._store.subscribers(limits, after)
        listed = {key: id for id in self._listed if (key := person_key(id)) > after}
        ids, topics = dict(listed), defaultdict[str, list[str]](list)
        for key, subscription in (each for subscribers in found for each in subscribers.items()):
            if subscription.since <= due and key not in listed:
                ids[key] = subscription.id
                topics[key].append(subscription.topic)

        # Beyond the end of a list that was cut short, somebody may be missing.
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
        """Returns people, given by their keys, who were members and may have left since.

        Their runs check the subscriptions. Somebody whose id was erased is left out.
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
