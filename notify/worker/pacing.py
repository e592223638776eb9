"""Makes the bulk work of broadcasts give way to normal notifications in the same process.

All deliveries share one event loop, so each step of a normal notification waits for a step of every
other delivery in flight, and a broadcast to fast providers keeps every bulk slot full. Fewer slots
would starve a slow provider, which needs many and takes little CPU time. So while normal
notifications arrive, a broadcast's deliveries begin one by one, each when the process is idle.
"""

import math
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from notify.core.notification import Notification
from notify.loop import Lock

RECENT: Final = 5.0
"""For so many seconds after a normal notification, more are expected."""
HEAD_START: Final = 0.03
"""A normal notification mostly waits for Redis and RabbitMQ, so the process only looks idle."""
LONGEST_WAIT: Final = 0.25
BURST: Final = 10
"""So many begin after the longest wait, so that a broadcast goes on in a busy process."""
# The process is idle if it has computed, or waited for a processor, for less than this share of so
# many seconds.
_IDLE_SHARE: Final = 0.5
_WATCHED: Final = 0.003


@dataclass(slots=True)
class _Gate:
    """Deliveries pass it one at a time. The next ``free`` ones need not wait."""

    lock: Lock = field(default_factory=Lock)
    free: int = 0


class BroadcastPacing:
    """One for each worker process, for the greenlets of its loop.

    ``pause`` waits that many seconds and returns whether the worker is stopping.
    """

    def __init__(
        self,
        pause: Callable[[float], bool],
        clock: Callable[[], float] = time.monotonic,
        cpu_clock: Callable[[], float] = time.process_time,
    ) -> None:
        self._pause = pause
        self._clock = clock
        self._cpu_clock = cpu_clock
        self._last_normal = -math.inf
        # One for each channel, or the many runs would hold up their own messages.
        self._gates = defaultdict[str, _Gate](_Gate)

    def admit(self, notification: Notification) -> None:
        """Returns when the delivery may begin. Only a broadcast's bulk work ever waits."""
        if notification.priority == "normal":
            self._last_normal = self._clock()
        elif notification.via and self._clock() < self._last_normal + RECENT:
            gate = self._gates[notification.channel]
            with gate.lock:
                if gate.free:
                    gate.free -= 1
                elif not self._wait_until_idle():
                    gate.free = BURST - 1

    def _wait_until_idle(self) -> bool:
        """Returns False if that takes too long."""
        give_up = self._clock() + LONGEST_WAIT
        while (begun := self._clock()) < give_up:
            used = self._cpu_clock()
            if begun >= self._last_normal + RECENT or self._pause(_WATCHED):
                return True
            now = self._clock()
            busy = max(self._cpu_clock() - used, now - begun - _WATCHED)
            if busy < (now - begun) * _IDLE_SHARE and now >= self._last_normal + HEAD_START:
                return True
        return False
