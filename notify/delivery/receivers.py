"""Receivers: recipients that are servers of their own. One that fails must hold up no other.

Holds are kept in Redis, for all workers: a receiver that asked for a pause, or gave no answer
several times, gets nothing for a while and is then tried with one notification at a time.

The ``Bulkhead`` is each worker's own. A silent receiver keeps a thread busy until the deadline of
the send, so quick receivers get many threads, slow ones few, and one is always left for the others.
"""

import logging
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Any, Final, Literal

from notify.core.outcomes import DeliveryFailure, Outcome
from notify.errors import LedgerUnavailable
from notify.ledger import Command
from notify.limits import Limits, ReceiverPermit
from notify.recipients import mask
from notify.telemetry.logs import recurring

log = logging.getLogger(__name__)

# An answer within so many seconds is quick. No thread waits longer than that for a slot.
QUICK: Final = 1.0
# How soon a waiting thread notices that other receivers have freed slots.
_POLL_INTERVAL: Final = 0.05
# Postponed notifications return one by one: at least so far apart, and all within this time.
_SHORTEST_GAP: Final = 0.01
_LONGEST_SPREAD: Final = 300.0
# When the bulkhead knows so many receivers, it forgets those that are idle.
_MAX_RECEIVERS: Final = 4096


class Suppressed(Exception):
    """The recipient is suppressed: nothing was reserved."""


class ReceiverBusy(Exception):
    """The receiver gets nothing now; the notification may come back in so many ``seconds``."""

    def __init__(self, reason: str, seconds: float) -> None:
        super().__init__(reason)
        self.seconds = seconds


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceiverReservation:
    """The right to make one request to a receiver: the permit from Redis, and a thread."""

    url: str
    permit: ReceiverPermit
    slot: "ThreadSlot"


class Receivers:
    """Admits the sends of one queue to receivers. Thread-safe.

    ``threads`` are those of the queue; ``lease`` is longer than any send, in seconds.
    """

    def __init__(self, limits: Limits, *, threads: int, lease: float) -> None:
        self._limits = limits
        self._lease = lease
        self._bulkhead = Bulkhead(threads)

    def take_permit(self, url: str, suppression_key: str) -> ReceiverPermit:
        """Asks whether the receiver may be sent to now.

        Raises ``ReceiverBusy``, ``Suppressed`` if ``suppression_key`` exists in Redis, and
        ``LedgerUnavailable``.
        """
        # Thousands of notifications may wait for a held receiver: only the first asks Redis.
        wait, permit = self._bulkhead.held(url), ReceiverPermit()
        if not wait:
            permit = self._limits.enter_receiver(url, lease=self._lease, unless=suppression_key)
            wait = permit.wait
        if permit.suppressed:
            raise Suppressed
        if wait > 0:
            raise ReceiverBusy("receiver held", self._bulkhead.postpone(url, wait))
        return permit

    def reserve(self, url: str, permit: ReceiverPermit) -> ReceiverReservation:
        """Takes a slot in the bulkhead, or returns the permit and raises ``ReceiverBusy``."""
        slot = self._bulkhead.enter(url, silent=permit.silent)
        if slot is None:
            self.return_permit(url, permit)
            raise ReceiverBusy("receiver slow", self._bulkhead.postpone(url))
        return ReceiverReservation(url=url, permit=permit, slot=slot)

    def return_permit(self, url: str, permit: ReceiverPermit) -> None:
        """Gives back a permit that was not used. Never raises."""
        if permit.trial:
            with suppress(LedgerUnavailable):
                self._limits.leave_receiver(url)

    def release(self, reservation: ReceiverReservation) -> None:
        """Gives back a reservation under which nothing was sent. Never raises."""
        self._bulkhead.leave(reservation.slot)
        self.return_permit(reservation.url, reservation.permit)

    def finish(
        self, reservation: ReceiverReservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        """Ends a reservation after a send. Returns the commands that report it to Redis."""
        failure = outcome if isinstance(outcome, DeliveryFailure) else None
        silent = failure is not None and not failure.code
        if failure is not None and silent and not failure.at_provider:
            # Notify itself refused the send, so the receiver got no request.
            self.release(reservation)
            return ()
        self._bulkhead.leave(reservation.slot, seconds, silent=silent)
        result: Literal["answered", "busy", "silent"] = "silent" if silent else "answered"
        if failure is not None and failure.slow_down:
            result = "busy"
        elif not (silent or reservation.permit.known):
            return ()

        def log_hold(held: float) -> None:
            fields = {"receiver": mask(reservation.url), "why": result, "seconds": round(held)}
            log.warning("receiver held", extra=recurring(**fields))

        wait = None if failure is None else failure.retry_after
        return (self._limits.report_receiver_command(reservation.url, result, wait, log_hold),)


class Responsiveness(IntEnum):
    """How a receiver has answered lately, worst first."""

    SILENT = auto()
    """It gave no answer, here or to another worker."""
    SLOW = auto()
    """It answered slowly more than once, or a send to it is overdue."""
    UNKNOWN = auto()
    QUICK = auto()


@dataclass(slots=True)
class ReceiverStats:
    """What a worker knows of one URL. Times are seconds, instants by the bulkhead's clock."""

    share: int
    """The most sends at once."""
    freed: threading.Condition
    sending: int = 0
    latency: float | None = None
    """How long its last answer took, or its last silence lasted."""
    slow: int = 0
    """How many answers in a row were not quick."""
    last_heard: float = 0.0
    """When it last answered, or was first sent to after being idle, whichever is later."""
    held_until: float = 0.0
    """Nothing is sent before that."""
    back_at: float = 0.0
    """When the last postponed notification returns."""

    def responsiveness(self, now: float, *, silent: bool) -> Responsiveness:
        if silent:
            return Responsiveness.SILENT
        # A single slow answer may be the fault of this machine, which would hit all receivers.
        if self.slow > 1 or (self.sending and now - self.last_heard > QUICK):
            return Responsiveness.SLOW
        return Responsiveness.UNKNOWN if self.latency is None else Responsiveness.QUICK


@dataclass(frozen=True, kw_only=True, slots=True)
class ThreadSlot:
    """A thread that is lent to a receiver."""

    receiver: ReceiverStats
    responsiveness: Responsiveness


class Bulkhead:
    """Shares the threads of a worker among receivers. Thread-safe.

    Of 32 threads a receiver has 2 at first, and one more with each answer: up to 24 while it is
    quick, 8 while it is slow; a silent one has 1. All silent ones together have 8, 16 with the slow
    ones, 24 with those that are unknown.
    """

    def __init__(self, threads: int, clock: Callable[[], float] = time.monotonic) -> None:
        self._quarter = max(1, threads // 4)
        self._three_quarters = max(1, threads - self._quarter)
        self._group_limits = {
            Responsiveness.SILENT: self._quarter,
            Responsiveness.SLOW: max(1, threads // 2),
            Responsiveness.UNKNOWN: self._three_quarters,
            Responsiveness.QUICK: threads,
        }
        self._clock = clock
        self._lock = threading.Lock()
        self._receivers: dict[str, ReceiverStats] = {}
        self._sending: Counter[Responsiveness] = Counter()
        self._waiting = 0

    def enter(self, url: str, *, silent: bool = False, timeout: float = QUICK) -> ThreadSlot | None:
        """Returns a slot, or None if none is free within ``timeout`` seconds.

        No thread waits for a ``silent`` receiver, and at most a quarter of them for slow ones.
        """
        with self._lock:
            receiver = self._receiver(url)
            give_up = self._clock() + timeout
            while True:
                now = self._clock()
                responsiveness = receiver.responsiveness(now, silent=silent)
                if self._has_room(receiver, responsiveness):
                    break
                too_many_waiting = (
                    responsiveness is Responsiveness.SLOW and self._waiting >= self._quarter
                )
                if silent or too_many_waiting or now >= give_up:
                    return None
                self._waiting += 1
                receiver.freed.wait(min(_POLL_INTERVAL, give_up - now))
                self._waiting -= 1
            if not receiver.sending:
                receiver.last_heard = now
            receiver.sending += 1
            self._sending[responsiveness] += 1
            return ThreadSlot(receiver=receiver, responsiveness=responsiveness)

    def _has_room(self, receiver: ReceiverStats, responsiveness: Responsiveness) -> bool:
        no_better = sum(count for each, count in self._sending.items() if each <= responsiveness)
        return receiver.sending < receiver.share and no_better < self._group_limits[responsiveness]

    def leave(
        self, slot: ThreadSlot, latency: float | None = None, *, silent: bool = False
    ) -> None:
        """Frees a slot. ``latency`` is how long the send took, or None if there was none."""
        receiver = slot.receiver
        with self._lock:
            receiver.sending -= 1
            self._sending[slot.responsiveness] -= 1
            if latency is not None:
                receiver.latency = latency
                if silent:
                    receiver.share = 1
                else:
                    receiver.last_heard = self._clock()
                    receiver.slow = receiver.slow + 1 if latency > QUICK else 0
                    most = self._three_quarters if latency <= QUICK else self._quarter
                    receiver.share = min(receiver.share + 1, most)
            receiver.freed.notify()

    def postpone(self, url: str, least: float = 0.0) -> float:
        """Returns the delay for one more notification, which is at least ``least`` seconds.

        The delays are staggered, so that notifications return about as fast as the receiver takes
        them.
        """
        with self._lock:
            receiver, now = self._receiver(url), self._clock()
            latency = QUICK if receiver.latency is None else receiver.latency
            gap = max(_SHORTEST_GAP, latency / receiver.share)
            next_one = max(receiver.back_at, now + least) + gap
            receiver.back_at = min(next_one, now + least + _LONGEST_SPREAD)
            receiver.held_until = now + least
            return receiver.back_at - now

    def held(self, url: str) -> float:
        """Returns how many seconds are left of the hold that ``postpone`` was last given."""
        with self._lock:
            receiver = self._receivers.get(url)
            return max(0.0, receiver.held_until - self._clock()) if receiver else 0.0

    def _receiver(self, url: str) -> ReceiverStats:
        found = self._receivers.get(url)
        if found is None:
            if len(self._receivers) >= _MAX_RECEIVERS:
                self._receivers = {u: each for u, each in self._receivers.items() if each.sending}
            found = ReceiverStats(
                share=min(2, self._quarter), freed=threading.Condition(self._lock)
            )
            self._receivers[url] = found
        return found
