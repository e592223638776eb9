"""Whether this process is live and ready: the answers to ``GET /live`` and ``GET /ready``."""

import time
from collections.abc import Callable
from typing import Final

# How long each main loop may go without a round, as in WatchdogSec of its unit.
_PATIENCE: Final = {"archiver": 120.0, "exporter": 180.0}
_USUAL_PATIENCE: Final = 60.0


class Vitals:
    """The main loop writes, and the threads that answer probes read. Neither asks a server."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._patience = _USUAL_PATIENCE
        self._last_round: float | None = None
        self._fault = ""
        self.why_not_ready: Callable[[], str] = lambda: "starting"
        """Returns an empty text while the process does its work."""

    def belong_to(self, process: str) -> None:
        self._patience = _PATIENCE.get(process, _USUAL_PATIENCE)

    def record_round(self) -> None:
        """The main loop has made a round. Until the first one, the process counts as starting."""
        self._last_round = self._clock()

    def record_fault(self, fault: str) -> None:
        """The process is beyond repair."""
        self._fault = fault

    def mark_not_ready(self, reason: str) -> None:
        """An empty ``reason`` means that the process is ready."""
        self.why_not_ready = lambda: reason

    def why_not_live(self) -> str:
        silence = 0.0 if self._last_round is None else self._clock() - self._last_round
        return self._fault or (f"stuck for {silence:.0f} s" if silence > self._patience else "")


VITALS: Final = Vitals()
"""Those of this process."""
