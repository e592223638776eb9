"""Notify's services as forks of one process, so that they share its imports and their memory."""

import logging
import multiprocessing
import os
import signal
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from multiprocessing import forkserver, resource_tracker
from pathlib import Path
from runpy import run_module
from typing import Final

from notify.local.servers.process import STOP_SECONDS
from notify.local.servers.tether import GRACE, signal_group
from notify.runtime.telemetry.tracing import span_source

NOTIFY: Final = (sys.executable, "-m", "notify")
_STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)


class ForkedService:
    """A command that begins with ``NOTIFY``, with the methods of a ``TetheredProcess``.

    Like that, it ends when this process does. Forks share one command line, so ``ps -o comm``
    shows the name of the log instead, as in "notify-beat".
    """

    def __init__(
        self, command: Sequence[str], *, log: Path, cwd: Path, env: Mapping[str, str]
    ) -> None:
        self.log = log
        log.write_bytes(b"")
        context = multiprocessing.get_context("forkserver")
        _start_fork_server()
        arguments = command[len(NOTIFY) :], log.absolute(), cwd, dict(env)
        self._process = context.Process(target=_serve, args=arguments)
        self._process.start()

    def alive(self) -> bool:
        return self._process.is_alive()

    def ask_to_stop(self) -> None:
        self._process.terminate()

    def stop(self) -> None:
        """Asks the service to end, and kills it if it does not."""
        self.ask_to_stop()
        self._process.join(STOP_SECONDS)
        self.kill()

    def kill(self) -> None:
        self._process.kill()
        self._process.join()
        self.abandon()

    def abandon(self) -> None:
        """Kills the processes that the service has left behind."""
        assert self._process.pid
        signal_group(self._process.pid, signal.SIGKILL)


def _start_fork_server() -> None:
    """Starts the parent of the forks unless it runs, with the stop signals blocked.

    It shares this process's group, and must outlive a signal to that, as from ``kill %1``. Without
    it, all services would seem to have ended, and would be killed in the middle of their work.
    """
    forkserver.set_forkserver_preload(["notify.local.preload"])
    resource_tracker.ensure_running()  # first, because its start unblocks these signals
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
    try:
        forkserver.ensure_running()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _serve(arguments: Sequence[str], log: Path, cwd: Path, env: Mapping[str, str]) -> None:
    """Runs in the fork, and does what ``python -m notify`` would."""
    os.setsid()  # Ctrl-C is for the parent, which stops the services before their servers.
    with log.open("ab") as output:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(output.fileno(), stream.fileno())
    with suppress(OSError):
        Path("/proc/self/comm").write_text(f"notify-{log.name.partition('.')[0]}")
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(env)
    # Every thread must block the signal until the service can reload; see ``notify.__main__``.
    signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGHUP])
    threading.Thread(target=_end_with_parent, name="parent", daemon=True).start()
    sys.argv[1:] = arguments
    # The script "notify" has imported the module, of which ``run_module`` would warn.
    sys.modules.pop("notify.__main__", None)
    try:
        run_module("notify", run_name="__main__")
    finally:
        # A fork of multiprocessing runs no exit handlers.
        if spans := span_source():
            spans.close()
        logging.shutdown()


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent
    parent.join()
    signal_group(os.getpid(), signal.SIGTERM)
    time.sleep(GRACE)
    signal_group(os.getpid(), signal.SIGKILL)
