"""The pause of a queue whose event loop loses, or turns round, what it was told."""

import threading
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from notify.delivery import pause as pauses
from notify.delivery.pause import QueuePause
from notify.delivery.providers import Consuming
from tests.waiting import eventually

QUEUE = "notify.sms.normal"


class FakeConsumer:
    """Celery's consumer; what its event loop is told waits until a turn."""

    def __init__(self) -> None:
        self.told: list[Callable[[], Any]] = []
        self.consuming = True
        self.fetched = 0
        self.connection = SimpleNamespace(connected=True)
        self.app = SimpleNamespace(amqp=SimpleNamespace(queues=self))

    def call_soon(self, act: Callable[..., Any], *arguments: Any) -> None:
        self.told.append(partial(act, *arguments))

    def turn(self) -> None:
        told, self.told = self.told, []
        for act in told:
            act()

    def add_task_queue(self, _: str) -> None:
        self.consuming = True

    def cancel_task_queue(self, _: str) -> None:
        assert self.connection.connected
        self.consuming = False

    def deselect(self, _: str) -> None:
        self.consuming = False

    def take_one(self, _: str) -> None:
        self.fetched += 1


class Stand:
    """A pause, and how far the queue may be open."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(pauses, "_LOOK_EVERY", 0.01)
        self.opening = Consuming.NOTHING
        self.stopping = threading.Event()
        self.pause = QueuePause(QUEUE, lambda: (self.opening, "why"), self.stopping)
        self.pause.consumer = self.consumer = FakeConsumer()

    def until(self, true: Callable[[], Any], what: str) -> None:
        def turned() -> Any:
            self.consumer.turn()
            return true()

        eventually(turned, what)

    def until_told(self) -> None:
        eventually(lambda: self.consumer.told, "something for the loop")


@pytest.fixture
def stand(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stand]:
    stand = Stand(monkeypatch)
    yield stand
    stand.stopping.set()


def test_what_the_loop_loses_it_is_told_again(stand: Stand) -> None:
    stand.pause.begin("Redis is away")
    assert not stand.consumer.consuming
    stand.opening = Consuming.EVERYTHING
    stand.until_told()
    stand.consumer.told.clear()
    stand.until(lambda: stand.consumer.consuming, "that it consumes")
    assert stand.pause.reason == ""


def test_an_opening_that_came_too_late_opens_nothing(stand: Stand) -> None:
    stand.pause.begin("Redis is away")
    stand.opening = Consuming.EVERYTHING
    stand.until_told()
    late = stand.consumer.told[0]
    stand.until(lambda: stand.consumer.consuming, "that it consumes")
    stand.opening = Consuming.NOTHING
    stand.pause.begin("Redis is away again")
    late()
    assert (bool(stand.pause.reason), stand.consumer.consuming) == (True, False)


def test_one_message_at_a_time_is_fetched_for_a_trial(stand: Stand) -> None:
    stand.pause.begin("no provider")
    stand.opening = Consuming.ONE_ON_TRIAL
    stand.until(lambda: stand.consumer.fetched, "a message")
    stand.pause.on_trial = True
    fetched = stand.consumer.fetched
    for _ in range(3):
        stand.until_told()
        stand.consumer.turn()
    assert (stand.consumer.fetched, stand.consumer.consuming) == (fetched, False)
    stand.pause.on_trial = False
    stand.until(lambda: stand.consumer.fetched > fetched, "the next one")


def test_without_a_connection_the_next_one_does_not_consume_it(stand: Stand) -> None:
    stand.consumer.connection.connected = False
    stand.pause.begin("Redis is away")
    assert not stand.consumer.consuming


def test_a_worker_that_stops_consumes_nothing_more(stand: Stand) -> None:
    stand.pause.begin("Redis is away")
    stand.opening = Consuming.EVERYTHING
    stand.until_told()
    stand.stopping.set()
    stand.consumer.turn()
    assert not stand.consumer.consuming
