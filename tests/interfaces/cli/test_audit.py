"""Commands that change or reveal something record the person who ran them."""

import json
import syslog
from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest

from notify.cli.main import cli
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.actions import list_actions
from tests.support.cli.parsing import options
from tests.support.cli.running import Ran


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, str]]:
    """What the system log receives while ada works behind sudo."""
    entries: list[dict[str, str]] = []
    monkeypatch.setattr(syslog, "syslog", lambda _, line: entries.append(json.loads(line)))
    monkeypatch.setenv("SUDO_USER", "ada")
    monkeypatch.setenv("LOGNAME", "root")
    return entries


def test_every_command_with_yes_or_reveal_has_by() -> None:
    names = dict(options(cli)).keys()
    commands = {name.rpartition("_")[0] for name in names if name.endswith(("_YES", "_REVEAL"))}
    assert {f"{command}_BY" for command in commands} - names == set()


def test_a_reveal_names_the_person_behind_sudo_whatever_by_says(
    offline: Callable[..., Ran], logged: list[dict[str, str]]
) -> None:
    offline("dead", "list")
    offline("dead", "list", "--reveal")
    offline("dead", "list", "--reveal", "--by", "bob")
    reveals = json.loads(offline("dead", "reveals", "--json").out)
    assert [each["by"] for each in reveals] == ["bob (ada)", "ada"]
    assert [(each["user"], each["by"]) for each in logged] == [("ada", "ada"), ("ada", "bob (ada)")]


def test_a_command_is_recorded_without_servers_and_without_personal_data(
    offline: Callable[..., Ran], logged: list[dict[str, str]]
) -> None:
    offline("schedule", "remove", "bills", "standup", "--yes")
    offline("schedule", "add", "code", "sms", "+491701234567", "--body", "5521", "--every", "1h")
    offline("person", "set", "u1", "--name", "Ada Byron")
    assert [each["command"] for each in logged] == [
        "notify schedule remove bills standup --yes",
        "notify schedule add code sms *** --body *** --every 1h",
        "notify person set *** --name ***",
    ]


def test_changes_are_in_the_archives_audit_log_too(offline, logged, tmp_path):
    path = tmp_path / "archive.sqlite3"
    offline("suppression", "add", "sms", "+491701234567")
    assert not path.exists()

    with closing(DeadLetterStore(f"sqlite:///{path}")) as archive:
        archive.create()
        offline("cancel", "order-7")
        offline("cancel", "--yes")
        offline("dead", "list", "--reveal")
        offline("cancel", "order-7", "--yes", "--by", "ticket 4711")
        offline("suppression", "add", "sms", "+491701234567")
        entries, _ = list_actions(archive, limit=9)
    assert [(each.actor, each.action, each.subject, each.detail) for each in entries] == [
        ("ada", "suppression add", "sms ***", "command line"),
        ("ticket 4711 (ada)", "cancel", "order-7", "command line --yes"),
        ("ada", "reveal", "dead list", "0 shown"),
    ]
    assert len(logged) == 6


def test_a_command_works_while_the_archive_is_down(offline, logged, monkeypatch):
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", "postgresql://127.0.0.1:1/notify")
    ran = offline("api-key", "create", "shop", "--scope", "send")
    assert (ran.code, "recorded in the system log only" in ran.err) == (0, True)
    assert [each["command"] for each in logged] == ["notify api-key create shop --scope send"]


@pytest.mark.parametrize("kind", ["sqlite", pytest.param("postgresql", marks=pytest.mark.postgres)])
def test_a_command_before_the_archive_is_set_up_gives_no_warning(
    offline, logged, monkeypatch, request, tmp_path, kind
):
    with ExitStack() as stack:
        if kind == "sqlite":
            (tmp_path / "archive.sqlite3").touch()
        else:
            url = stack.enter_context(request.getfixturevalue("postgres").database(empty=True))
            monkeypatch.setenv("NOTIFY_ARCHIVE_URL", url)
        ran = offline("api-key", "create", "shop", "--scope", "send")
    assert (ran.code, "warning" in ran.err.lower(), "archive" in ran.err) == (0, False, False)
    assert [each["command"] for each in logged] == ["notify api-key create shop --scope send"]
