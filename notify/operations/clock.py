"""Waits at boot until the kernel's clock is synchronized; ``clock-for-notify.service`` runs it.

Every time service reports its progress to the kernel, so this needs neither D-Bus nor the
service's name.
"""

import ctypes
import os
import sys
import time
from collections.abc import Callable
from typing import Final

PATIENCE: Final = 60
# The kernel's estimate of its error, in microseconds, until a time service has set the clock.
# The flag STA_UNSYNC is no evidence, because chrony leaves it set without "rtcsync".
_UNSYNCHRONIZED: Final = 16_000_000


class _Timex(ctypes.Structure):
    """The beginning of ``struct timex``, and room for the rest."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("freq", ctypes.c_long),
        ("maxerror", ctypes.c_long),
        ("rest", ctypes.c_byte * 512),
    )


def maximum_error() -> int:
    """The clock's maximum error in microseconds. With ``modes`` 0, ``adjtimex`` only reads."""
    timex = _Timex()
    if ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.byref(timex)) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return int(timex.maxerror)


def wait_for_clock(
    ask: Callable[[], int] = maximum_error, sleep: Callable[[float], None] = time.sleep
) -> str:
    """Waits for at most ``PATIENCE`` seconds. Returns why the clock may be wrong, or nothing."""
    for _ in range(PATIENCE):
        try:
            if ask() < _UNSYNCHRONIZED:
                return ""
            problem = "the clock is not synchronized"
        except OSError as error:
            problem = f"adjtimex failed: {error.strerror}"
        sleep(1)
    return f"{problem}; Notify starts after {PATIENCE} s anyway (see notify runbook hosts-disagree)"


if __name__ == "__main__":
    if found := wait_for_clock():
        sys.exit(found)
    sys.stdout.write("the clock is synchronized\n")
