"""Tunes the garbage collector and the allocator for a long-running process."""

import ctypes
import gc
from typing import Final

RETURN_EVERY: Final = 10.0
"""Seconds between two calls of ``return_freed_memory``."""
_LIBC: Final = ctypes.CDLL(None)
# The parameters of glibc's mallopt(3).
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8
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
    if mallopt := getattr(_LIBC, "mallopt", None):
        mallopt(_M_MMAP_THRESHOLD, 1 << 19)
        mallopt(_M_TRIM_THRESHOLD, 1 << 20)


def share_heaps() -> None:
    """Makes all threads allocate from two heaps. Call it before they start.

    By default glibc has up to eight heaps for each core, and each keeps some of what its threads
    have freed. The process then grows for as long as large messages meet new threads.
    """
    if mallopt := getattr(_LIBC, "mallopt", None):
        mallopt(_M_ARENA_MAX, 2)


def return_freed_memory() -> None:
    """Makes glibc return the free pages that lie between blocks in use."""
    if trim := getattr(_LIBC, "malloc_trim", None):
        trim(0)
