"""Broadcasts: one workflow sent to the subscribers of topics, and to people listed by id.

A broadcast is a notification on the channel ``person`` whose field ``broadcast`` describes its
audience. A worker fans it out, one page at a time, into runs: one notification for each person,
which in turn produces messages such as an SMS or an email.

This module validates the audience, and defines the field ``via``. The broadcast, its runs and their
messages carry that field, which says when the broadcast was due and how a person was found. A
person's key is the hash of their id.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, Self

from notify.core.directory.person import Person, person_key
from notify.core.fields.recipient_syntax import person_id_problem, person_id_text
from notify.core.time.times import read_time
from notify.errors import InvalidNotification

TOPIC: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:@=+~-]{0,127}")
MAX_TOPICS: Final = 100
MAX_LISTED: Final = 1000
"""The most ids in a broadcast's ``people`` or ``exclude``, or in one change of a topic."""
MAX_BROADCAST_ID: Final = 80
LARGE_AUDIENCE: Final = 500
"""A broadcast to more people uses the bulk queues."""
LEFT_TEXT: Final = "the person has left the topic"
TOO_OLD: Final = "it was due more than send.retention ago, so some people could get it twice"

_KEY: Final = re.compile(r"[0-9a-f]{32}")
_RATE: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}:[^:]{1,64}")


def read_topic(topic: Any, field: str = "topic") -> str:
    """Validates and returns a topic's name. Raises ``InvalidNotification``."""
    if not isinstance(topic, str) or not TOPIC.fullmatch(topic):
        problem = (
            "must be 1 to 128 letters, digits or characters of _.:@=+~-, a letter or digit first,"
            " such as doc:7"
        )
        raise InvalidNotification(field, problem)
    return topic


def read_ids(field: str, ids: Any) -> list[str]:
    """Returns people's ids without repeats. Raises ``InvalidNotification``."""
    read = [*map(person_id_text, _as_list(field, ids, MAX_LISTED))]
    for number, id in enumerate(read, 1):
        if (
            problem := person_id_problem(id)
            if isinstance(id, str)
            else "must be text or an integer"
        ):
            raise InvalidNotification(f"{field}.{number}", problem)
    return [*dict.fromkeys(read)]


def read_audience(audience: Any) -> dict[str, Any]:
    """Checks the field ``broadcast``, and returns its stored form. Raises ``InvalidNotification``.

    The stored form has ``topics`` and ``people``. The ids in ``exclude`` are stored as hashes, in
    ``excluded``. ``rate`` names the rate limit of the API key that has sent the broadcast.
    """
    known = {"topics", "people", "exclude", "excluded", "rate"}
    if not isinstance(audience, Mapping) or not audience.keys() <= known:
        raise InvalidNotification("broadcast", "must be an object with topics, people and exclude")
    topics = _as_list("topics", audience.get("topics", ()), MAX_TOPICS)
    excluded = _as_list("exclude", audience.get("excluded", ()), MAX_LISTED)
    rate = audience.get("rate")
    if not all(_matches(_KEY, each) for each in excluded) or (rate and not _matches(_RATE, rate)):
        raise InvalidNotification("broadcast", "is not as Notify writes it")
    excluded += map(person_key, read_ids("exclude", audience.get("exclude", ())))
    return {
        "topics": sorted({read_topic(each, f"topics.{n}") for n, each in enumerate(topics, 1)}),
        "people": sorted(read_ids("people", audience.get("people", ()))),
        "excluded": sorted(set(excluded)),
        **({"rate": rate} if rate else {}),
    }


def listed_keys(audience: Any) -> tuple[str, ...]:
    """The hashes of the people whom a stored ``broadcast`` lists."""
    people = audience.get("people") if isinstance(audience, dict) else None
    return tuple(person_key(str(each)) for each in people) if isinstance(people, list) else ()


def without_people(audience: Any, keys: Iterable[str]) -> Any:
    """A stored ``broadcast`` without the listed people who have these hashes."""
    if not (listed := listed_keys(audience)):
        return audience
    erased, people = set(keys), zip(audience["people"], listed, strict=True)
    return audience | {"people": [id for id, key in people if key not in erased]}


@dataclass(frozen=True, kw_only=True, slots=True)
class FanOutProgress:
    """How far a broadcast has got. Its audience is walked in the order of the members' keys."""

    after: str = ""
    """The cursor: the key of the last member of the audience who has been processed."""
    published: int = 0
    excluded: int = 0
    audience: int = 0
    """An upper bound of the audience's size when the broadcast began. Somebody in two topics counts
    twice."""
    due: str = ""
    """The time at which the broadcast was first due. A repeated request must not change this time,
    because it decides which subscribers get the broadcast."""
    moved: bool = False
    """Whether the broadcast's runs were moved to the bulk queues, to be fair to other senders."""

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> Self:
        """Reads the JSON form.

        Ignores unknown fields. Raises ``ValueError``, ``TypeError`` or ``AttributeError``.
        """
        kinds = {name: type(default) for name, default in asdict(cls()).items()}
        return cls(**{name: kinds[name](values[name]) for name in kinds if name in values})


@dataclass(frozen=True, kw_only=True, slots=True)
class BroadcastOrigin:
    """The parsed field ``via``, which describes the broadcast that a notification belongs to.

    The field is left out of the hashes by which duplicate notifications are recognized.
    """

    due: datetime
    """When the broadcast was due. People who have subscribed after this time do not get it."""
    topics: tuple[str, ...] = ()
    """The topics through which a run's person was found; empty if the person was listed by id."""
    urgent: bool = False
    """Whether the broadcast was urgent before a large audience moved it to the bulk queues."""
    progress: FanOutProgress | None = None
    """The progress of the fan-out. Only the broadcast has this, and not its runs or messages."""

    def to_dict(self) -> dict[str, Any]:
        values = {
            "due": self.due.isoformat(),
            "topics": [*self.topics],
            "urgent": self.urgent,
            "progress": self.progress and asdict(self.progress),
        }
        return {name: value for name, value in values.items() if value}

    @classmethod
    def from_dict(cls, values: Any) -> "BroadcastOrigin":
        """Parses the field ``via``. Raises ``InvalidNotification``."""
        try:
            topics = _as_list("via", values.get("topics", ()), MAX_TOPICS)
            via = _read_via(values["due"], values.get("urgent") is True, *topics)
            progress = values.get("progress")
            return replace(via, progress=FanOutProgress.from_dict(progress)) if progress else via
        except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
            raise InvalidNotification("via", "is not as Notify writes it") from None

    def still_leads_to(self, person: Person, subscribed: Mapping[str, datetime]) -> bool:
        """Whether the person was listed, or has followed one of the topics ever since ``due``.

        ``subscribed`` has the time at which the person subscribed to each topic. A subscription
        from before the person's erasure does not count. Such a subscription can still exist if
        release 0.3 did the erasure.
        """
        times = (subscribed[each] for each in self.topics if each in subscribed)
        return not self.topics or any(
            at <= self.due and not person.erased_since(at) for at in times
        )


@lru_cache(maxsize=64, typed=True)
def _read_via(due: Any, urgent: bool, *topics: Any) -> BroadcastOrigin:
    """Builds a ``BroadcastOrigin`` from the parts of ``via``, and caches the result.

    Most runs and messages of a broadcast have the same ``via``, and each is read often.
    """
    if (time := read_time(due)) is None:
        raise ValueError
    return BroadcastOrigin(
        due=time, topics=tuple(read_topic(each, "via") for each in topics), urgent=urgent
    )


def _as_list(field: str, items: Any, limit: int) -> list[Any]:
    if isinstance(items, str | bytes | Mapping) or not isinstance(items, Iterable):
        raise InvalidNotification(field, "must be a list")
    if len(listed := [*items]) > limit:
        raise InvalidNotification(field, f"must have at most {limit} items")
    return listed


def _matches(pattern: re.Pattern[str], value: Any) -> bool:
    return isinstance(value, str) and pattern.fullmatch(value) is not None
