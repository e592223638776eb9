"""``notify``: the table of all commands, their lazy loading, and how errors become exit codes."""

import os
import sys
from collections import UserDict
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import click

from notify.cli.context import Context, echo, exit_code
from notify.errors import NotifyError
from notify.telemetry.logs import legible

_EPILOG = """
Every option can also be set in the environment: NOTIFY_CONFIG for --config, and
NOTIFY_COMMAND_OPTION for an option of a command, such as NOTIFY_SEND_PRIORITY.

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 configuration or topology,
4 RabbitMQ, Redis or the archive unavailable, 5 partly done.
"""

# Each command's module below ``notify.cli`` and its line of help, in the order of ``notify
# --help``. The module has a function with the command's name.
_COMMANDS: Final = {
    # Daily use.
    "send": ("send", "Publishes a notification; returns when RabbitMQ has confirmed it."),
    "status": ("status", "Tells what happened to a notification, or when it is to be sent."),
    "queues": ("queues", "Shows ready, unacknowledged and waiting messages, consumers, and ages."),
    "dead": ("dead", "Notifications that could not be delivered: find, understand, send again."),
    "batch": (
        "batch",
        "Batches: files that are sent, how far they are, and what became of each row.",
    ),
    "schedule": ("schedule", "Notifications that are sent at certain times."),
    "providers": (
        "providers",
        "Shows each provider's state, rate, errors and latency of the last half minute.",
    ),
    "doctor": (
        "doctor",
        "Looks at configuration, RabbitMQ, Redis, archive and this machine; changes nothing.",
    ),
    # Occasional use.
    "template": ("template", "Content from files below the configuration's templates/."),
    "suppression": (
        "suppression",
        "Recipients that get nothing: opt-outs, addresses that do not exist, URLs that only fail.",
    ),
    "privacy": (
        "privacy",
        "One person in the archive, the ledger and the suppressions: show, export, erase.",
    ),
    "config": ("config", "The configuration."),
    # Processes.
    "worker": ("programs", "Delivers what is urgent, or all else; for all channels, or for one."),
    "archiver": ("programs", "Moves dead letters from RabbitMQ into the archive."),
    "beat": ("programs", "Fires the schedules; run two or more, one leads."),
    "exporter": (
        "programs",
        "Shows Prometheus the queues and Redis, and publishes the heartbeats.",
    ),
    "up": (
        "programs",
        "Runs everything in the foreground: brokers, sandbox, workers, archiver, beat.",
    ),
    "drill": (
        "drill",
        "Breaks things while notifications flow to a sandbox; exit code 0 when none is lost.",
    ),
}


class LazyCommands(UserDict[str, click.Command]):
    """Imports a command when it is first used, so that a worker loads neither the archive nor the
    drills, and ``notify send`` starts at once."""

    def __init__(self) -> None:
        super().__init__({name: _placeholder(name) for name in _COMMANDS})
        self._loaded: set[str] = set()

    def __getitem__(self, name: str) -> click.Command:
        if name in self.data and name not in self._loaded:
            module, _ = _COMMANDS[name]
            self.data[name] = getattr(import_module(f"notify.cli.{module}"), name)
            _set_envvars(self.data[name], f"NOTIFY_{name}")
            self._loaded.add(name)
        return self.data[name]


class RootGroup(click.Group):
    """The group of all commands."""

    def make_context(self, *args: Any, **options: Any) -> click.Context:
        with _escaped_errors():
            return super().make_context(*args, **options)

    def invoke(self, context: click.Context) -> Any:
        with _escaped_errors():
            return super().invoke(context)

    def format_commands(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands as click does, but without importing them."""
        limit = formatter.width - 6 - max(len(name) for name in _COMMANDS)
        with formatter.section("Commands"):
            formatter.write_dl(
                [(name, _placeholder(name).get_short_help_str(limit)) for name in _COMMANDS]
            )


@contextmanager
def _escaped_errors() -> Iterator[None]:
    """Escapes click's usage errors: they quote the command line, which may hold foreign text."""
    try:
        yield
    except click.ClickException as error:
        vars(error)["message"] = legible(error.message)
        raise


def _placeholder(name: str) -> click.Command:
    """A command with nothing but the help of one that is not loaded yet."""
    _, text = _COMMANDS[name]
    return click.Command(name, help=text)


def _set_envvars(command: click.Command, prefix: str) -> None:
    """Gives each option an environment variable named after the option, not after its parameter."""
    for option in command.params:
        if isinstance(option, click.Option) and option.expose_value and not option.envvar:
            name = max(option.opts, key=len).removeprefix("--").replace("-", "_")
            option.envvar = f"{prefix}_{name}".upper()
    if isinstance(command, click.Group):
        for name, child in command.commands.items():
            _set_envvars(child, f"{prefix}_{name}")


@click.group(
    cls=RootGroup,
    commands=LazyCommands(),
    epilog=_EPILOG,
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.option(
    "--config",
    "directory",
    envvar="NOTIFY_CONFIG",
    type=click.Path(path_type=Path),
    help="The configuration directory (default: config).",
)
@click.version_option(package_name="notify-pipeline")
@click.pass_context
def cli(context: click.Context, directory: Path | None) -> None:
    """Notify: notifications through RabbitMQ to SMS, email and webhooks."""
    if directory is not None:
        # Processes that this one starts read the same configuration.
        os.environ["NOTIFY_CONFIG"] = str(directory.absolute())
    context.obj = Context(directory)


def main(arguments: list[str] | None = None) -> None:
    """Runs a command; an error of ours is one message on stderr and an exit code."""
    # Most files that a command or its children write hold recipients, content or passwords.
    os.umask(os.umask(0o027) | 0o027)
    try:
        cli.main(arguments, prog_name="notify")
    except NotifyError as error:
        echo(f"notify: {error}", err=True)
        sys.exit(exit_code(error))
