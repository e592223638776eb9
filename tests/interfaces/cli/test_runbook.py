"""``notify runbook`` needs neither a configuration nor a server."""

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cli.running import Ran


@pytest.fixture
def runbook(offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch) -> Callable[..., Ran]:
    monkeypatch.setenv("NOTIFY_CONFIG", "/nonexistent")
    return lambda *names: offline("runbook", *names)


@pytest.mark.parametrize(
    "name",
    ["provider-down", "provider-down.md", "NotifyProviderDown", "providers", "provider_busy"],
)
def test_a_runbook_is_found_by_name_alert_check_or_reason(
    runbook: Callable[..., Ran], name: str
) -> None:
    ran = runbook(name)
    assert (ran.code, ran.err) == (0, "")
    assert ran.out.startswith("# A provider is down")
    assert "`notify runbook rotate-a-secret`" in ran.out


def test_the_list_ends_with_the_five_questions(runbook: Callable[..., Ran]) -> None:
    listed, _, questions = runbook().out.partition("Five common questions")
    assert "provider-down" in listed
    assert questions.count("?**") == 5


@pytest.mark.parametrize(
    ("name", "hint"), [("brokr-down", "broker-down"), ("../../CHANGELOG", "lists them")]
)
def test_an_unknown_name_gets_a_hint(runbook: Callable[..., Ran], name: str, hint: str) -> None:
    ran = runbook(name)
    assert (ran.code, ran.out) == (1, "")
    assert hint in ran.err


@pytest.mark.parametrize("share", ["share", "lib/notify/share"], ids=["installed", "wheel"])
def test_runbooks_are_found_outside_a_checkout(
    runbook: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, share: str
) -> None:
    monkeypatch.setattr("notify.operations.runbooks._PACKAGE", tmp_path / "lib" / "notify")
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert "missing from this installation" in runbook().err
    folder = tmp_path / share / "ops" / "runbooks"
    folder.mkdir(parents=True)
    (folder / "README.md").write_text("# Here\n")
    assert runbook("readme").out == "# Here\n"
