"""Processes that are killed on purpose, and those that end by themselves."""

import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from notify.local.processes import Supervisor
from tests.support.waiting import eventually

LASTING = ["/bin/sh", "-c", "echo $$ >> pids; exec sleep 1000"]
BRIEF = ["/bin/sh", "-c", "echo $$ >> brief; exit 3"]

Make = Callable[..., Supervisor]


@pytest.fixture
def events() -> list[str]:
    return []


@pytest.fixture
def supervisor(
    tmp_path: Path, events: list[str], monkeypatch: pytest.MonkeyPatch
) -> Callable[..., Iterator[Supervisor]]:
    monkeypatch.chdir(tmp_path)

    def make(**commands: list[str]) -> Supervisor:
        return Supervisor(
            commands, logs=tmp_path / "log", environ=dict(os.environ), announce=events.append
        )

    return make  # type: ignore[return-value]


def pids(name: str = "pids") -> list[int]:
    path = Path(name)
    return [int(line) for line in path.read_text().split()] if path.exists() else []


def gone(pid: int) -> bool:
    return not Path(f"/proc/{pid}").exists()


def test_a_killed_process_is_gone_and_started_again_at_once(
    supervisor: Make, events: list[str]
) -> None:
    with supervisor(one=LASTING) as running:
        first = eventually(pids, "the first process")[0]
        running.kill("one")
        assert gone(first)
        second = eventually(lambda: pids()[1:], "the second process")[0]
        assert not gone(second)
    assert gone(second)
    assert (events, running.ended_by_themselves) == ([], [])
    assert sorted(path.name for path in Path("log").iterdir()) == ["one.0001.log", "one.0002.log"]


def test_what_ends_by_itself_is_told_and_started_again(supervisor: Make, events: list[str]) -> None:
    with supervisor(brief=BRIEF) as running:
        eventually(lambda: len(pids("brief")) >= 2, "a second start")
    assert events[0] == "brief: exited unexpectedly; see brief.0001.log"
    assert running.ended_by_themselves[0] == "brief.0001.log"


def test_paused_restarts_are_made_up_for(supervisor: Make, events: list[str]) -> None:
    with supervisor(brief=BRIEF) as running:
        with running.restarts_paused():
            eventually(lambda: events, "the first end")
            time.sleep(1.5)  # a restart is due after one second
            assert len(pids("brief")) == 1
        eventually(lambda: len(pids("brief")) >= 2, "a second start")


def test_all_are_stopped_when_one_cannot_be_started(supervisor: Make) -> None:
    with pytest.raises(OSError), supervisor(**{"one": LASTING, "no/log": LASTING}):
        raise AssertionError("not reached")
    assert all(gone(pid) for pid in pids())
