"""Lists the options of all commands, and parses a command line without running it."""

from collections.abc import Iterator

import click

from notify.cli.main import cli


def options(command: click.Command, path: str = "NOTIFY") -> Iterator[tuple[str, click.Option]]:
    """Each option with the twin that the help text promises."""
    for option in command.params:
        if isinstance(option, click.Option) and option.name != "version":
            name = max(option.opts, key=len).removeprefix("--").replace("-", "_")
            yield f"{path}_{name}".upper(), option
    for name, child in getattr(command, "commands", {}).items():
        yield from options(child, f"{path}_{name}".replace("-", "_"))


def parse(words: list[str]) -> None:
    """Follows the words through the groups to a command, which reads its options.

    Raises ``click.UsageError``.
    """
    command: click.Command = cli
    context = click.Context(cli, info_name="notify")
    while True:
        context = command.make_context(context.info_name, words, parent=context.parent)
        if not isinstance(command, click.Group):
            return
        words = [*context._protected_args, *context.args]
        if not words:
            return
        found = command.get_command(context, words[0])
        if found is None:
            raise click.UsageError(f"no such command: {words[0]}")
        command, words = found, words[1:]
        context = click.Context(found, context, found.name)
