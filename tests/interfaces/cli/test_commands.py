"""The table of commands agrees with the commands, and none is loaded before it is needed."""

import re

import click

from notify.cli.main import cli
from tests.support.cli.parsing import options
from tests.support.loaded_modules import loaded


def test_the_help_lists_each_command_in_a_section_and_on_one_line() -> None:
    lines = cli.get_help(click.Context(cli, info_name="notify", terminal_width=78)).splitlines()
    titles = [line.split()[0] for line in lines if line.endswith(":") and line[0] != " "]
    assert titles == [
        "Options:",
        "Sending:",
        "Tracking:",
        "People",
        "Operating:",
        "Setting",
        "Services",
        "Developing:",
    ]
    for name, command in cli.commands.items():
        assert command.name == name
        if command.hidden:
            assert not any(line.startswith(f"  {name}  ") for line in lines)
            continue
        (line,) = (line for line in lines if line.startswith(f"  {name}  "))
        assert line.endswith(".")
        assert not line.endswith("...")


def test_the_help_of_send_lists_each_option_once_in_its_group() -> None:
    send = cli.commands["send"]
    text = send.get_help(click.Context(send))
    shown = [o.opts[0] for o in send.params if isinstance(o, click.Option) and not o.hidden]
    assert sorted(
        re.findall(r"(?m)^  (?:-h, )?(--[a-z-]+)", text.partition("Content:")[2])
    ) == sorted([*shown, "--help"])
    assert "--bcc" in text.partition("Email:")[2].partition("\n\n")[0]


def test_every_option_has_help_and_no_summary_is_cut_off() -> None:
    assert [name for name, option in options(cli) if not option.help] == []
    for command in cli.commands.values():
        text = command.get_help(click.Context(command, terminal_width=78))
        assert "..." not in text.partition("Commands:")[2]


def test_what_is_no_command_is_none() -> None:
    assert "lost" not in cli.commands
    assert cli.get_command(click.Context(cli), "lost") is None


def test_the_help_loads_no_command() -> None:
    found = loaded("from notify.cli.main import cli\ncli.main(['--help'], standalone_mode=False)\n")
    ours = {name for name in found if name.startswith("notify.cli.")}
    assert ours == {"notify.cli.caller", "notify.cli.context", "notify.cli.main"}
    assert found & {"pydantic", "notify.config"} == set()


def test_one_notification_loads_neither_the_archive_nor_the_schedules() -> None:
    found = loaded("import notify.cli.send")
    assert {"notify.client", "notify.stores.broker"} <= found
    needless = {"alembic", "celery", "jinja2", "redbeat", "redis", "rich", "sqlalchemy"}
    assert (
        found & (needless | {"notify.batches", "notify.schedules", "notify.stores.archive"})
        == set()
    )


def test_a_status_loads_neither_templates_nor_an_http_client() -> None:
    found = loaded("import notify.cli.status")
    assert "notify.lookup.status" in found
    assert found & {"celery", "jinja2", "requests", "rich", "notify.workflows.router"} == set()


def test_a_client_loads_templates_before_its_first_send() -> None:
    """A fork during an import in another thread can hang the child."""
    found = loaded("from notify import Client, Settings\nClient(Settings())")
    assert {"jinja2", "phonenumbers"} <= found
