"""Notices a backlog that a higher concurrency would shorten, and notes it for the doctor."""

import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from notify.errors import LedgerUnavailable
from notify.worker.queue import WorkQueue

LOOK_EVERY: Final = 1.0
_LOOKS: Final = 5
# A delivery that waits for a rate limit is not in flight, and more of those would not help.
_IN_FLIGHT_SHARE: Final = 0.6
_BUSY_CPU_SHARE: Final = 0.6


class _Look(NamedTuple):
    at: float
    cpu: float
    in_flight: list[int]


class SaturationWatch:
    """Judges the last few looks together. One thread calls ``look``."""

    def __init__(
        self,
        queues: Sequence[WorkQueue],
        clock: Callable[[], float] = time.monotonic,
        cpu_clock: Callable[[], float] = time.process_time,
    ) -> None:
        self._queues = queues
        self._clock = clock
        self._cpu_clock = cpu_clock
        self._looks = deque[_Look](maxlen=_LOOKS)

    def look(self) -> None:
        in_flight = [len(each.pipeline.providers.sending) for each in self._queues]
        self._looks.append(last := _Look(self._clock(), self._cpu_clock(), in_flight))
        first = self._looks[0]
        has_cpu = last.cpu - first.cpu < (last.at - first.at) * _BUSY_CPU_SHARE
        for number, queue in enumerate(self._queues if has_cpu else ()):
            mean = sum(each.in_flight[number] for each in self._looks) / _LOOKS
            if mean >= queue.concurrency * _IN_FLIGHT_SHARE:
                (ready,) = queue.pipeline.stores.queue_depths.ready([queue.name])
                if ready > queue.concurrency:
                    with suppress(LedgerUnavailable):
                        queue.pipeline.ledger.record_saturation(queue.name, queue.concurrency)
