"""The three kinds of old form: a command of its own, another name, and an additional option."""

import copy
from collections.abc import Callable, Sequence
from typing import Any

import click

from notify.cli.context import given_parameters
from notify.compat import deprecated


class OldCommand(click.Command):
    """A hidden command that names its replacement, ``use``, before it runs."""

    def __init__(self, name: str, *, use: str, **settings: Any) -> None:
        super().__init__(name, **settings | {"hidden": True})
        self.use = use

    def invoke(self, context: click.Context) -> Any:
        deprecated(context.command_path, self.use)
        return super().invoke(context)


def alias(name: str, command: click.Command, use: str) -> OldCommand:
    """One of today's commands under its old name, which also names its options' variables."""
    parameters = [copy.copy(each) for each in command.params]
    for each in parameters:
        each.envvar = None
    return OldCommand(
        name, use=use, params=parameters, callback=command.callback, help=command.help
    )


def old_option(*names: str, **settings: Any) -> click.Option:
    return click.Option(names, hidden=True, help="Deprecated.", **settings)


def add_old_options(
    command: click.Command,
    options: Sequence[click.Option],
    use: str,
    instead: Callable[..., None] | None = None,
) -> None:
    """Adds hidden options. If one is given, ``instead`` runs in place of the command, with the
    values of all options. Without ``instead``, they are ignored."""
    callback = command.callback
    assert callback is not None

    def run(**values: Any) -> Any:
        context = click.get_current_context()
        if given := [each for each in given_parameters(context) if each in options]:
            deprecated(f"{context.command_path} {given[0].opts[0]}", use)
            if instead is not None:
                return instead(**values)
        old = {each.name for each in options}
        return callback(**{name: value for name, value in values.items() if name not in old})

    command.params.extend(options)
    command.callback = run
