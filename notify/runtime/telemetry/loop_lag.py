"""Measures an event loop's lag: by how much a timer is late, because something else ran."""

import time
from collections.abc import Callable
from typing import Final

_INTERVAL: Final = 0.25

CallLater = Callable[[float, Callable[[], None]], object]


def watch_lag(call_later: CallLater, observe: Callable[[float], None]) -> None:
    """Passes the lag in seconds to ``observe`` until the loop ends. Call it on the loop."""

    def measure(due: float) -> None:
        # One reading ends this interval and begins the next, so no stall falls between them.
        now = time.monotonic()
        observe(max(0.0, now - due))
        call_later(_INTERVAL, lambda: measure(now + _INTERVAL))

    first = time.monotonic() + _INTERVAL
    call_later(_INTERVAL, lambda: measure(first))
