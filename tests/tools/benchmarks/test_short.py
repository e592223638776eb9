"""The benchmarks work; how fast anything is, is not tested."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from benching.registry import SCENARIOS
from tests.support.forking import run_python

ROOT = Path(__file__).parents[3]
PAGES = "performance.md", "dev/benching/README.md"
# A few that share servers, so that several processes can run them side by side.
GROUPS = {
    "shipped": ("shipped", "small", "steady", "content", "second-tries"),
    "publishing": ("publish", "api", "email", "outbox"),
    "delivering": ("deliver", "cost", "urgent", "end-to-end"),
    "broadcasting": ("broadcast", "status", "events", "accounts"),
    "storing": ("schedules", "console", "inbox", "people", "sequences"),
    "starting": ("starts", "commands"),
    "mailing": ("signed", "render", "recover", "recurring"),
    "settling": ("receipts", "archive", "scale", "smtp"),
    "sizes": ("memory", "storage", "growth", "streams"),
}


def bench(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "benching", *arguments],
        env=dict(os.environ) | {"PYTHONPATH": "ops/dev:ops/client"},
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )


def test_each_scenario_is_tried() -> None:
    tried = [name for group in GROUPS.values() for name in group]
    assert sorted(tried) == sorted(scenario.name for scenario in SCENARIOS)


@pytest.mark.drill
@pytest.mark.benchmark
@pytest.mark.timeout(630)
@pytest.mark.parametrize("group", GROUPS)
def test_the_short_form_prints_a_table_for_each_scenario(group: str) -> None:
    done = bench("--short", *(f"--only={name}" for name in GROUPS[group]))
    assert done.returncode == 0, done.stderr
    for name in GROUPS[group]:
        assert f"(`{name}`)\n\n|  | " in done.stdout


@pytest.mark.drill
@pytest.mark.benchmark
@pytest.mark.timeout(630)
def test_the_short_form_compares_with_a_commit(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    done = bench("--short", "--against", "HEAD")
    assert done.returncode == 0, done.stderr
    compared = re.findall(r"^\| (.+): CPU.* ÷ \1 at \w{8}: CPU", done.stdout, re.MULTILINE)
    assert compared == [
        *("Burst of SMS", "The archiver at 30 SMS a second"),
        *("Posting an event", "Posting a templated SMS"),
        *("Worker", "`notify api`", "End to end", *["Worker with a replica"] * 2),
        *("Worker", "Worker, signed HTML", "HTML and derived text", "Plain SMS", "One-step run"),
        *("No fallbacks", "Half fall back"),
        *["`notify up`"] * 5,
        "Starting and acknowledging",
        *["Few templates and rows"] * 8,
        *["Many templates and rows"] * 5,
    ]
    assert done.stdout.count("Not compared") == sum(not (e.own or e.paired) for e in SCENARIOS)


def test_each_scenario_is_reported() -> None:
    page = "".join((ROOT / "ops" / each).read_text() for each in PAGES)
    assert [each.name for each in SCENARIOS if f"`{each.name}`" not in page] == []


def test_the_list_names_all() -> None:
    done = bench("--list")
    names = [line.split()[0] for line in done.stdout.splitlines()]
    assert names == [scenario.name for scenario in SCENARIOS]


@pytest.mark.parametrize("arguments", [["--only", "nothing"], ["--rounds", "0"]])
def test_what_there_is_not_to_measure(arguments: list[str]) -> None:
    assert run_python("-m", "benching", *arguments).returncode == 2
