"""Moves the rest of a sender's burst to the bulk queues, where it delays no other sender.

A *sender* is an application, or one tenant of it. RabbitMQ says only how deep a queue is. But a
queue keeps its order, so the messages that wait are those that were published last, and each API
process and beat remembers whose they were. So does each worker for the runs of its broadcasts.
Redis counts what all of them have moved.
"""

import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from notify.config import Settings
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidNotification
from notify.intake.runs import require_workflow
from notify.stores import Stores
from notify.stores.broker.topology import work_queue
from notify.templates import Templates

ALLOWANCE: Final = 40
"""How many notifications of a sender can wait in a normal queue before the rest move to bulk."""
_DEFAULT_SPEED: Final = 0.5
_REMEMBERED: Final = 10_000
# For so many seconds, a backlog that was measured is taken to be there still.
_FRESH: Final = 0.1

QueueRoute = tuple[str, ...]
"""The channels in whose queues a notification and its children wait."""


def route_of(
    channel: str,
    template: str | None,
    only: Sequence[str] | None,
    templates: Templates,
    settings: Settings,
) -> QueueRoute:
    """Returns the channels whose queues a notification and its children will use.

    ``only`` are the ``channels`` of a run.
    """
    route: QueueRoute = (channel,)
    if channel == PERSON:
        with suppress(ConfigError, InvalidNotification):  # it has just been removed
            workflow = require_workflow(templates.get(template or ""))
            used = settings.channels.keys() & workflow.channels
            route += tuple(sorted(used.intersection(only or used)))
    return route


def sender_name(application: str, tenant: str | None) -> str:
    return f"{application}:{tenant or ''}"


@dataclass(slots=True)
class _Backlog:
    """The estimated backlog of a route: the senders, oldest first, and the queues' depths."""

    senders: deque[str] = field(default_factory=deque)
    counts: Counter[str] = field(default_factory=Counter)
    normal: int = 0
    bulk: int = 0
    unpublished: int = 0
    """How many runs of broadcasts may stay in the normal queue, and have not reached it yet."""
    trusted_until: float = 0.0
    lock: threading.Lock = field(default_factory=threading.Lock)

    def add(self, sender: str, count: int) -> None:
        if count:
            self.senders.extend([sender] * count)
            self.counts[sender] += count
            self.normal += count
            self.keep_newest(_REMEMBERED)

    def keep_newest(self, count: int) -> None:
        while len(self.senders) > count:
            sender = self.senders.popleft()
            self.counts[sender] -= 1
            if not self.counts[sender]:
                del self.counts[sender]


class Fairness:
    """Decides which notifications of a burst move to the bulk queues.

    Each process has one instance, which is thread-safe. If RabbitMQ does not answer, the queues
    count as empty.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._backlogs: dict[QueueRoute, _Backlog] = {}

    def to_move(self, wanted: Sequence[tuple[str, QueueRoute] | None]) -> set[int]:
        """Returns the positions of the notifications that should move to the bulk queues.

        ``wanted`` has the sender and the route of each notification that is about to be published.
        An entry of None never moves. This call blocks.
        """
        positions = defaultdict[QueueRoute, dict[str, list[int]]](dict)
        for position, each in enumerate(wanted):
            if each:
                positions[each[1]].setdefault(each[0], []).append(position)
        moved = set[int]()
        for route, senders in positions.items():
            backlog = self._backlog(route)
            with backlog.lock:
                if any(
                    backlog.counts[each] + len(own) > ALLOWANCE for each, own in senders.items()
                ):
                    self._measure(route, backlog)
                for sender, own in senders.items():
                    moved.update(own[self._admit(sender, len(own), route, backlog) :])
        return moved

    def admit_audience(self, sender: str, route: QueueRoute, size: int) -> bool:
        """Returns whether a broadcast's runs stay in the normal queues. If not, all of them move.

        Runs that stay count as waiting at least until the caller calls ``mark_counted``, because
        a worker begins many broadcasts at once. Both calls block.
        """
        backlog = self._backlog(route)
        with backlog.lock:
            if backlog.counts[sender] + size > ALLOWANCE:
                self._measure(route, backlog)
            # A slow bulk queue gets a part of every burst, so there the larger part decides.
            is_slow = _bulk_speed(route, self._stores.settings) < _DEFAULT_SPEED
            if self._room(sender, size, route, backlog) < (size / 2 if is_slow else size):
                return False
            backlog.add(sender, size)
            backlog.unpublished += size
            return True

    def mark_counted(self, route: QueueRoute, size: int) -> None:
        """Records that RabbitMQ now counts the runs that ``admit_audience`` has let stay."""
        backlog = self._backlog(route)
        with backlog.lock:
            backlog.unpublished -= size

    def record_bulk_runs(self, sender: str, route: QueueRoute, count: int) -> None:
        """Counts runs that a broadcast is about to put into the bulk queues. This call blocks.

        Otherwise they would pass for another sender's backlog, and keep this sender's next burst in
        the normal queues. Each run may become a message on each channel.
        """
        backlog, channels = self._backlog(route), max(1, len(route) - 1)
        with backlog.lock:
            self._measure(route, backlog)
            backlog.bulk += count
            waiting = backlog.bulk * channels
        self._stores.admissions.record_in_bulk(sender, count * channels, waiting=waiting)

    def _backlog(self, route: QueueRoute) -> _Backlog:
        return self._backlogs.get(route) or self._backlogs.setdefault(route, _Backlog())

    def _measure(self, route: QueueRoute, backlog: _Backlog) -> None:
        if time.monotonic() < backlog.trusted_until:
            return
        queues = [work_queue(each, priority) for priority in ("normal", "bulk") for each in route]
        depths = self._stores.queue_depths.ready(queues)
        backlog.normal, backlog.bulk = sum(depths[: len(route)]), sum(depths[len(route) :])
        backlog.normal += backlog.unpublished
        backlog.keep_newest(backlog.normal)
        if backlog.normal >= ALLOWANCE / 2:
            backlog.trusted_until = time.monotonic() + _FRESH

    def _admit(self, sender: str, count: int, route: QueueRoute, backlog: _Backlog) -> int:
        """Returns how many of a sender's next notifications stay in the normal queue."""
        staying = self._room(sender, count, route, backlog)
        if staying < count:
            backlog.bulk += count - staying
            self._stores.admissions.record_moved(sender, count - staying, waiting=backlog.bulk)
        backlog.add(sender, staying)
        return staying

    def _room(self, sender: str, count: int, route: QueueRoute, backlog: _Backlog) -> int:
        """Returns how many of ``count`` are within the allowance, or would wait longer in bulk."""
        allowed = max(0, ALLOWANCE - backlog.counts[sender])
        if count <= allowed:
            return count
        own = min(backlog.bulk, self._stores.admissions.moved(sender))
        speed = _bulk_speed(route, self._stores.settings)
        # Its own backlog is ahead of it in either queue. That makes a difference only if an
        # operator has made the bulk queue slower than it is by default.
        if speed >= _DEFAULT_SPEED:
            sooner = (backlog.bulk - own) / speed - backlog.normal
        else:
            sooner = (backlog.bulk + count - speed * backlog.normal) / (1 + speed)
        return min(count, max(allowed, round(sooner)))


def _bulk_speed(route: QueueRoute, settings: Settings) -> float:
    """Returns the lowest ratio of bulk to normal concurrency among a route's channels.

    An odd concurrency is rounded down, as it is for the default.
    """
    queues = (settings.channel(each).queues for each in route[1:] or route)
    return min(each.bulk.concurrency / (each.normal.concurrency // 2 * 2 or 1) for each in queues)
