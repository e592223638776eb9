"""The adapter for prometheus_client's internals: the boot time, which it takes as no argument."""

import time

from prometheus_client import ProcessCollector


class SandboxedProcessCollector(ProcessCollector):
    """Start time, memory, CPU and open files of this process.

    The base class reads the boot time from /proc/stat, and reports nothing if the unit hides that
    file (``ProcSubset=pid``). This class reads a clock instead.
    """

    def _boot_time(self) -> float:
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
