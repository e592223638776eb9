"""The topics of ``FakeClient``."""

from collections.abc import Mapping
from typing import Any

from notify_client.fake_checks import check_topic


class FakeTopics:
    """Responds to requests below ``/topics``."""

    def __init__(self) -> None:
        self._subscriptions: set[tuple[str, str]] = set()

    def respond(self, method: str, topic: str, content: Mapping[str, Any]) -> Any:
        check_topic(topic)
        if method == "GET":
            return {"subscribers": [{"id": id} for id in self._subscribers(topic)], "next": None}
        leaving = self._subscribers(topic) if method == "DELETE" else content.get("remove", ())
        added = {(topic, id) for id in content.get("add", ())} - self._subscriptions
        removed = {(topic, id) for id in leaving} & self._subscriptions
        self._subscriptions = (self._subscriptions | added) - removed
        return {"added": len(added), "removed": len(removed)}

    def of_person(self, person: str) -> dict[str, Any]:
        topics = sorted(topic for topic, id in self._subscriptions if id == person)
        return {"topics": [{"topic": each} for each in topics], "next": None}

    def erase(self, person: str) -> None:
        self._subscriptions = {each for each in self._subscriptions if each[1] != person}

    def audience(self, broadcast: Mapping[str, Any]) -> set[str]:
        """Everybody whom a broadcast names, with those whom it excludes."""
        followers = (id for each in broadcast.get("topics", ()) for id in self._subscribers(each))
        return {*followers, *map(str, broadcast.get("people", ()))}

    def _subscribers(self, name: str) -> list[str]:
        return sorted(id for topic, id in self._subscriptions if topic == name)
