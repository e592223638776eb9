"""The open event streams of a process, and the one subscription to Redis that wakes them."""

import asyncio
import logging
import resource
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from notify.config.inbox import InboxSettings
from notify.errors import LedgerUnavailable, NotifyError
from notify.ledger.inbox_changes import InboxChanges
from notify.telemetry.logs import event, recurring
from notify.telemetry.metrics import WebMetrics

log = logging.getLogger(__name__)

# When all browsers have to fetch again, this many seconds lie between two of them.
_SPACING: Final = 0.01
_RESUBSCRIBE_AFTER: Final = 0.5
# Of the files that the process may open, the rest is left for other requests.
_SHARE_OF_FILES: Final = 0.75


class TooManyStreams(NotifyError):
    """The person or the process has as many streams as are allowed."""


class InboxStream:
    """What one response waits for. Its two methods may be called from any thread."""

    __slots__ = ("_loop", "changed", "ended")

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.changed = asyncio.Event()
        self.ended: asyncio.Future[float] = self._loop.create_future()
        """Its result is the seconds for which the browser should wait before it reconnects."""

    def wake(self, after: float = 0.0) -> None:
        self._loop.call_soon_threadsafe(self._loop.call_later, after, self.changed.set)

    def end(self, reconnect_after: float = 0.0) -> None:
        self._loop.call_soon_threadsafe(
            lambda: self.ended.done() or self.ended.set_result(reconnect_after)
        )


class InboxStreams:
    """Thread-safe. It subscribes when the first stream opens, and never uses the archive."""

    def __init__(self, changes: InboxChanges, metrics: WebMetrics) -> None:
        self._changes = changes
        self._by_person: dict[str, list[InboxStream]] = {}
        self._count = 0
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._follower = threading.Thread(target=self._follow, name="inbox-changes", daemon=True)
        self._gauge = metrics.inbox_streams
        self.subscribed = False
        """While it is false, changes go unnoticed."""

    @contextmanager
    def open(self, person_key: str, limits: InboxSettings) -> Iterator[InboxStream]:
        """Call it on the event loop that serves the stream. Raises ``TooManyStreams``."""
        stream = InboxStream()
        with self._lock:
            if len(self._by_person.get(person_key, ())) >= limits.streams_per_person:
                raise TooManyStreams(f"The person may have {limits.streams_per_person} streams")
            if self._count >= _within_file_limit(limits.streams_per_process):
                raise TooManyStreams("The server takes no more streams")
            self._by_person.setdefault(person_key, []).append(stream)
            self._count += 1
            self._gauge.set(self._count)
            if self._closed.is_set():
                stream.end()
            elif self._follower.ident is None:
                self._follower.start()
        try:
            yield stream
        finally:
            with self._lock:
                self._by_person[person_key].remove(stream)
                if not self._by_person[person_key]:
                    del self._by_person[person_key]
                self._count -= 1
                self._gauge.set(self._count)

    def close(self) -> None:
        """Ends all streams, also those that open later."""
        with self._lock:
            self._closed.set()
            for delay, stream in self._spaced():
                stream.end(delay)

    def _spaced(self) -> Iterator[tuple[float, InboxStream]]:
        streams = (each for own in self._by_person.values() for each in own)
        return ((number * _SPACING, each) for number, each in enumerate(streams))

    def _follow(self) -> None:
        while not self._closed.is_set():
            try:
                for person_keys in self._changes.follow(self._closed):
                    if person_keys is None:
                        self._catch_up()
                    else:
                        self._wake(person_keys)
            except LedgerUnavailable as error:
                self.subscribed = False
                log.warning("inbox changes not followed", extra=recurring(problem=str(error)))
                self._closed.wait(_RESUBSCRIBE_AFTER)

    def _catch_up(self) -> None:
        self.subscribed = True
        with self._lock:
            for delay, stream in self._spaced():
                stream.wake(delay)
        log.info("following inbox changes", extra=event())

    def _wake(self, person_keys: list[str]) -> None:
        with self._lock:
            for key in person_keys:
                for stream in self._by_person.get(key, ()):
                    stream.wake()


def _within_file_limit(streams: int) -> int:
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    unlimited = files == resource.RLIM_INFINITY
    return streams if unlimited else min(streams, int(files * _SHARE_OF_FILES))
