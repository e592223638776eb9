"""``notify up``: everything runs until somebody stops it, and what it prints can be pasted."""

import json
import os
import re
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
import requests

from notify.config import load_settings
from notify.config.api_keys import find_key
from notify.testing.application import SampleApplication, free_address
from notify.testing.local import Servers
from notify.testing.local.process import GuardedProcess
from notify.testing.sandbox import Sandbox
from notify.testing.up import link_config
from tests.waiting import eventually


def shell(lines: str) -> str:
    return subprocess.check_output(["sh", "-ec", lines], text=True, timeout=60)


@pytest.mark.slow
@pytest.mark.broker
@pytest.mark.redis
def test_a_text_by_curl_is_found_as_delivered_and_a_process_that_ends_is_started_again(
    servers: Servers, tmp_path: Path
) -> None:
    output = tmp_path / "output"
    command = [sys.executable, "-m", "notify", "up", "--data", str(tmp_path / "up")]
    environ = dict(os.environ) | servers.environment()
    environ |= {"NOTIFY_API_LISTEN": free_address(), "NOTIFY_CONSOLE_LISTEN": free_address()}
    running = GuardedProcess(command, log=output, cwd=Path.cwd(), env=environ)

    def ready(worker: str) -> list[str]:
        return re.findall(rf"^{worker} +\| .* ready .*pid=(\d+)", output.read_text(), re.MULTILINE)

    try:
        for worker in ("urgent", "normal"):
            eventually(partial(ready, worker), f"{worker}, ready", 90)
        pattern = r"(?s)(  curl .*)\n(  \. .*  notify find \S+)\n\nThe console: (\S+)\n"
        printed = eventually(lambda: re.search(pattern, output.read_text()), "instructions", 90)
        curl, find, console = printed.groups()

        id = json.loads(shell(curl))["id"]
        received = tmp_path / "up" / "received.jsonl"
        eventually(lambda: "notification.delivered" in received.read_text(), "its callback", 60)
        found = shell(find)
        assert re.search(rf"receipt says\s+.*{id}.* delivered .*:\d\d +delivered", found), found
        assert id in requests.get(f"{console}notifications/{id}", timeout=30).text

        (first,) = ready("urgent")
        os.kill(int(first), signal.SIGKILL)
        eventually(lambda: len(ready("urgent")) == 2, "the urgent worker again", 90)
        pids = [int(pid) for worker in ("urgent", "normal") for pid in ready(worker)]
    finally:
        running.stop(60)
        # `notify up` keeps its queues for its next run; here they would only slow the broker.
        requests.delete(f"{servers.management_url}/api/vhosts/notify-up", timeout=30)
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []


def test_its_key_lasts_and_the_configuration_in_use_is_not_touched(
    sandbox: Sandbox, tmp_path: Path
) -> None:
    source, keys = Path("config"), set()
    before = {path: path.stat().st_mtime for path in source.rglob("*")}
    for _ in range(2):
        link_config(source, tmp_path)
        dev = SampleApplication("dev", tmp_path, "127.0.0.1:1", callbacks_to=sandbox, receipts=True)
        settings = load_settings(environ=dev.environ)
        assert settings.problems == []
        assert find_key(settings.api_keys, dev.key)
        keys.add(dev.key)
    assert len(keys) == 1
    assert {path: path.stat().st_mtime for path in source.rglob("*")} == before
