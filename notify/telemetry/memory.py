"""Tunes the garbage collector and the allocator for a long-running process."""

import ctypes
import gc
from typing import Final

# The parameters of glibc's mallopt(3).
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_YOUNG_OBJECTS: Final = 5_000
_OBJECTS_PER_DELIVERY: Final = 100


def tune_garbage_collector(deliveries: int = 0) -> None:
    """Call it when the process has started up.

    What is loaded by then stays, so the collector need not search it. With its default thresholds
    it would run seven times per hundred messages, a thirtieth of their time. The objects of
    concurrent ``deliveries`` come and go in waves, which should not set it off either.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(max(_YOUNG_OBJECTS, deliveries * _OBJECTS_PER_DELIVERY), 20, 50)


def release_large_buffers() -> None:
    """Makes glibc return every freed buffer of half a megabyte or more to the system.

    By default it raises this threshold to the largest buffer so far, and each thread then keeps the
    memory of the largest request that it has handled.
    """
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(_M_MMAP_THRESHOLD, 1 << 19)
        mallopt(_M_TRIM_THRESHOLD, 1 << 20)
