"""``notify up``: everything runs until somebody stops it."""

import os
import re
import signal
import sys
from functools import partial
from pathlib import Path

import pytest
import requests

from notify.testing.local import Servers
from notify.testing.local.process import GuardedProcess
from tests.waiting import eventually


@pytest.mark.slow
@pytest.mark.broker
@pytest.mark.redis
def test_all_run_and_one_that_ends_is_started_again(servers: Servers, tmp_path: Path) -> None:
    output = tmp_path / "output"
    command = [sys.executable, "-m", "notify", "up", "--data", str(tmp_path / "up")]
    environ = dict(os.environ) | servers.environment()
    running = GuardedProcess(command, log=output, cwd=Path.cwd(), env=environ)

    def ready(worker: str) -> list[str]:
        return re.findall(rf"^{worker} +\| .* ready .*pid=(\d+)", output.read_text(), re.MULTILINE)

    try:
        for worker in ("urgent", "normal"):
            eventually(partial(ready, worker), f"{worker}, ready", 90)
        assert "export NOTIFY_SANDBOX_HTTP=http://" in output.read_text()
        (first,) = ready("urgent")
        os.kill(int(first), signal.SIGKILL)
        eventually(lambda: len(ready("urgent")) == 2, "the urgent worker again", 90)
        pids = [int(pid) for worker in ("urgent", "normal") for pid in ready(worker)]
    finally:
        running.stop(60)
        # `notify up` keeps its queues for its next run; here they would only slow the broker.
        requests.delete(f"{servers.management_url}/api/vhosts/notify-up", timeout=30)
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []
