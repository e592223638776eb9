"""Another commit as a contestant."""

import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from benching.checkouts import HERE, export
from benching.command import run_scenarios
from benching.ours import Ours
from benching.registry import Scenario
from benching.rounds import Contestant
from benching.values import Broken, Figure, Run

SETUP = f'#!/bin/sh\nmkdir -p .venv/bin\nln -sf "{HERE.python}" .venv/bin/python\n'


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Has one commit, whose ``notify`` only prints a line."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    root = tmp_path / "repository"
    files = {
        "notify/__init__.py": "",
        "notify/__main__.py": "print('the committed code')",
        "ops/requirements.lock": "pika==1",
        "ops/setup": SETUP,
        **{
            f"config/channels/{name}.toml": "providers = []" for name in ("sms", "email", "webhook")
        },
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "ops/setup").chmod(0o755)
    git = "git", "-c", "user.name=Ada", "-c", "user.email=ada@example.com"
    for arguments in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "first"]):
        subprocess.run([*git, *arguments], cwd=root, check=True, capture_output=True)
    return root


def test_the_commits_code_runs_and_not_the_installed_one(repository: Path, tmp_path: Path) -> None:
    (repository / "notify/__main__.py").write_text("print('an edit')")
    checkout = export("HEAD", repository)
    assert checkout.python == HERE.python
    worker = Ours(checkout, tmp_path / "ours", {}, concurrency=1).worker(prefix="any")
    worker.wait(60)
    assert worker.text() == "the committed code\n"


def test_a_commit_with_fewer_dependencies_uses_ours(repository: Path) -> None:
    (repository / "ops/requirements.lock").write_text("babel==2\npika==1")
    assert export("HEAD", repository).python == HERE.python


def test_a_commit_with_other_dependencies_gets_its_own(repository: Path) -> None:
    (repository / "ops/requirements.lock").write_text("pika==2")
    checkout = export("HEAD", repository)
    assert checkout.python == checkout.root / ".venv/bin/python"
    assert checkout.python.exists()


@pytest.mark.parametrize("name", ["nothing", "", "--all", "HEAD:ops"])
def test_what_is_not_a_commit_is_refused(repository: Path, name: str) -> None:
    with pytest.raises(Broken, match=f"'{name}' is not a commit"):
        export(name, repository)


def stage(name: str, *cpu: float):
    checkout, sizes = SimpleNamespace(name=name), SimpleNamespace(rounds=len(cpu))
    return SimpleNamespace(checkout=checkout, sizes=sizes, cpu=cpu, reset=lambda: None)


def test_the_median_of_the_rounds_ratios_is_reported(capsys) -> None:
    order = []

    def own(at):
        def run(number: int) -> Run:
            order.append(at.checkout.name)
            cpu = Figure(name="CPU", unit="µs", value=at.cpu[number - 1])
            return Run(figures=(Figure(name="Rate", unit="per second", value=1), cpu))

        return [Contestant(name="SMS", run=run, compared=False)]

    scenarios = [Scenario("a", "First", pytest.fail, own=own)]
    assert run_scenarios(scenarios, stage("new", 10, 60, 30), stage("old", 5, 20, 30)) == 0
    assert order == ["new", "old", "old", "new", "new", "old"]
    assert "| SMS: CPU ÷ SMS at old: CPU | 2 | 1 to 3 |" in capsys.readouterr().out


def test_scenarios_that_cannot_be_compared_say_why(capsys) -> None:
    def own(at):
        if at.checkout.name == "old":
            raise Broken("no such channel")
        return []

    scenarios = [Scenario("a", "First", pytest.fail), Scenario("b", "Next", pytest.fail, own=own)]
    assert run_scenarios(scenarios, stage("new", 1), stage("old", 1)) == 0
    printed = capsys.readouterr().out
    assert "Not compared: this scenario cannot run old as a contestant" in printed
    assert "Not compared: old cannot be set up for this scenario: no such channel" in printed
