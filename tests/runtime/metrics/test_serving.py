"""The port of the metrics, where strangers can connect to it."""

import socket
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import pytest

from notify.runtime.telemetry.metrics import ProcessMetrics
from notify.runtime.telemetry.port import MAX_SCRAPES, ScrapeHandler
from tests.support.configs import load
from tests.support.ports import first_of
from tests.support.waiting import eventually


@pytest.fixture
def port(tmp_path: Path) -> int:
    first = first_of(1)
    settings = load(tmp_path, {}, NOTIFY_METRICS_FIRST_PORT=str(first))
    ProcessMetrics().serve(settings, "urgent")
    return first


def test_many_who_say_nothing_hold_neither_threads_nor_prometheus(port: int) -> None:
    before = threading.active_count()
    with ExitStack() as strangers:
        for _ in range(200):
            strangers.enter_context(socket.create_connection(("127.0.0.1", port), 10))
            time.sleep(0.005)  # or the listen queue overflows, and TCP waits a second each time
        eventually(
            lambda: threading.active_count() - before <= MAX_SCRAPES + 1,
            "few threads",
        )
        with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as answer:
            assert b"notify_build_info" in answer.read()


def test_who_is_silent_is_left(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ScrapeHandler, "timeout", 0.2)
    with socket.create_connection(("127.0.0.1", port), 10) as stranger:
        stranger.sendall(b"GET /metrics HTTP/1.1\r\nHost: a")
        assert stranger.recv(100) == b""
