"""Waiting for the archiver to store dead letters."""

from notify.core.deadletter import encode
from notify.core.message import Message
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.stores.archive.rabbit import Rabbit
from tests.support.archive.dead_letters import NOW, dead
from tests.support.waiting import eventually

ALL = DeadLetterFilter(limit=None)


def letters(number: int, prefix: str = "n") -> list[Message]:
    return [encode(dead(f"{prefix}-{n}"), now=NOW) for n in range(number)]


def until_archived(store: DeadLetterStore, number: int, seconds: float = 20) -> None:
    eventually(lambda: store.count(ALL) >= number, f"{number} archived", seconds)


def until_empty(rabbit: Rabbit) -> None:
    eventually(lambda: rabbit.ready() == 0, "the queue of the dead is empty")
