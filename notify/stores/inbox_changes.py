"""Tells every API process which people's in-app inboxes have changed, through Redis Pub/Sub.

The API uses this to update the inboxes that are open in browsers. Each message on the Pub/Sub
channel lists the hashes of people's ids, separated by spaces. Nothing is stored, so a subscriber
that was disconnected must assume that every inbox has changed.
"""

import logging
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from typing import Any, Final

from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.logs import recurring
from notify.stores.redis.connection import Command, SharedRedis, translated

log = logging.getLogger(__name__)

_CHANNEL: Final = "inbox-changes"
_PING_AFTER: Final = 5.0
_POLL_SECONDS: Final = 0.5


class InboxChanges:
    """Publishes the announcements of changed inboxes, and subscribes to them. Thread-safe."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._channel = f"{prefix}:{_CHANNEL}"

    def announce(self, person_keys: Iterable[str]) -> None:
        """Announces that these people's inboxes have changed. Call it after the commit.

        A failure is only logged, because browsers also poll for changes.
        """
        if message := " ".join({*person_keys}):
            try:
                self._redis.execute(Command[Any]("PUBLISH", self._channel, message))
            except LedgerUnavailable as error:
                log.warning("inbox change not announced", extra=recurring(problem=str(error)))

    def follow(self, stop: threading.Event) -> Iterator[list[str] | None]:
        """Yields None once it is subscribed, and then the hashes in each announcement.

        Ends after ``stop`` is set. Raises ``LedgerUnavailable``, also if Redis falls silent.
        """
        with translated(self._redis.client), closing(self._redis.client.pubsub()) as subscription:
            subscription.subscribe(self._channel)
            # ``heard`` is when Redis last sent anything. ``asked`` is when a subscribe or a ping
            # was sent that is still unanswered.
            heard = time.monotonic()
            asked: float | None = heard
            while not stop.is_set():
                message, now = subscription.get_message(timeout=_POLL_SECONDS), time.monotonic()
                connection: Any = subscription.connection
                # After a failover, a newer connection has reached another primary than this one.
                if connection.is_superseded:
                    raise LedgerUnavailable(
                        "its address leads to another server now", server="Redis"
                    )
                if message is not None:
                    heard, asked = now, None
                    if message["type"] == "subscribe":
                        yield None
                    elif message["type"] == "message":
                        yield message["data"].split()
                elif asked is not None and now - asked > self._redis.timeout:
                    raise LedgerUnavailable("TimeoutError", server="Redis")
                elif asked is None and now - heard > _PING_AFTER:
                    subscription.ping()
                    asked = now
