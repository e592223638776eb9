"""Starts the processes that work on drafts, and reuses them while somebody types.

They are new interpreters and not forks, so they have none of the API's secrets or connections.
"""

import logging
import os
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from queue import Empty, LifoQueue
from typing import Any, Final

from notify.core.text.exact_json import ascii_json, parse_json
from notify.runtime.telemetry.logs import event
from notify.web.console.drafts import confined
from notify.web.console.drafts.rendering import DraftProblem

log = logging.getLogger(__name__)

# What Python may need to find itself and its libraries.
_INHERITED: Final = ("LD_LIBRARY_PATH", "PYTHONHOME", "PYTHONTZPATH", "PYTHONPYCACHEPREFIX")
# The seconds for a process to start, and between its last use and its own end.
_MARGIN: Final = 20


class DraftRefused(Exception):
    """A draft has problems, or has exceeded a limit."""

    def __init__(self, *problems: DraftProblem) -> None:
        super().__init__("the draft was refused")
        self.problems = problems


class DraftProcesses:
    """Thread-safe. It has at most as many processes as it has had concurrent callers."""

    def __init__(self) -> None:
        self._idle = LifoQueue[_Process]()

    def run(self, task: str, **arguments: Any) -> Any:
        """Returns the result of one of ``confined``'s tasks. Raises ``DraftRefused``."""
        process = self._take()
        answer = process.ask({"task": task, "arguments": arguments})
        if "result" in answer:
            self._idle.put(process)
            return answer["result"]
        # It was interrupted at an arbitrary point, so it serves no other draft.
        status = process.end()
        if "refusal" in answer:
            raise DraftRefused(answer["refusal"])
        log.warning("a draft's process failed", extra=event(status=status, error=answer.get("bug")))
        cause = "it may need too much time or memory; the log of notify api has the details"
        raise DraftRefused({"text": f"the draft cannot be rendered: {cause}"})

    def _take(self) -> "_Process":
        with suppress(Empty):
            while not (process := self._idle.get_nowait()).is_usable():
                process.end()
            return process
        try:
            return _Process()
        except OSError as error:
            problem = f"the process that renders drafts cannot start: {error.strerror}"
            raise DraftRefused({"text": problem}) from None


class _Process:
    def __init__(self) -> None:
        environ = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path)
        self._socket, theirs = socket.socketpair()
        with theirs:
            self._child = subprocess.Popen(
                (sys.executable, "-P", "-m", confined.__name__),
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env=environ,
                cwd="/",
            )
        self._socket.settimeout(confined.WALL_SECONDS + _MARGIN)
        self._used = time.monotonic()

    def is_usable(self) -> bool:
        is_fresh = time.monotonic() - self._used < confined.IDLE_SECONDS - _MARGIN
        return is_fresh and self._child.poll() is None

    def ask(self, request: dict[str, Any]) -> dict[str, Any]:
        """Returns the answer, which is empty if the process has ended or does not respond."""
        try:
            self._socket.sendall(f"{ascii_json(request)}\n".encode())
            with self._socket.makefile("rb") as answers:
                line = answers.readline(confined.ANSWER_MB * 2**20 + 1)
            answer: dict[str, Any] = parse_json(line.decode())
        except (OSError, ValueError):
            return {}
        self._used = time.monotonic()
        return answer

    def end(self) -> int:
        self._child.kill()
        self._socket.close()
        return self._child.wait()
