"""Waiting for a condition with a deadline."""

import time
from collections.abc import Callable
from typing import TypeVar

_T = TypeVar("_T")
# A machine may be several times as slow as another: what is waited for comes later, or never.
PATIENCE = 3


def eventually(probe: Callable[[], _T | None], what: str, seconds: float = 20.0) -> _T:
    """Polls until ``probe`` answers something true, which it returns; fails by name.

    ``seconds`` is what it may take on an idle machine.
    """
    deadline = time.monotonic() + seconds * PATIENCE
    while True:
        before = time.thread_time()
        value = probe()
        if value:
            return value
        assert time.monotonic() < deadline, f"not within {seconds * PATIENCE:g} s: {what}"
        # A costly probe is made less often: it takes the processor from what it waits for.
        time.sleep(min(0.02 + 20 * (time.thread_time() - before), 0.25))
