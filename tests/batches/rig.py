"""An engine on a real database, with a broker that confirms in any order and can be killed."""

import json
import random
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from threading import Event

from notify.batches import Batch, Row
from notify.batches.batch import this_process
from notify.batches.engine import BatchEngine, Options
from notify.batches.engine import Rows as Reading
from notify.batches.publishing import publish_with
from notify.batches.store import BatchStore, StoredRow
from notify.client import Client, Sent
from notify.core.notification import Notification
from notify.errors import NotifyError
from tests.support.deployment import sms


class Killed(BaseException):
    """As SIGKILL: nothing runs after it."""


def gone(run: str = "") -> str:
    """An owner that was killed: another process has its number now."""
    return json.dumps(json.loads(this_process(run)) | {"started": 1})


class KillableStore(BatchStore):
    """A database that a killed process does not reach any more."""

    dead = False

    def save(
        self, batch: Batch, rows: Sequence[StoredRow] = (), done: Collection[int] = ()
    ) -> str | None:
        if self.dead:
            raise Killed
        return super().save(batch, rows, done)

    def release(self, batch: Batch, state: str = "") -> bool:
        if self.dead:
            raise Killed
        return super().release(batch, state)


@dataclass
class Broker(Client):
    """Confirms in an order of chance; ``refuse`` says what an id gets instead."""

    chance: random.Random = field(default_factory=lambda: random.Random(1))
    published: Counter[str] = field(default_factory=Counter)
    refuse: Callable[[str], NotifyError | None] = lambda _id: None
    lives: int = -1
    store: KillableStore | None = None

    def send_many(
        self, notifications: Iterable[Notification], *, window: int = 500
    ) -> Iterator[Sent]:
        waiting: list[str] = []
        for item in notifications:
            self._publish(item.id)
            waiting.append(item.id)
            while waiting and (len(waiting) >= window or self.chance.random() < 0.4):
                yield self._answer(waiting)
        while waiting:
            yield self._answer(waiting)

    def _publish(self, id: str) -> None:
        if self.lives == 0:
            assert self.store
            self.store.dead = True
            raise Killed
        self.lives -= 1
        if self.refuse(id) is None:
            self.published[id] += 1

    def _answer(self, waiting: list[str]) -> Sent:
        id = waiting.pop(self.chance.randrange(len(waiting)))
        return Sent(id=id, error=self.refuse(id))


@dataclass(frozen=True)
class Rows:
    """``count`` rows, with gaps in their numbers and some that are wrong."""

    name: str
    count: int
    wrong: frozenset[int] = frozenset()

    def numbers(self) -> list[int]:
        return [3 * n for n in range(1, self.count + 1)]

    def good(self) -> set[str]:
        return {f"{self.name}:{n}" for n in self.numbers() if n not in self.wrong}

    def __call__(self, after: int) -> Iterator[Row]:
        for number in self.numbers():
            if number <= after:
                continue
            if number in self.wrong:
                yield Row(number=number, problem="is wrong")
            else:
                yield Row(number=number, notification=sms(id=f"{self.name}:{number}"))


@dataclass
class Clock:
    """Moves when somebody sleeps."""

    now: float = 0.0
    slept: list[float] = field(default_factory=list)

    def __call__(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        self.now += seconds


@dataclass
class Run:
    """One run of a batch, by a process of which nobody knows later whether it lives."""

    url: str
    name: str
    rows: Reading
    broker: Broker = field(default_factory=Broker)
    window: int = 10
    rate: float = 0.0
    watch: Callable[[Batch], None] = lambda _: None
    stop: Event = field(default_factory=Event)
    store: type[KillableStore] = KillableStore

    def __post_init__(self) -> None:
        self.batches = self.broker.store = self.store(self.url)
        self.batches.create()
        self.batches.add(Batch(name=self.name, rate=self.rate))
        batch = self.batches.take(self.name, gone(f"{id(self)}"), self.window)
        assert batch is not None
        self.clock = Clock()
        self.engine = BatchEngine(
            self.batches,
            batch,
            self.rows,
            publish_with(self.broker, batch),
            Options(
                watch=self.watch,
                stop=self.stop,
                window=self.window,
                patience=60.0,
                clock=self.clock,
                sleep=self.clock.sleep,
            ),
        )

    def go(self) -> Batch:
        """The batch as it is afterwards, whatever happened."""
        try:
            self.engine.run()
        finally:
            self.batches.close()
        return stored(self.url, self.name)


def stored(url: str, name: str) -> Batch:
    store = BatchStore(url)
    try:
        return store.get(name)
    finally:
        store.close()
