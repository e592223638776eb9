"""``notify``: the table of all commands, their lazy loading, and how errors become exit codes."""

import logging
import os
import sys
from collections import UserDict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import click
from click.core import ParameterSource

from notify.cli.caller import Caller, FileOpener
from notify.cli.context import FAILED, Context, echo, exit_code
from notify.core.text.key_masking import without_api_keys
from notify.errors import NotifyError, Unavailable
from notify.runtime.telemetry.logs import legible, safe_traceback, with_priority

_UP_VARIABLES: Final = "var/up/env"

_EPILOG = """
Every option can also be set in the environment: NOTIFY_CONFIG for --config, and
NOTIFY_COMMAND_OPTION for an option of a command, such as NOTIFY_SEND_PRIORITY.

Times are in UTC unless they show an offset.

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 configuration or topology,
4 RabbitMQ, Redis or the archive unavailable, 5 partly done.
"""

# The sections of ``notify --help``. Each command has its module below ``notify.cli``, in which a
# function has the command's name, and a summary of at most 63 characters, which fits one line.
_SECTIONS: Final = {
    "Sending": {
        "send": ("send", "Send one notification, or a file of them."),
        "broadcast": ("broadcast", "Send a workflow to everybody who follows a topic."),
        "sequence": ("sequence", "Start, follow and end lists of workflows with times."),
        "batch": ("batch", "Follow, pause and resume batches."),
        "schedule": ("schedule", "Manage notifications that are sent at set times."),
        "template": ("template", "List and preview templates."),
    },
    "Tracking": {
        "status": ("status", "Show what happened to a notification."),
        "find": ("find", "Find notifications by recipient, id or label."),
        "cancel": ("cancel", "Stop notifications that have not been sent yet."),
        "retry": ("retry", "Send now what is waiting for a retry."),
        "resend": ("resend", "Send a message again, from its kept content."),
        "dead": ("dead", "Find and replay notifications that were not delivered."),
        "usage": ("usage", "Show how many messages and SMS segments were sent in a month."),
    },
    "People and tenants": {
        "person": ("person", "Manage stored people, their preferences and devices."),
        "topic": ("topic", "Manage the subscribers of topics."),
        "tenant": ("tenant", "Manage tenants: their branding, sender and defaults."),
        "endpoints": ("endpoints", "Manage tenants' webhook endpoints, and send events to them."),
        "suppression": ("suppression", "Manage the recipients to whom nothing is sent."),
        "privacy": ("privacy", "Show or erase what is stored about one person."),
    },
    "Operating": {
        "doctor": ("doctor", "Check the whole installation and say what is wrong."),
        "queues": ("queues", "Show what is waiting, for how long, and for which workers."),
        "providers": ("providers", "Show the providers' health; add, test, disable or enable one."),
        "runbook": ("runbook", "Show what to do about a symptom, an alert or a finding."),
        "recover": ("recover", "Reconcile the stores after one of them was lost or restored."),
        "consent": ("consent", "Restore people and suppressions after Redis has lost them."),
    },
    "Setting up": {
        "init": ("init", "Write the default configuration to ./config."),
        "config": ("config", "Check the configuration, or look up its keys."),
        "prepare": ("prepare", "Declare the queues, and convert the stored data."),
        "ledger": ("ledger", "Move the ledger to a Redis Cluster, or back."),
        "api-key": ("api_key", "Create, list and revoke the keys of the HTTP API."),
        "console-user": ("console_user", "Manage who may log in to the console."),
        "callback": ("callback", "Test an application's endpoint for callbacks."),
    },
    "Services (systemd or containers run these)": {
        "worker": ("programs", "Deliver notifications from the queues."),
        "archiver": ("programs", "Move records, receipts and dead letters into the archive."),
        "beat": ("programs", "Fire the schedules."),
        "api": ("programs", "Serve the HTTP API, receipts and the console."),
        "exporter": ("programs", "Serve metrics to Prometheus, and publish heartbeats."),
        "receipt": ("receipt", "Receive a bounce from a mail server, which runs this command."),
    },
    "Developing": {
        "up": ("programs", "Run everything in the foreground, with sandbox providers."),
        "drill": ("drill", "Break things on purpose, and check that nothing is lost."),
    },
}
_MODULES: Final = {
    name: module for section in _SECTIONS.values() for name, (module, _) in section.items()
}


class LazyCommands(UserDict[str, click.Command]):
    """Imports a command when it is first used, so that a worker loads neither the archive nor the
    drills, and ``notify send`` starts at once."""

    def __init__(self) -> None:
        super().__init__({name: click.Command(name) for name in _MODULES})
        self._loaded: set[str] = set()

    def __getitem__(self, name: str) -> click.Command:
        if name in self.data and name not in self._loaded:
            function = name.replace("-", "_")
            self.data[name] = getattr(import_module(f"notify.cli.{_MODULES[name]}"), function)
            _set_envvars(self.data[name], f"NOTIFY_{function}")
            _seal_files_before(self.data[name])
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
        """Lists the commands by section, without importing them."""
        width = max(map(len, _MODULES))
        for title, section in _SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl(
                    [(name.ljust(width), summary) for name, (_, summary) in section.items()]
                )


@contextmanager
def _escaped_errors() -> Iterator[None]:
    """Escapes click's usage errors: they quote the command line, which may hold foreign text."""
    try:
        yield
    except click.ClickException as error:
        vars(error)["message"] = legible(without_api_keys(error.message))
        if isinstance(error, click.NoSuchOption) and not error.possibilities:
            vars(error)["message"] += " If it is an id, put the options first, and -- before it."
        raise


def _set_envvars(command: click.Command, prefix: str) -> None:
    """Gives each option an environment variable named after the option, not after its parameter."""
    for option in command.params:
        if isinstance(option, click.Option) and option.expose_value and not option.envvar:
            name = max(option.opts, key=len).removeprefix("--").replace("-", "_")
            option.envvar = f"{prefix}_{name}".upper()
    if isinstance(command, click.Group):
        for name, child in command.commands.items():
            _set_envvars(child, f"{prefix}_{name}".replace("-", "_"))


def _seal_files_before(command: click.Command) -> None:
    """Makes a command, and each of its subcommands, seal the caller's files before it runs."""
    callback = command.callback

    @click.pass_context
    def sealed(context: click.Context, /, **values: Any) -> Any:
        # A group runs before the arguments of its subcommand are parsed.
        if context.invoked_subcommand is None:
            context.obj.caller.seal()
        return callback and callback(**values)

    command.callback = sealed
    if isinstance(command, click.Group):
        for child in command.commands.values():
            _seal_files_before(child)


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
    help="Read the configuration from this directory (default: /etc/notify on an installed host,"
    " else ./config).",
)
@click.version_option(package_name="notify-pipeline")
@click.pass_context
def cli(context: click.Context, directory: Path | None) -> None:
    """Send SMS, email, push and webhooks reliably through RabbitMQ."""
    caller: Caller = context.obj
    # A configuration can read secrets and run programs; so can the data directory of a drill.
    if context.get_parameter_source("directory") is ParameterSource.COMMANDLINE:
        caller.refuse_if_restricted("--config")
    if context.invoked_subcommand in _SECTIONS["Developing"]:
        caller.refuse_if_restricted(context.invoked_subcommand)
    if directory is not None:
        # Processes that this one starts read the same configuration.
        os.environ["NOTIFY_CONFIG"] = str(directory.absolute())
    context.obj = Context(directory, caller)


def _local_site_hint(error: NotifyError) -> str:
    """Without its variables, a command looks for other servers than those of ``notify up``."""
    is_outside = "NOTIFY_REDIS_URL" not in os.environ and os.access(_UP_VARIABLES, os.R_OK)
    if is_outside and isinstance(error, Unavailable):
        return f'\nIf "notify up" runs in this directory, first run: . {_UP_VARIABLES}'
    return ""


@contextmanager
def errors_as_exit_codes() -> Iterator[None]:
    """Turns any error into one message on stderr and an exit code."""
    try:
        yield
    except NotifyError as error:
        echo(with_priority(logging.ERROR, f"notify: {error}{_local_site_hint(error)}"), err=True)
        sys.exit(exit_code(error))
    except Exception as error:
        if isinstance(error, OSError) and error.strerror:
            problem = f"{error.filename}: {error.strerror}" if error.filename else error.strerror
        else:
            # Its message may quote a recipient or a secret.
            problem = f"internal error, please report it: {safe_traceback(error)}"
        echo(with_priority(logging.ERROR, f"notify: {problem}"), err=True)
        sys.exit(FAILED)


def main(arguments: list[str] | None = None, caller: Caller | None = None) -> None:
    """Runs a command and exits. By default the caller is the account of this process."""
    # Most files that a command or its children write hold recipients, content or passwords.
    os.umask(os.umask(0o027) | 0o027)
    with errors_as_exit_codes(), closing(caller or Caller(FileOpener())) as caller:
        cli.main(arguments, prog_name="notify", obj=caller)
