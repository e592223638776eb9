"""A thread that works beside a drill."""

import threading
from abc import ABC, abstractmethod


class DrillThread(ABC):
    """If its work fails, the drill finds the exception in ``error``, and raises it."""

    def __init__(self, name: str) -> None:
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run_and_keep_error, name=name, daemon=True)
        self.error: Exception | None = None

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Begins nothing new, and waits for the end of what is under way, such as a repair."""
        self._stopping.set()
        self._thread.join()

    @abstractmethod
    def _run(self) -> None:
        """Returns soon after ``_stopping`` is set."""

    def _run_and_keep_error(self) -> None:
        try:
            self._run()
        except Exception as error:
            self.error = error
