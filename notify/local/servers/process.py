"""Child processes that cannot outlive this one, and servers that run as such processes."""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from notify.errors import Unavailable
from notify.local.servers import tether

# On a busy machine RabbitMQ can take over a minute. A server that ends is noticed at once.
START_SECONDS = 150.0
STOP_SECONDS = 15.0
POLL_SECONDS = 0.05

_KNOWN_FAILURES = {
    "eaddrinuse|address already in use": (
        "a port that it needs is in use (start again, another one is chosen)"
    ),
    "enospc|no space left": "no space left on the disk",
    "emfile|too many open files": "too many open files (ulimit -n)",
}
_ERROR_LINE = re.compile(r"error|fail|fatal|cannot|denied|not found|unsupported", re.IGNORECASE)
_MAX_QUOTE = 200


class TetheredProcess:
    """A command that runs below ``tether.py``; ``pid`` is the command's own, not the tether's."""

    def __init__(
        self,
        command: Sequence[str],
        *,
        log: Path,
        cwd: Path,
        env: Mapping[str, str],
        held: Sequence[int] = (),
    ) -> None:
        """``held`` are descriptors that the tether, not the command, keeps open to its end."""
        self.log = log
        with log.open("wb") as output:
            self._tether = subprocess.Popen(
                [sys.executable, "-I", "-S", tether.__file__, str(os.getpid()), *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                cwd=cwd,
                env=dict(env),
                pass_fds=held,
                start_new_session=True,
            )
        assert self._tether.stdout is not None
        try:
            with self._tether.stdout as report:
                line = report.readline()
            if not line:
                raise Unavailable(f"{command[0]} could not be started; see {log}")
            self.pid = int(line)
        except BaseException:
            self.abandon()
            raise

    def alive(self) -> bool:
        return self._tether.poll() is None

    def ask_to_stop(self) -> None:
        self._signal(signal.SIGTERM)

    def stop(self, timeout: float = STOP_SECONDS) -> None:
        """Asks the command to end, waits for it, and kills what does not."""
        self.ask_to_stop()
        try:
            self._tether.wait(timeout)
        except subprocess.TimeoutExpired:
            self._signal(signal.SIGKILL)
            self._tether.wait()
        finally:
            self.abandon()

    def kill(self) -> None:
        """Ends the command the way a crash would."""
        self._signal(signal.SIGKILL)
        self._tether.wait()
        self.abandon()

    def abandon(self) -> None:
        """Lets go of the tether's pipe: it stops the command by itself, whatever we do next."""
        if self._tether.stdin is not None:
            with suppress(BrokenPipeError):
                self._tether.stdin.close()

    def _signal(self, number: signal.Signals) -> None:
        if self.alive():
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)


@dataclass(frozen=True, kw_only=True)
class Program:
    """How to run a server. ``is_ready`` tells whether the running server can be used."""

    name: str
    command: tuple[str, ...]
    directory: Path
    environment: Mapping[str, str]
    is_ready: Callable[[], bool]

    @property
    def log(self) -> Path:
        return self.directory / "output.log"


class ServerProcess:
    """A program that can be started, stopped, killed and started again."""

    def __init__(self, program: Program, lock: int) -> None:
        self.name = program.name
        self._program = program
        self._lock = lock
        self._process: TetheredProcess | None = None

    @property
    def pid(self) -> int:
        if self._process is None:
            raise Unavailable(f"{self.name} is not running")
        return self._process.pid

    def start(self) -> None:
        """Starts the server, without waiting until it is ready."""
        if self._process is not None and self._process.alive():
            raise Unavailable(f"{self.name} is running already")
        program = self._program
        self._process = TetheredProcess(
            program.command,
            log=program.log,
            cwd=program.directory,
            env=program.environment,
            held=(self._lock,),
        )

    def wait_until_ready(self, timeout: float = START_SECONDS) -> None:
        deadline = time.monotonic() + timeout
        while not self._program.is_ready():
            self._check_alive()
            if time.monotonic() > deadline:
                raise Unavailable(
                    f"{self.name} does not answer after {timeout:.0f} s; see {self._program.log}"
                )
            time.sleep(POLL_SECONDS)
        self._check_alive()

    def ask_to_stop(self) -> None:
        if self._process is not None:
            self._process.ask_to_stop()

    def stop(self, *, kill: bool = False) -> None:
        """Ends the server, in order or by SIGKILL, and waits for the end."""
        process, self._process = self._process, None
        if process is not None:
            process.kill() if kill else process.stop()

    def _check_alive(self) -> None:
        """Raises unless our process runs: the server that answers on our port may be another."""
        if self._process is None or not self._process.alive():
            log = self._program.log
            output = log.read_text(errors="replace") if log.exists() else ""
            raise Unavailable(f"{self.name} stopped: {failure_reason(output)}; see {log}")


def failure_reason(output: str) -> str:
    """Says why a server ended: a known failure, else its last error line, else its last line."""
    for pattern, reason in _KNOWN_FAILURES.items():
        if re.search(pattern, output, re.IGNORECASE):
            return reason
    lines = [line.strip() for line in output.splitlines() if re.search(r"[A-Za-z]", line)]
    errors = [line for line in lines if _ERROR_LINE.search(line)]
    return (errors or lines or ["it said nothing"])[-1][:_MAX_QUOTE]
