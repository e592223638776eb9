"""Finds running workers of an earlier release, by their connections to RabbitMQ.

Even while it is paused, a worker has Celery's connection, and one of its own for publishing. Only
the latter shows its release, so an old publisher on a new worker's host is reported too.
"""

import threading
import time
from contextlib import closing
from typing import Final

from notify.broker.connection import REVISION_PROPERTY
from notify.broker.management import Management
from notify.config import Settings
from notify.core.notification import Notification
from notify.errors import InvalidNotification, Unavailable

# The first revisions whose workers know these.
WIDE_CANCELLATIONS: Final = 1
ENDPOINT_HEADERS: Final = 2
CONDITIONS: Final = 3

# Seconds for which RabbitMQ's answer is used, and for which requests wait for a new one.
_ASK_AGAIN_AFTER: Final = 10.0
_WAIT_FOR_ANSWER: Final = 1.0


class OldWorkerGuard:
    """Refuses conditions and ``channels`` while an old worker is known to run. Thread-safe.

    Sending must not depend on the management API. If that does not answer, such a run is accepted,
    and an old worker that gets the run makes it a dead letter.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._asking: threading.Thread | None = None
        self._asked_at = 0.0
        self._found = False

    def check(self, run: Notification, settings: Settings) -> None:
        """Refuses a run with conditions or ``channels`` while an old worker runs.

        Raises ``InvalidNotification``. It can block for a second.
        """
        if (run.channels or run.conditional) and self._finds_any(settings):
            problem = "cannot be used while a worker of an earlier release runs"
            if run.channels:
                raise InvalidNotification("channels", problem)
            raise InvalidNotification("template", f"has conditions, which {problem}")

    def _finds_any(self, settings: Settings) -> bool:
        def ask() -> None:
            self._found = bool(old_worker_hosts(settings, CONDITIONS))

        with self._lock:
            now, asking = time.monotonic(), self._asking
            if not asking or (now > self._asked_at + _ASK_AGAIN_AFTER and not asking.is_alive()):
                asking = threading.Thread(target=ask, name="old-workers", daemon=True)
                asking.start()
                self._asking, self._asked_at = asking, now
        asking.join(max(0.0, self._asked_at + _WAIT_FOR_ANSWER - now))
        return self._found


def old_worker_notes(settings: Settings) -> list[str]:
    """Returns a warning, if one is due, for a cancellation that such workers ignore."""
    if (hosts := old_worker_hosts(settings, WIDE_CANCELLATIONS)) is None:
        return ["Workers of an earlier release ignore this, and RabbitMQ did not say if any runs."]
    warning = (
        f"WARNING: an earlier release runs on {', '.join(hosts)}. Its workers ignore this and go on"
        " sending: stop or upgrade them."
    )
    return [warning] if hosts else []


def old_worker_hosts(settings: Settings, revision: int) -> list[str] | None:
    """Returns where workers from before this revision run, or None if RabbitMQ does not say."""
    try:
        with closing(Management(settings.broker)) as api:
            connections = api.ask("/vhosts/{vhost}/connections")
    except Unavailable:
        connections = None
    if connections is None:
        return None
    with_worker, outdated = set(), set()
    for each in connections:
        client, host = each.get("client_properties") or {}, str(each.get("peer_host"))
        if client.get("product") == "py-amqp":
            with_worker.add(host)
        elif (
            client.get("connection_name") == "notify"
            and client.get(REVISION_PROPERTY, 0) < revision
        ):
            outdated.add(host)
    return sorted(with_worker & outdated)
