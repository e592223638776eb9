"""An archiver in a thread, and stores that misbehave on request."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from notify.archiver.archiver import Archiver, ArchiverOptions
from notify.config import BrokerSettings
from notify.core.deadletter import DeadLetter
from notify.errors import StoreUnavailable
from notify.stores.archive import DeadLetterStore
from tests.support.waiting import eventually


class Running:
    """What a test sees of the archiver that runs for it."""

    def __init__(self, urls: Sequence[str], store: Any, heartbeat: int, **options: Any) -> None:
        self.statuses: list[str] = []
        self.stop = threading.Event()
        settings = BrokerSettings.model_construct(
            urls=tuple(urls), heartbeat=heartbeat, connect_timeout=3.0
        )
        self._archiver = Archiver(
            settings,
            store,
            stop=self.stop,
            on_status=lambda text, _: self.statuses.append(text),
            options=ArchiverOptions(**options),
        )
        self._failure: BaseException | None = None
        self.thread = threading.Thread(target=self._run)
        self.thread.start()

    def _run(self) -> None:
        try:
            self._archiver.run()
        except BaseException as error:  # shown by ``finish``
            self._failure = error

    def finish(self, seconds: float = 10) -> None:
        self.stop.set()
        self.thread.join(seconds)
        assert not self.thread.is_alive(), "the archiver did not stop"
        if self._failure:
            raise self._failure

    def until(self, status: str, times: int = 1) -> None:
        def seen() -> bool:
            return sum(status in line for line in self.statuses) >= times

        eventually(seen, f"status {status!r} x{times}, got {self.statuses}")


@contextmanager
def archiving(*urls: str, store: Any, heartbeat: int = 10, **options: Any) -> Iterator[Running]:
    running = Running(urls, store, heartbeat, **options)
    try:
        yield running
    finally:
        running.finish()


class FaultyStore:
    """A store that calls ``before_add`` before each addition, which may raise or block."""

    def __init__(self, store: DeadLetterStore, before_add: Callable[[], object]) -> None:
        self._store = store
        self._before_add = before_add
        self.additions = 0

    def create(self) -> None:
        self._store.create()

    def add(self, letters: Sequence[DeadLetter]) -> int:
        if letters:
            self.additions += 1
            self._before_add()
        return self._store.add(letters)


class Outage:
    """Makes a ``FaultyStore`` unavailable until ``over`` is set."""

    def __init__(self) -> None:
        self.over = threading.Event()

    def __call__(self) -> None:
        if not self.over.is_set():
            raise StoreUnavailable("the disk is away")
