"""``notify init``: writes a configuration to edit."""

import os
import secrets
import shlex
from functools import partial
from pathlib import Path

import click
from click.core import ParameterSource

from notify.cli.context import Context, echo, pass_context
from notify.config.encryption import ENCRYPTION_KEY
from notify.config.folders import private_file
from notify.config.links import LINKS_SECRET
from notify.config.shipped import DEFAULT_DIRECTORY, copy_shipped_config


@click.command()
@click.argument("directory", required=False, type=click.Path(file_okay=False, path_type=Path))
@pass_context
@click.pass_context
def init(command: click.Context, context: Context, directory: Path | None) -> None:
    """Write the default configuration to DIRECTORY (default: ./config), for you to edit.

    Existing files are never overwritten; missing ones are added. The default providers send SMS and
    email to the sandbox of "notify up". Random secrets for [links], [receipts] and [encryption] are
    written to the folder secrets; keep that out of version control.
    """
    context.caller.refuse_if_restricted("init")
    # NOTIFY_CONFIG does not count: in a terminal set up for "notify up", it is that command's copy.
    if command.find_root().get_parameter_source("directory") is ParameterSource.COMMANDLINE:
        directory = directory or context.directory
    directory = directory or DEFAULT_DIRECTORY
    write = partial(_write_secret, directory)
    for path, written in [
        *copy_shipped_config(directory),
        *map(write, (LINKS_SECRET, ENCRYPTION_KEY, "receipts-secret")),
    ]:
        echo(f"created {path}" if written else f"kept    {path} (already exists)")
    option = "" if directory == DEFAULT_DIRECTORY else f" --config {shlex.quote(str(directory))}"
    echo(f'\nFor real email, run "notify{option} providers add smtp".')
    echo(f'Edit the files, then run "notify{option} config check" and "notify{option} up".')


def _write_secret(directory: Path, name: str) -> tuple[Path, bool]:
    """Returns the secret's path, and whether it is new."""
    path = directory / "secrets" / name
    if os.path.lexists(path):
        return path, False
    path.parent.mkdir(mode=0o750, exist_ok=True)
    with private_file(path) as file:
        file.write(f"{secrets.token_hex(32)}\n".encode())
    return path, True
