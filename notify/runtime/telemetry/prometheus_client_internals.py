"""The adapter for prometheus_client's internals: the boot time, and a histogram's buckets."""

import time
from bisect import bisect_left

from prometheus_client import Histogram, ProcessCollector


class SandboxedProcessCollector(ProcessCollector):
    """Start time, memory, CPU and open files of this process.

    The base class reads the boot time from /proc/stat, and reports nothing if the unit hides that
    file (``ProcSubset=pid``). This class reads a clock instead.
    """

    def _boot_time(self) -> float:
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)


class BisectingHistogram(Histogram):
    """A histogram that finds the bucket without trying each. It keeps no exemplars."""

    def observe(self, amount: float, exemplar: dict[str, str] | None = None) -> None:
        self._sum.inc(amount)
        self._buckets[bisect_left(self._upper_bounds, amount)].inc(1)
