"""Processes that take turns."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from benching.children import ROOT
from tests.support.waiting import eventually

# Like a worker, the child handles SIGTERM, which it cannot do while it is stopped.
BENCHMARK = """
import os, pathlib, sys
from benching.children import Child
from benching.turns import paused

script = "trap exit TERM; echo ready; while :; do sleep 0.1; done"
child = Child(["sh", "-c", script], os.environ, pathlib.Path(sys.argv[1]))
child.until_said("ready")
with paused(child):
    print(child.pid, flush=True)
    sys.stdin.read()
"""


def state_of(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return "Z"


def test_a_paused_process_ends_if_the_benchmark_is_killed(tmp_path: Path) -> None:
    command = sys.executable, "-c", BENCHMARK, tmp_path / "log"
    environ = os.environ | {"PYTHONPATH": f"{ROOT}/ops/dev:{ROOT}"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=environ, **pipes) as benchmark:
        pid = int(benchmark.stdout.readline())
        eventually(lambda: state_of(pid) == "T", "a stopped process")
        benchmark.kill()
    try:
        eventually(lambda: state_of(pid) == "Z", "the end of the process")
    finally:
        if state_of(pid) == "T":
            os.kill(pid, signal.SIGKILL)
