"""Moves the rest of a sender's burst to the bulk queues, where it delays no other sender.

A *sender* is an application, or one tenant of it. RabbitMQ says only how deep a queue is. But a
queue keeps its order, so the messages that wait are those that were published last, and each API
process and beat remembers whose they were. Redis counts what all of them have moved.
"""

import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from notify.broker.topology import work_queue
from notify.config import Settings
from notify.core.runs import PERSON
from notify.errors import ConfigError, InvalidNotification
from notify.intake.runs import require_workflow
from notify.stores import Stores
from notify.templates import Templates

ALLOWANCE: Final = 40
"""How many notifications of a sender can wait in a normal queue before the rest move to bulk."""
_DEFAULT_SPEED: Final = 0.5
_REMEMBERED: Final = 10_000
# For so many seconds, a backlog that was measured is taken to be there still.
_FRESH: Final = 0.1

Route = tuple[str, ...]
"""The channels in whose queues a notification and its children wait."""


def route_of(
    channel: str,
    template: str | None,
    only: Sequence[str] | None,
    templates: Templates,
    settings: Settings,
) -> Route:
    """Returns the channels whose queues a notification and its children will use.

    ``only`` are the ``channels`` of a run.
    """
    route: Route = (channel,)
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
        self._backlogs: dict[Route, _Backlog] = {}

    def to_move(self, wanted: Sequence[tuple[str, Route] | None]) -> set[int]:
        """Returns the positions of the notifications that should move to the bulk queues.

        ``wanted`` has the sender and the route of each notification that is about to be published.
        An entry of None never moves. This call blocks.
        """
        positions = defaultdict[Route, dict[str, list[int]]](dict)
        for position, each in enumerate(wanted):
            if each:
                positions[each[1]].setdefault(each[0], []).append(position)
        moved = set[int]()
        for route, senders in positions.items():
            backlog = self._backlogs.get(route) or self._backlogs.setdefault(route, _Backlog())
            with backlog.lock:
                if any(
                    backlog.counts[each] + len(own) > ALLOWANCE for each, own in senders.items()
                ):
                    self._measure(route, backlog)
                for sender, own in senders.items():
                    moved.update(own[self._admit(sender, len(own), route, backlog) :])
        return moved

    def _measure(self, route: Route, backlog: _Backlog) -> None:
        if time.monotonic() < backlog.trusted_until:
            return
        queues = [work_queue(each, priority) for priority in ("normal", "bulk") for each in route]
        depths = self._stores.queue_depths.ready(queues)
        backlog.normal, backlog.bulk = sum(depths[: len(route)]), sum(depths[len(route) :])
        backlog.keep_newest(backlog.normal)
        if backlog.normal >= ALLOWANCE / 2:
            backlog.trusted_until = time.monotonic() + _FRESH

    def _admit(self, sender: str, count: int, route: Route, backlog: _Backlog) -> int:
        """Returns how many of a sender's next notifications stay in the normal queue."""
        staying = min(count, max(0, ALLOWANCE - backlog.counts[sender]))
        if staying < count:
            admissions = self._stores.admissions
            own = min(backlog.bulk, admissions.moved(sender))
            speed = _bulk_speed(route, self._stores.settings)
            # Its own backlog is ahead of it in either queue. That makes a difference only if an
            # operator has made the bulk queue slower than it is by default.
            if speed >= _DEFAULT_SPEED:
                sooner = (backlog.bulk - own) / speed - backlog.normal
            else:
                sooner = (backlog.bulk + count - speed * backlog.normal) / (1 + speed)
            staying = min(count, max(staying, round(sooner)))
            if staying < count:
                backlog.bulk += count - staying
                admissions.note_moved(sender, count - staying, waiting=backlog.bulk)
        backlog.add(sender, staying)
        return staying


def _bulk_speed(route: Route, settings: Settings) -> float:
    """Returns the lowest ratio of bulk to normal concurrency among a route's channels.

    An odd concurrency is rounded down, as it is for the default.
    """
    queues = (settings.channel(each).queues for each in route[1:] or route)
    return min(each.bulk.concurrency / (each.normal.concurrency // 2 * 2 or 1) for each in queues)
