"""A bulkhead that keeps slow webhook URLs from using up a worker's concurrency. No I/O.

Each queue of a worker has a fixed number of slots for concurrent sends, and a URL that does not
respond keeps a slot busy until the send's deadline. So every send to a webhook URL (a receiver)
must first get a slot from the ``Bulkhead``, which has limits on three levels: for each URL, for
each host, and in total. The worse a URL has responded lately, the lower the limits that apply to
it. A URL is *silent* (its last send got no response), *slow*, *unknown* (it has no recent response
to judge by) or *quick*. For a host and in total, each column below also counts the sends of the
columns to its left. With 32 slots:

    sends in flight            silent   or slow   or unknown   or quick
    to one URL                      1         8            2         24
    to one host                     8         8           16         24
    in total                        8        16           24         32

A URL starts with a limit of 2, and gains one with each response. A send that has taken more than a
second counts as slow from then on. If a single URL or host has used up a host's or a total limit,
the other URLs may exceed that limit until they have 4 slots together, unless they are slow or
silent themselves.
"""

import threading
import time
from collections import Counter, OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from notify.runtime.loop import Condition
from notify.stores.limits.limits import server_of

# A response within this many seconds is quick. No delivery waits longer than that for a slot.
QUICK: Final = 1.0
# The sends that have used up a limit count as stuck if none has begun for this many seconds, unless
# the host usually takes that long to respond.
_STUCK_AFTER: Final = 0.4
# While slow sends are at their limit, a URL counts as quick only if it has responded within this
# many seconds.
_RECENT: Final = 3.0
# How soon a waiting delivery notices that other hosts have freed slots.
_POLL_INTERVAL: Final = 0.05
# Postponed notifications return one by one, at least ``_SHORTEST_GAP`` seconds apart, and all
# within ``_LONGEST_SPREAD`` seconds.
_SHORTEST_GAP: Final = 0.01
_LONGEST_SPREAD: Final = 300.0
# When the bulkhead knows this many URLs, it forgets the idle ones.
_MAX_RECEIVERS: Final = 4096


class Responsiveness(IntEnum):
    """How a URL has responded lately, worst first. The value indexes the bulkhead's limits."""

    SILENT = 0
    """The URL gave no response, to this worker or to another."""
    SLOW = 1
    """The URL responded slowly more than once, or a send to the URL is overdue."""
    UNKNOWN = 2
    QUICK = 3


@dataclass(slots=True)
class _Limit:
    """A limit of ``most`` concurrent sends, which also counts the sends of each member.

    The members of a host's limit are its URLs, and those of a total limit are the hosts.
    """

    most: int
    sending: int = 0
    members: Counter[str] = field(default_factory=Counter)
    last_added: float = 0.0

    def add(self, member: str, started: float) -> None:
        self.sending += 1
        self.members[member] += 1
        self.last_added = max(self.last_added, started)

    def remove(self, member: str) -> None:
        self.sending -= 1
        self.members[member] -= 1
        if not self.members[member]:
            del self.members[member]

    def largest_besides(self, member: str) -> int:
        """Returns the count of the largest member, or 0 if none is larger than ``member``."""
        largest = max(self.members.values(), default=0)
        return largest if largest > self.members[member] else 0


@dataclass(slots=True)
class _Host:
    name: str
    limits: Sequence[_Limit]
    freed: Condition
    latency: float = 0.0
    """The duration of the host's last quick response, in seconds."""
    responded_at: float = 0.0


@dataclass(slots=True)
class ReceiverStats:
    """A worker's statistics for a webhook URL.

    Durations are in seconds, and points in time are readings of the bulkhead's clock.
    """

    url: str
    host: _Host
    share: int
    """The URL's current limit of concurrent sends."""
    sending: int = 0
    waiting: int = 0
    latency: float | None = None
    """The duration of the last send to the URL, with or without a response."""
    slow: int = 0
    """How many responses in a row were not quick."""
    responded_at: float = 0.0
    has_responded: bool = False
    """Whether the last send to the URL got a response."""
    last_heard: float = 0.0
    """When the URL last responded, or got the first send after being idle, whichever is later."""
    paused_until: float = 0.0
    """The time before which nothing is sent to the URL."""
    back_at: float = 0.0
    """When the last postponed notification returns."""


@dataclass(kw_only=True, slots=True, eq=False)
class SendSlot:
    """The right to one send to a URL.

    It counts towards the limits of the class ``responsiveness`` and of all better classes.
    """

    receiver: ReceiverStats
    responsiveness: Responsiveness
    started: float

    @property
    def host_responds(self) -> bool:
        """Whether the URL's host has responded to any send since this one began."""
        return self.receiver.host.responded_at > self.started


class Bulkhead:
    """Shares a queue's ``concurrency`` among webhook URLs, by handing out send slots.

    Thread-safe.
    """

    def __init__(self, concurrency: int, clock: Callable[[], float] = time.monotonic) -> None:
        self._spare = max(1, concurrency // 8)
        self._quarter = quarter = max(1, concurrency // 4)
        self._three_quarters = max(1, concurrency - quarter)
        half = max(1, concurrency // 2)
        # Both are indexed by ``Responsiveness``; see the table in the module's docstring.
        self._host_limits = quarter, quarter, half, self._three_quarters
        self._totals = [_Limit(most) for most in (quarter, half, self._three_quarters, concurrency)]
        self._clock = clock
        self._lock = threading.Lock()
        self._receivers: dict[str, ReceiverStats] = {}
        self._hosts: dict[str, _Host] = {}
        # The slots in use that have not yet been held long enough to count as slow, oldest first.
        self._young: OrderedDict[SendSlot, None] = OrderedDict()
        self._waiting = 0

    def enter(self, url: str, *, silent: bool = False, timeout: float = QUICK) -> SendSlot | None:
        """Returns a slot, or None if none is free within ``timeout`` seconds.

        ``silent`` says that the last send to the URL, by any worker, got no response. No delivery
        waits for such a URL. For a slow one, or behind sends that are stuck, deliveries wait only
        while a quarter of the slots stays free for other notifications, because a waiting delivery
        occupies a part of the queue's concurrency too.
        """
        with self._lock:
            receiver = self._receiver(url)
            give_up = self._clock() + timeout
            while True:
                now = self._clock()
                self._demote_overdue(now)
                responsiveness = self._responsiveness(receiver, now, silent=silent)
                full_since = self._full_since(receiver, responsiveness)
                if full_since is None:
                    break
                stuck = now - full_since > max(_STUCK_AFTER, 1.5 * receiver.host.latency)
                doubtful = stuck or responsiveness is Responsiveness.SLOW
                if silent or now >= give_up or (doubtful and not self._can_spare_a_slot()):
                    return None
                self._wait(receiver, min(_POLL_INTERVAL, give_up - now))
            if not receiver.sending:
                receiver.last_heard = now
            receiver.sending += 1
            slot = SendSlot(receiver=receiver, responsiveness=responsiveness, started=now)
            for limit, member in self._limits(receiver, responsiveness):
                limit.add(member, now)
            if responsiveness > Responsiveness.SLOW:
                self._young[slot] = None
            return slot

    def leave(self, slot: SendSlot, latency: float | None = None, *, silent: bool = False) -> None:
        """Frees a slot. ``latency`` is how long the send took, or None if there was none.

        ``silent`` says that the send got no response, which lowers the URL's limit to 1.
        """
        receiver = slot.receiver
        with self._lock:
            receiver.sending -= 1
            self._young.pop(slot, None)
            for limit, member in self._limits(receiver, slot.responsiveness):
                limit.remove(member)
            if latency is not None:
                receiver.latency, receiver.has_responded = latency, not silent
                if silent:
                    receiver.share = 1
                else:
                    self._record_response(receiver, latency)
            receiver.host.freed.notify()

    def postpone(self, url: str, least: float = 0.0) -> float:
        """Returns the seconds after which a notification that cannot be sent now is to return.

        The delays are staggered, so that notifications return about as fast as the URL takes them.
        ``least`` is the shortest delay: a pause for the URL, which ``pause_left`` then reports.
        """
        with self._lock:
            receiver, now = self._receiver(url), self._clock()
            latency = QUICK if receiver.latency is None else receiver.latency
            gap = max(_SHORTEST_GAP, latency / receiver.share)
            next_one = max(receiver.back_at, now + least) + gap
            receiver.back_at = min(next_one, now + least + _LONGEST_SPREAD)
            receiver.paused_until = now + least
            return receiver.back_at - now

    def pause_left(self, url: str) -> float:
        """Returns how many seconds are left of the pause that ``postpone`` was last given."""
        with self._lock:
            receiver = self._receivers.get(url)
            return max(0.0, receiver.paused_until - self._clock()) if receiver else 0.0

    def has_responded(self, url: str) -> bool:
        """Returns whether the last send to the URL is remembered, and got a response."""
        with self._lock:
            receiver = self._receivers.get(url)
            return receiver is not None and receiver.has_responded

    def _responsiveness(
        self, receiver: ReceiverStats, now: float, *, silent: bool
    ) -> Responsiveness:
        if silent:
            return Responsiveness.SILENT
        # A URL is slow after two slow responses in a row, or while it leaves its sends unanswered.
        # One slow response is not enough, because this machine may have caused it.
        if receiver.slow > 1 or (receiver.sending and now - receiver.last_heard > QUICK):
            return Responsiveness.SLOW
        if receiver.latency is None:
            return Responsiveness.UNKNOWN
        # If slow sends are at their limit, many URLs may have stopped responding at once. Only a
        # recent response then shows that this URL is still quick.
        slow = receiver.host.limits[Responsiveness.SLOW], self._totals[Responsiveness.SLOW]
        if now - receiver.responded_at > _RECENT and any(s.sending >= s.most for s in slow):
            return Responsiveness.UNKNOWN
        return Responsiveness.QUICK

    def _full_since(self, receiver: ReceiverStats, responsiveness: Responsiveness) -> float | None:
        """Returns None if the URL may take a slot, or else the time of the last progress.

        That is when a send last began under the limit that is used up. For the URL's own limit, it
        is ``last_heard``.
        """
        if receiver.sending >= receiver.share:
            return receiver.last_heard
        host = receiver.host
        # Check the host's limit and the total limit, for the URL's class and each better one.
        for level in range(responsiveness, len(Responsiveness)):
            own, total = host.limits[level], self._totals[level]
            for limit, member in ((own, receiver.url), (total, host.name)):
                if limit.sending < limit.most:
                    continue
                # The limit is full. It may be exceeded (``spared``) if one other URL or host has so
                # many of its sends that all the rest have fewer than ``_spare``.
                largest = max(limit.largest_besides(member), own.largest_besides(receiver.url))
                spared = largest and limit.sending - largest < self._spare
                if not spared or responsiveness <= Responsiveness.SLOW:
                    return limit.last_added
        return None

    def _limits(
        self, receiver: ReceiverStats, worst: Responsiveness, below: int | None = None
    ) -> list[tuple[_Limit, str]]:
        """Returns the limits in which a send counts, each with the member that it counts for.

        These are the host's and the total limits of the classes from ``worst`` upwards. With
        ``below``, they end before that class.
        """
        host = receiver.host
        own = [(limit, receiver.url) for limit in host.limits[worst:below]]
        return own + [(limit, host.name) for limit in self._totals[worst:below]]

    def _demote_overdue(self, now: float) -> None:
        """Counts the sends that have taken longer than ``QUICK`` as slow from now on."""
        while self._young and now - (slot := next(iter(self._young))).started > QUICK:
            del self._young[slot]
            lower = self._limits(slot.receiver, Responsiveness.SLOW, below=slot.responsiveness)
            for limit, member in lower:
                limit.add(member, slot.started)
            slot.responsiveness = Responsiveness.SLOW

    def _can_spare_a_slot(self) -> bool:
        """Whether one more delivery may wait, and still leave a quarter of the slots free."""
        taken = self._totals[Responsiveness.QUICK].sending + self._waiting
        return self._waiting < self._quarter and taken < self._three_quarters

    def _wait(self, receiver: ReceiverStats, seconds: float) -> None:
        self._waiting += 1
        receiver.waiting += 1
        receiver.host.freed.wait(seconds)
        receiver.waiting -= 1
        self._waiting -= 1

    def _record_response(self, receiver: ReceiverStats, latency: float) -> None:
        receiver.host.responded_at = receiver.responded_at = receiver.last_heard = self._clock()
        if latency > QUICK:
            receiver.slow += 1
            receiver.share = min(receiver.share + 1, self._quarter)
        else:
            receiver.slow, receiver.host.latency = 0, latency
            receiver.share = min(receiver.share + 1, self._three_quarters)

    def _receiver(self, url: str) -> ReceiverStats:
        found = self._receivers.get(url)
        if found is None:
            if len(self._receivers) >= _MAX_RECEIVERS:
                busy = [each for each in self._receivers.values() if each.sending or each.waiting]
                self._receivers = {each.url: each for each in busy}
                self._hosts = {each.host.name: each.host for each in busy}
            host = self._host(server_of(url))
            found = self._receivers[url] = ReceiverStats(url, host, share=min(2, self._quarter))
        return found

    def _host(self, name: str) -> _Host:
        if name not in self._hosts:
            limits = [_Limit(most) for most in self._host_limits]
            self._hosts[name] = _Host(name, limits, Condition(self._lock))
        return self._hosts[name]
