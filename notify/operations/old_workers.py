"""Finds running workers of any earlier release, by their connections to RabbitMQ.

Even while it is paused, a worker has Celery's connection, and one of its own for publishing. Before
0.8, only the latter shows its release, so an old publisher on such a worker's host is reported too.
"""

import threading
import time
from contextlib import closing
from typing import Final

from notify.broker.connection import REVISION, REVISION_PROPERTY
from notify.broker.management import Management
from notify.config import Settings
from notify.core.notification import Notification
from notify.errors import InvalidNotification, OldWorkersRunning, Unavailable

# The first revisions whose workers know these.
WIDE_CANCELLATIONS: Final = 1  # A running worker of 0.4 or earlier ignores them silently.
ENDPOINT_HEADERS: Final = 2  # A running worker of 0.4 or earlier omits them silently.
CONDITIONS: Final = 3  # A running worker of 0.5 or earlier can ignore them silently.
FINISHED_EMAIL: Final = 4  # for a running worker of 0.7 or earlier
SMTP_RECIPIENTS: Final = 5  # for a running worker of 0.8 or earlier
SUCCESS_CODES: Final = 5  # for a running worker of 0.8 or earlier

# Seconds for which RabbitMQ's answer is used, and for which requests wait for a new one.
_ASK_AGAIN_AFTER: Final = 10.0
_WAIT_FOR_ANSWER: Final = 1.0


class OldWorkerGuard:
    """Refuses what a worker that is known to run could not send. Thread-safe.

    Sending must not depend on the management API. If that does not answer, the notification is
    accepted, and a worker of 0.7 or earlier that gets it makes it a dead letter.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._asking: threading.Thread | None = None
        self._asked_at = 0.0
        self._oldest = REVISION

    def check(self, notification: Notification, settings: Settings) -> None:
        """Refuses conditions and ``channels`` with ``InvalidNotification``, and a finished email
        with ``OldWorkersRunning``. It can block for a second.
        """
        if notification.mime is not None and self._oldest_revision(settings) < FINISHED_EMAIL:
            raise OldWorkersRunning("a worker of an earlier release runs; upgrade or stop it")
        channels = notification.channels
        if (channels or notification.conditional) and self._oldest_revision(settings) < CONDITIONS:
            problem = "cannot be used while a worker of an earlier release runs"
            if channels:
                raise InvalidNotification("channels", problem)
            raise InvalidNotification("template", f"has conditions, which {problem}")

    def _oldest_revision(self, settings: Settings) -> int:
        def ask() -> None:
            self._oldest = min((worker_revisions(settings) or {}).values(), default=REVISION)

        with self._lock:
            now, asking = time.monotonic(), self._asking
            if not asking or (now > self._asked_at + _ASK_AGAIN_AFTER and not asking.is_alive()):
                asking = threading.Thread(target=ask, name="old-workers", daemon=True)
                asking.start()
                self._asking, self._asked_at = asking, now
        asking.join(max(0.0, self._asked_at + _WAIT_FOR_ANSWER - now))
        return self._oldest


def old_worker_notes(settings: Settings, revision: int = WIDE_CANCELLATIONS) -> list[str]:
    """Returns a warning, if one is due, for a cancellation that such workers ignore."""
    if (hosts := old_worker_hosts(settings, revision)) is None:
        return ["Workers of an earlier release ignore this, and RabbitMQ did not say if any runs."]
    warning = (
        f"WARNING: an earlier release runs on {', '.join(hosts)}. Its workers ignore this and go on"
        " sending: stop or upgrade them."
    )
    return [warning] if hosts else []


def old_worker_hosts(settings: Settings, revision: int) -> list[str] | None:
    """Returns where workers from before this revision run, or None if RabbitMQ does not say."""
    if (found := worker_revisions(settings)) is None:
        return None
    return sorted(host for host, oldest in found.items() if oldest < revision)


def worker_revisions(settings: Settings) -> dict[str, int] | None:
    """Returns the lowest revision on each host with a worker, or None if RabbitMQ does not say."""
    try:
        with closing(Management(settings.broker)) as api:
            connections = api.ask("/vhosts/{vhost}/connections")
    except Unavailable:
        connections = None
    if connections is None:
        return None
    consumers: dict[str, int] = {}
    publishers: dict[str, int] = {}
    for each in connections:
        client, host = each.get("client_properties") or {}, str(each.get("peer_host"))
        revision = client.get(REVISION_PROPERTY, 0)
        if client.get("product") == "py-amqp":
            consumers[host] = min(revision, consumers.get(host, revision))
        elif client.get("connection_name") == "notify":
            publishers[host] = min(revision, publishers.get(host, revision))
    return {host: max(own, publishers.get(host, REVISION)) for host, own in consumers.items()}
