"""Fires schedules under a test's control."""

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from notify.core import deadletter
from notify.core.notification import Notification
from notify.errors import NotifyError
from notify.runtime.telemetry.metrics import BeatMetrics
from notify.runtime.telemetry.systemd import Reporter
from notify.schedules.beat.dispatch import Dispatcher
from notify.schedules.beat.scheduler import Scheduler, beat_app
from notify.schedules.schedule import read_schedule
from notify.schedules.store import Schedules
from notify.stores.broker import Outgoing, Publisher, PublishResult
from notify.stores.broker.topology import DEAD

PHONE = "+491701234567"
HOUR = timedelta(hours=1)


class FakeBroker:
    """Keeps what is published; ``answer`` says what the broker makes of each notification."""

    def __init__(self) -> None:
        self.taken: list[Notification] = []
        self.letters: list[deadletter.DeadLetter] = []
        self.answer: Callable[[Notification], NotifyError | None] = lambda _: None

    def publish_many(self, items: Iterable[Outgoing], **_: object) -> Iterator[PublishResult]:
        for item in items:
            if item.exchange == DEAD:
                self.letters.append(deadletter.decode(item.message.body))
                yield PublishResult(key=item.key)
                continue
            notification = Notification.from_dict(json.loads(item.message.body)[1]["notification"])
            error = self.answer(notification)
            if error is None:
                self.taken.append(notification)
            yield PublishResult(key=item.key, error=error)


class Rig:
    """Schedules that were stored some hours ago, and the beat that fires them now."""

    def __init__(self, schedules: Schedules) -> None:
        self.schedules = schedules
        self.broker = FakeBroker()
        self.scheduler = self.another()

    def another(self) -> Scheduler:
        return Scheduler(
            beat_app(self.schedules.settings),
            settings=self.schedules.settings,
            reporter=Reporter(),
            max_interval=1.0,
        )

    def put(self, name: str, *, since: timedelta = HOUR, **values: Any) -> datetime:
        """Stored so long ago; when it was due first."""
        now = datetime.now(UTC)
        content = {"channel": "sms", "recipient": PHONE, "body": "Hello"}
        given = (
            content | ({} if {"every", "cron", "at"} & values.keys() else {"every": 3600}) | values
        )
        templates = self.schedules.templates
        made = read_schedule(self.schedules.settings, templates, name, given, now=now - since)
        assert self.schedules.put([made], now=now - since) == [True]
        first = made.next_after(now - since)
        assert first is not None
        return first

    def tick(self) -> list[str]:
        """The ids that it published."""
        before = len(self.broker.taken)
        self.scheduler.tick()
        return [each.id for each in self.broker.taken[before:]]

    def tick_at(self, now: datetime) -> None:
        """Makes one round of firings and one of records, as a beat would at that time."""
        with (
            Schedules(self.schedules.settings) as schedules,
            closing(Dispatcher(schedules, BeatMetrics())) as dispatcher,
        ):
            dispatcher.fire(schedules.due(now).names, now)
            dispatcher.record(schedules.due(now).failed, now)

    def due(self, name: str) -> None:
        """It need not be waited for."""
        redis = self.schedules.redis
        redis.zadd(f"{self.schedules.prefix}:schedule", {self.schedules.prefix + name: 1}, xx=True)


@pytest.fixture
def rig(schedules: Schedules, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    made = Rig(schedules)
    monkeypatch.setattr(Publisher, "publish_many", made.broker.publish_many)
    yield made
    made.scheduler.close()


def id_of(name: str, planned: datetime) -> str:
    return f"schedule:{name}:{planned:%Y%m%dT%H%M%SZ}"
