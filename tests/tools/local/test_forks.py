"""The services of ``notify up``, which are forks of one process."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.waiting import eventually
from tests.tools.local.processes import family, survivors

SUPERVISOR = """
import os, pathlib, sys
from notify.local.forks import ForkedService
from notify.local.processes import Supervisor, notify
options = {"logs": pathlib.Path("log"), "environ": os.environ, "launch": ForkedService}
with Supervisor({"beat": notify("beat")}, announce=print, **options):
    sys.stdin.read()
"""


@pytest.mark.broker
def test_a_fork_is_started_again_and_ends_with_a_killed_supervisor(deployment, tmp_path):
    def log(start):
        path = tmp_path / f"log/beat.000{start}.log"
        return path.read_text() if path.exists() else ""

    def beat():
        for pid in family(supervisor.pid):
            with suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text() == "notify-beat\n":
                    return pid
        return None

    command, environ = [sys.executable, "-c", SUPERVISOR], os.environ | deployment.environ
    with subprocess.Popen(command, env=environ, cwd=tmp_path, stdin=subprocess.PIPE) as supervisor:
        eventually(lambda: "ready" in log(1), "the first start", 120)
        os.kill(beat(), signal.SIGKILL)
        eventually(lambda: "ready" in log(2), "the second start")
        os.kill(beat(), signal.SIGHUP)
        eventually(lambda: "read again" in log(2), "the reload")
        started = family(supervisor.pid)
        supervisor.kill()
    eventually(lambda: not survivors(started), "the end of all processes")
    assert "stopped" in log(2)
