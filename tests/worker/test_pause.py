"""The pause of a queue whose event loop loses, or turns round, what it was told."""

import threading
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from notify.delivery.health import Consuming
from notify.worker.pause import QueuePause
from tests.support.waiting import eventually

pytestmark = pytest.mark.essential

QUEUE = "notify.sms.normal"


class FakeConsumer:
    """Celery's consumer; what its event loop is told waits until a turn."""

    def __init__(self) -> None:
        self.callbacks: list[Callable[[], Any]] = []
        self.consuming = True
        self.fetched = 0
        self.connection = SimpleNamespace(connected=True)
        self.app = SimpleNamespace(amqp=SimpleNamespace(queues=self))

    def call_soon(self, act: Callable[..., Any], *arguments: Any) -> None:
        self.callbacks.append(partial(act, *arguments))

    def turn(self) -> None:
        callbacks, self.callbacks = self.callbacks, []
        for act in callbacks:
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


class QuickEvent(threading.Event):
    """Shortens the wait between two checks."""

    def wait(self, timeout: float | None = None) -> bool:
        return super().wait(0.01)


class Harness:
    """A pause, and how far the queue may be open."""

    def __init__(self) -> None:
        self.allowed = Consuming.NOTHING
        self.stopping = QuickEvent()
        self.pause = QueuePause(QUEUE, lambda: (self.allowed, "why"), self.stopping)
        self.pause.consumer = self.consumer = FakeConsumer()

    def until(self, true: Callable[[], Any], what: str) -> None:
        def turned() -> Any:
            self.consumer.turn()
            return true()

        eventually(turned, what)

    def until_scheduled(self) -> None:
        eventually(lambda: self.consumer.callbacks, "something for the loop")


@pytest.fixture
def harness() -> Iterator[Harness]:
    harness = Harness()
    yield harness
    harness.stopping.set()


def test_what_the_loop_loses_it_is_told_again(harness: Harness) -> None:
    harness.pause.begin("Redis is away")
    assert not harness.consumer.consuming
    harness.allowed = Consuming.EVERYTHING
    harness.until_scheduled()
    harness.consumer.callbacks.clear()
    harness.until(lambda: harness.consumer.consuming, "that it consumes")
    assert harness.pause.reason == ""


def test_an_opening_that_came_too_late_opens_nothing(harness: Harness) -> None:
    harness.pause.begin("Redis is away")
    harness.allowed = Consuming.EVERYTHING
    harness.until_scheduled()
    late = harness.consumer.callbacks[0]
    harness.until(lambda: harness.consumer.consuming, "that it consumes")
    harness.allowed = Consuming.NOTHING
    harness.pause.begin("Redis is away again")
    late()
    assert (bool(harness.pause.reason), harness.consumer.consuming) == (True, False)


def test_one_message_at_a_time_is_fetched_for_a_trial(harness: Harness) -> None:
    harness.pause.begin("no provider")
    harness.allowed = Consuming.ONE_ON_TRIAL
    harness.until(lambda: harness.consumer.fetched, "a message")
    harness.pause.on_trial = True
    fetched = harness.consumer.fetched
    for _ in range(3):
        harness.until_scheduled()
        harness.consumer.turn()
    assert (harness.consumer.fetched, harness.consumer.consuming) == (fetched, False)
    harness.pause.on_trial = False
    harness.until(lambda: harness.consumer.fetched > fetched, "the next one")


def test_without_a_connection_the_next_one_does_not_consume_it(harness: Harness) -> None:
    harness.consumer.connection.connected = False
    harness.pause.begin("Redis is away")
    assert not harness.consumer.consuming


def test_a_worker_that_stops_consumes_nothing_more(harness: Harness) -> None:
    harness.pause.begin("Redis is away")
    harness.allowed = Consuming.EVERYTHING
    harness.until_scheduled()
    harness.stopping.set()
    harness.consumer.turn()
    assert not harness.consumer.consuming
