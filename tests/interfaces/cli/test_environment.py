"""Every option has a twin in the environment, named after the command and the option."""

from collections.abc import Callable, Iterator
from pathlib import Path

import click
import pytest

from notify.cli.main import cli, errors_as_exit_codes
from notify.errors import LedgerUnavailable, NotFound, NotifyError
from tests.support.cli.parsing import options
from tests.support.cli.running import Ran


def test_every_option_has_the_twin_that_the_help_promises() -> None:
    found = dict(options(cli))
    assert {"NOTIFY_CONFIG", "NOTIFY_SEND_FILE", "NOTIFY_DEAD_LIST_JSON"} <= found.keys()
    for twin, option in found.items():
        assert option.envvar in (twin, [twin, twin.replace("RETRY_FAILED", "RETRY-FAILED")])


def test_no_two_options_of_a_command_have_one_value() -> None:
    def names(command: click.Command, path: str) -> Iterator[str]:
        yield from (f"{path} {option.name}" for option in command.params)
        for name, child in getattr(command, "commands", {}).items():
            yield from names(child, f"{path} {name}")

    found = list(names(cli, "notify"))
    assert sorted(set(found)) == sorted(found)


@pytest.mark.parametrize(
    ("twin", "value", "arguments", "named"),
    [
        ("NOTIFY_SEND_PRIORITY", "high", ("send", "sms", "+491701234567"), "'--priority'"),
        ("NOTIFY_SEND_FILE", "no-such.csv", ("send",), "no-such.csv: cannot be read"),
        ("NOTIFY_SEND_LABEL", "shop", ("send", "sms", "+491701234567"), "--label: must be NAME"),
        ("NOTIFY_SEND_EXPIRES_AT", "soon", ("send", "sms", "+491701234567"), "expires_at: "),
        ("NOTIFY_DEAD_LIST_LIMIT", "0", ("dead", "list"), "'--limit'"),
        (
            "NOTIFY_SCHEDULE_ADD_EVERY",
            "0s",
            ("schedule", "add", "a", "sms", "+491701234567", "--body", "Hello"),
            "every: must be",
        ),
    ],
)
def test_a_twin_is_read(
    offline: Callable[..., Ran],
    monkeypatch: pytest.MonkeyPatch,
    twin: str,
    value: str,
    arguments: tuple[str, ...],
    named: str,
) -> None:
    monkeypatch.setenv(twin, value)
    ran = offline(*arguments)
    assert ran.code == 2
    assert named in ran.err


def test_an_option_wins_over_its_twin(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("NOTIFY_DEAD_LIST_LIMIT", "0")
    assert offline("dead", "list", "--limit", "5").code == 0
    monkeypatch.setenv("NOTIFY_CONFIG", "/no/such")
    assert offline("--config", str(tmp_path), "config", "check").code == 0


def test_a_flag_has_a_twin_too(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_DEAD_LIST_JSON", "true")
    assert offline("dead", "list").out.startswith("{")


@pytest.mark.parametrize(
    ("error", "has_site", "has_variables", "is_hinted"),
    [
        (LedgerUnavailable("refused"), True, False, True),
        (LedgerUnavailable("refused"), True, True, False),
        (LedgerUnavailable("refused"), False, False, False),
        (NotFound("no such id"), True, False, False),
    ],
)
def test_a_new_terminal_is_led_to_the_variables_of_notify_up(
    error: NotifyError,
    has_site: bool,
    has_variables: bool,
    is_hinted: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("NOTIFY_REDIS_URL", raising=False)
    if has_site:
        Path("var/up").mkdir(parents=True)
        Path("var/up/env").touch()
    if has_variables:
        monkeypatch.setenv("NOTIFY_REDIS_URL", "redis://127.0.0.1:1")
    with pytest.raises(SystemExit), errors_as_exit_codes():
        raise error
    assert (". var/up/env" in capsys.readouterr().err) == is_hinted
