"""Keeps one sender's burst of notifications from delaying the notifications of other senders.

A *sender* is an application, or one tenant (customer) of an application. Each channel has a normal
queue and a slower bulk queue. Once a sender has ``ALLOWANCE`` notifications waiting in the normal
queue, its further ones are *moved*: they are published to the bulk queue instead, unless they would
wait longer there.

RabbitMQ reports only how many messages a queue has, and not whose they are. But a queue keeps its
order, so the waiting messages are those that were published last. Each API or scheduler process
therefore remembers the senders of what it has published. So does each worker that expands a
broadcast into *runs* (one workflow sent to one person). Redis counts, for each sender, what all
these processes have moved.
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
# The default speed of a bulk queue: the ratio of its concurrency to that of the normal queue.
_DEFAULT_SPEED: Final = 0.5
# The most notifications whose senders are remembered, for each ``QueueRoute``.
_REMEMBERED: Final = 10_000
# Seconds for which a measured backlog is trusted, before RabbitMQ is asked again.
_FRESH: Final = 0.1

QueueRoute = tuple[str, ...]
"""A route: the channels whose queues a notification and its messages pass through."""


def route_of(
    channel: str,
    template: str | None,
    only: Sequence[str] | None,
    templates: Templates,
    settings: Settings,
) -> QueueRoute:
    """Returns the channels whose queues a notification will use.

    A run is first queued on the channel ``person``, and then becomes messages on its workflow's
    channels. ``only`` limits those channels, as the run's field ``channels`` does.
    """
    route: QueueRoute = (channel,)
    if channel == PERSON:
        with suppress(ConfigError, InvalidNotification):  # the template has just been removed
            workflow = require_workflow(templates.get(template or ""))
            used = settings.channels.keys() & workflow.channels
            route += tuple(sorted(used.intersection(only or used)))
    return route


def sender_name(application: str, tenant: str | None) -> str:
    return f"{application}:{tenant or ''}"


@dataclass(slots=True)
class _Backlog:
    """The estimated backlog of a route.

    ``senders`` has the sender of each notification that this process believes to be in the normal
    queues, oldest first, and ``counts`` their number by sender. ``normal`` and ``bulk`` are the
    queues' total depths, which need no new measurement before ``trusted_until``.
    """

    senders: deque[str] = field(default_factory=deque)
    counts: Counter[str] = field(default_factory=Counter)
    normal: int = 0
    bulk: int = 0
    unpublished: int = 0
    """How many runs of broadcasts were admitted to the normal queue, but are not yet in it."""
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
        """Returns whether a broadcast's ``size`` runs stay in the normal queues. If not, all move.

        Runs that stay count as waiting at least until the caller calls ``mark_counted``. This is
        needed because a worker begins many broadcasts at once, before RabbitMQ has any of their
        runs. Both calls block.
        """
        backlog = self._backlog(route)
        with backlog.lock:
            if backlog.counts[sender] + size > ALLOWANCE:
                self._measure(route, backlog)
            # A broadcast cannot be split between the queues, so it normally stays only if all of it
            # has room. But if the bulk queue is slower than the default, ``_room`` shares a burst
            # between both queues, and seldom has room for all. Room for half is then enough.
            is_slow = _bulk_speed(route, self._stores.settings) < _DEFAULT_SPEED
            if self._room(sender, size, route, backlog) < (size / 2 if is_slow else size):
                return False
            backlog.add(sender, size)
            backlog.unpublished += size
            return True

    def mark_counted(self, route: QueueRoute, size: int) -> None:
        """Records that runs which ``admit_audience`` kept in the normal queue are now published."""
        backlog = self._backlog(route)
        with backlog.lock:
            backlog.unpublished -= size

    def record_bulk_runs(self, sender: str, route: QueueRoute, count: int) -> None:
        """Counts runs that a broadcast is about to put into the bulk queues. This call blocks.

        If they were not counted, they would look like another sender's backlog, and this sender's
        next burst would stay in the normal queues. Each run is counted once for each channel, since
        it may become a message on each.
        """
        backlog, channels = self._backlog(route), max(1, len(route) - 1)
        with backlog.lock:
            self._measure(route, backlog)
            backlog.bulk += count
            waiting = backlog.bulk * channels
        # ``admissions`` has each sender's count in Redis. It caps that count near ``waiting``, the
        # depth of the bulk queues, since a sender cannot have more waiting than all senders
        # together.
        self._stores.admissions.record_in_bulk(sender, count * channels, waiting=waiting)

    def _backlog(self, route: QueueRoute) -> _Backlog:
        return self._backlogs.get(route) or self._backlogs.setdefault(route, _Backlog())

    def _measure(self, route: QueueRoute, backlog: _Backlog) -> None:
        """Updates a backlog from RabbitMQ's queue depths, unless it was measured a moment ago."""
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
        """Returns how many of a sender's next ``count`` notifications may stay in the normal queue.

        Those are the ones within its allowance, or those that would wait longer in the bulk queue.
        """
        allowed = max(0, ALLOWANCE - backlog.counts[sender])
        if count <= allowed:
            return count
        # ``own`` is the part of the bulk backlog that is this sender's, as counted in Redis.
        own = min(backlog.bulk, self._stores.admissions.moved(sender))
        speed = _bulk_speed(route, self._stores.settings)
        # ``sooner`` is how many of them would be sent sooner from the normal queue than from the
        # bulk queue. What the sender already has in the bulk queue is left out of the comparison,
        # unless an operator has made that queue slower than it is by default.
        if speed >= _DEFAULT_SPEED:
            # Fill the normal queue until its wait equals that behind the others' bulk backlog.
            sooner = (backlog.bulk - own) / speed - backlog.normal
        else:
            # Split the burst so that both queues finish together: normal + sooner = (bulk + count -
            # sooner) / speed.
            sooner = (backlog.bulk + count - speed * backlog.normal) / (1 + speed)
        return min(count, max(allowed, round(sooner)))


def _bulk_speed(route: QueueRoute, settings: Settings) -> float:
    """Returns the lowest ratio of bulk to normal concurrency among a route's channels.

    The normal concurrency is rounded down to an even number, so that the default bulk concurrency,
    which is half of it rounded down, gives a ratio of one half.
    """
    queues = (settings.channel(each).queues for each in route[1:] or route)
    return min(each.bulk.concurrency / (each.normal.concurrency // 2 * 2 or 1) for each in queues)
