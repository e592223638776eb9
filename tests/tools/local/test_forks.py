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


@pytest.mark.broker
def test_a_signal_to_a_scripts_process_group_stops_its_forks_in_order(deployment, tmp_path):
    script, log = tmp_path / "script", tmp_path / "log/beat.0001.log"
    script.write_text(
        "import signal, notify.__main__\n"
        "if __name__ == '__main__':\n"
        "    signal.signal(signal.SIGTERM, signal.default_int_handler)\n"
        f"    exec({SUPERVISOR!r})\n"
    )
    options = {"env": os.environ | deployment.environ, "cwd": tmp_path, "stdin": subprocess.PIPE}
    with subprocess.Popen([sys.executable, script], start_new_session=True, **options) as parent:
        eventually(lambda: log.exists() and "ready" in log.read_text(), "the start", 120)
        started = family(parent.pid)
        os.killpg(parent.pid, signal.SIGTERM)
        parent.wait(120)
    eventually(lambda: not survivors(started), "the end of all processes")
    assert "stopped" in log.read_text()
    assert "RuntimeWarning" not in log.read_text()
