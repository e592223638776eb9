"""Python programs as real processes that skip their imports.

A new interpreter spends most of a second importing Notify and its libraries, and the tests start
hundreds. So multiprocessing's fork server imports them once, and each program is a fork of it: it
has its own pid, environment and exit code, and signals reach it as they reach any process.

A test about what a process imports, or about its memory, needs a new interpreter instead.
"""

import atexit
import multiprocessing
import os
import runpy
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from notify.stores.archive.erasing import _SCRYPT_COST
from tests.support import slow_archiver

ROOT = Path(__file__).parents[2]

_FORK_SERVER = multiprocessing.get_context("forkserver")
_FORK_SERVER.set_forkserver_preload(["tests.support.fork_preload"])


class Fork:
    """Runs ``python -m MODULE …`` or ``python -c CODE …``, with the methods of a ``Popen``.

    ``arguments`` are those after ``python``. Output is appended to its files, or else goes where
    the tests' own goes.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        environ: Mapping[str, str] = os.environ,
        *,
        stdin: Path | None = None,
        stdout: Path | None = None,
        stderr: Path | None = None,
    ) -> None:
        for path in filter(None, (stdout, stderr)):
            path.touch()
        self.args = list(arguments)
        inherited = self.args, dict(environ), (stdin, stdout, stderr), _SCRYPT_COST
        delay = slow_archiver.DELAY if self.args[1:3] == ["notify", "archiver"] else 0
        self._process = _FORK_SERVER.Process(target=_become, args=(*inherited, delay), daemon=True)
        self._process.start()
        assert self._process.pid
        self.pid = self._process.pid

    @property
    def returncode(self) -> int | None:
        return self._process.exitcode

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        self._process.join(timeout)
        if self.returncode is None:
            raise subprocess.TimeoutExpired(self.args, timeout or 0)
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def run_python(
    *arguments: str, environ: Mapping[str, str] = os.environ, input: bytes = b""
) -> subprocess.CompletedProcess[str]:
    """Runs a ``Fork`` to its end, and returns its exit code and its output."""
    with tempfile.TemporaryDirectory() as directory:
        stdin, stdout, stderr = (Path(directory, name) for name in ("in", "out", "err"))
        stdin.write_bytes(input)
        fork = Fork(arguments, environ, stdin=stdin, stdout=stdout, stderr=stderr)
        try:
            code = fork.wait(60)
        finally:
            fork.kill()
        output = (file.read_text(encoding="utf-8") for file in (stdout, stderr))
        return subprocess.CompletedProcess(arguments, code, *output)


def _become(
    arguments: list[str],
    environ: dict[str, str],
    files: Sequence[Path | None],
    proof_cost: dict[str, int],
    commit_delay: float,
) -> None:
    """Does in the fork what an interpreter does at its start and at its end."""
    _SCRYPT_COST.update(proof_cost)  # See plugins/proofs.py.
    if commit_delay:
        slow_archiver.delay_commits(commit_delay)
    for stream, path in zip((sys.stdin, sys.stdout, sys.stderr), files, strict=True):
        if path is not None:
            with path.open("rb" if stream is sys.stdin else "ab") as file:
                os.dup2(file.fileno(), stream.fileno())
    os.chdir(ROOT)
    os.environ.clear()
    os.environ.update(environ)
    time.tzset()
    option, program, *rest = arguments
    sys.argv = [option, *rest]
    if folder := environ.get("PYTHONPATH"):
        sys.path.insert(0, folder)
        if (customization := Path(folder, "sitecustomize.py")).exists():
            exec(customization.read_text(encoding="utf-8"), {"__name__": "sitecustomize"})
    try:
        if option == "-m":
            runpy.run_module(program, run_name="__main__", alter_sys=True)
        else:
            exec(program, {"__name__": "__main__"})
    finally:
        atexit._run_exitfuncs()
