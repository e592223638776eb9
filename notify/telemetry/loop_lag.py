"""Measures an event loop's lag: by how much a timer is late, because something else ran."""

import time
from collections.abc import Callable
from typing import Final

_INTERVAL: Final = 0.25

CallLater = Callable[[float, Callable[[], None]], object]


def watch_lag(call_later: CallLater, observe: Callable[[float], None]) -> None:
    """Passes the lag in seconds to ``observe`` until the loop ends. Call it on the loop."""
    due = time.monotonic() + _INTERVAL

    def measure() -> None:
        observe(max(0.0, time.monotonic() - due))
        watch_lag(call_later, observe)

    call_later(_INTERVAL, measure)
