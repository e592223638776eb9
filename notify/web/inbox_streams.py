"""The open event streams of a process, and the one subscription to Redis that wakes them.

An event carries no item and no count, so a lost or repeated one cannot make a page wrong.
"""

import asyncio
import logging
import resource
import threading
import time
from collections.abc import Iterator
from typing import Final

from starlette.types import Send

from notify.config.inbox import InboxSettings
from notify.config.links import Link
from notify.errors import LedgerUnavailable, NotifyError
from notify.runtime.telemetry.logs import event, recurring
from notify.runtime.telemetry.metrics import WebMetrics
from notify.stores.inbox_changes import InboxChanges

log = logging.getLogger(__name__)

# Proxies usually close a connection that has been silent for a minute.
HEARTBEAT_SECONDS: Final = 30.0
_CHANGED: Final = b"data: changed\n\n"
_EXPIRED: Final = b"data: expired\n\n"
_HEARTBEAT: Final = b":\n\n"
# The changes within this many seconds after an event become one further event.
_LEAST_GAP: Final = 0.25
_RECONNECT_AFTER: Final = 0.5
# When all browsers have to fetch again, this many seconds lie between two of them.
_SPACING: Final = 0.01
_RESUBSCRIBE_AFTER: Final = 0.5
# Of the files that the process may open, the rest is left for other requests.
_SHARE_OF_FILES: Final = 0.75


class TooManyStreams(NotifyError):
    """The person or the process has as many streams as are allowed."""


class InboxStream:
    """Writes the events of one response. ``wake`` and ``end`` may be called from any thread.

    While it is idle it has one timer and no task, because thousands must cost little.
    """

    __slots__ = (
        "_changed",
        "_ended",
        "_expires_at",
        "_loop",
        "_quiet_until",
        "_send",
        "_streams",
        "_timer",
        "_writing",
        "person_key",
    )

    def __init__(self, streams: "InboxStreams", link: Link) -> None:
        assert link.expires_at is not None
        self.person_key = link.person
        self._streams = streams
        self._loop = asyncio.get_running_loop()
        self._expires_at = link.expires_at
        # The first event covers what happened between the browser's last fetch and now.
        self._changed = True
        self._ended: bytes | None = None
        self._quiet_until = 0.0
        self._send: Send | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._writing: asyncio.Future[None] | None = None

    def start(self, send: Send) -> None:
        """Call it once the response's headers are sent."""
        self._send = send
        self._write()

    def close(self) -> None:
        """Call it when the response is over."""
        self._send = None
        if self._timer:
            self._timer.cancel()
        self._streams.forget(self)

    def wake(self, after: float = 0.0) -> None:
        self._loop.call_soon_threadsafe(self._mark_changed, after)

    def end(self, reconnect_after: float = 0.0) -> None:
        self._ended = b"retry: %d\n\n" % ((_RECONNECT_AFTER + reconnect_after) * 1000)
        self._loop.call_soon_threadsafe(self._write)

    def _mark_changed(self, after: float) -> None:
        self._changed = True
        due = max(self._loop.time() + after, self._quiet_until)
        if self._send and self._timer and due < self._timer.when():
            self._timer.cancel()
            self._timer = self._loop.call_at(due, self._write)

    def _write(self) -> None:
        send, left = self._send, self._expires_at - time.time()
        if send is None:
            return
        if self._timer:
            self._timer.cancel()
        if last := self._ended or (_EXPIRED if left <= 0 else None):
            self._send = None
            self._put(send, last, more=False)
            return
        self._timer = self._loop.call_later(min(HEARTBEAT_SECONDS, left), self._write)
        if self._writing:  # The client has stopped reading.
            return
        # Without the subscription, each heartbeat makes the browser poll.
        if self._changed or not self._streams.subscribed:
            self._changed, self._quiet_until = False, self._loop.time() + _LEAST_GAP
            self._put(send, _CHANGED, more=True)
        else:
            self._put(send, _HEARTBEAT, more=True)

    def _put(self, send: Send, body: bytes, *, more: bool) -> None:
        message = {"type": "http.response.body", "body": body, "more_body": more}
        self._writing = asyncio.ensure_future(send(message))
        self._writing.add_done_callback(self._written)

    def _written(self, _: object) -> None:
        self._writing = None
        if self._changed:
            self._mark_changed(0.0)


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

    def open(self, link: Link, limits: InboxSettings) -> InboxStream:
        """Call it on the event loop that serves the stream. Raises ``TooManyStreams``."""
        stream = InboxStream(self, link)
        with self._lock:
            if len(self._by_person.get(link.person, ())) >= limits.streams_per_person:
                raise TooManyStreams(f"The person may have {limits.streams_per_person} streams")
            if self._count >= _within_file_limit(limits.streams_per_process):
                raise TooManyStreams("The server takes no more streams")
            self._by_person.setdefault(link.person, []).append(stream)
            self._count += 1
            self._gauge.set(self._count)
            if self._closed.is_set():
                stream.end()
            elif self._follower.ident is None:
                self._follower.start()
        return stream

    def forget(self, stream: InboxStream) -> None:
        with self._lock:
            self._by_person[stream.person_key].remove(stream)
            if not self._by_person[stream.person_key]:
                del self._by_person[stream.person_key]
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
                log.warning("inbox changes not followed", extra=recurring(problem=str(error)))
            finally:
                self.subscribed = False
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
