"""The groups of options of ``notify send``, each with the value that the command receives."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import click

from notify.cli.context import NamedFile, PipedText, option_group, pairs
from notify.cli.table_options import TableOptions, notation_options, table_options
from notify.config.limits import parse_rate
from notify.core.channels import ADDRESS_CHANNELS, CHANNELS
from notify.core.notification import read_channels
from notify.errors import UsageError


@dataclass(frozen=True, kw_only=True, slots=True)
class ContentOptions:
    """The options that say where content comes from, beside a notification's plain fields."""

    template: str | None
    variables: tuple[str, ...]
    attached: tuple[str, ...]
    inlined: tuple[str, ...]


content_options = option_group(
    "content",
    ContentOptions,
    click.option("--template", help="Take the content from this template."),
    click.option(
        "--var",
        "variables",
        type=PipedText(named=True),
        multiple=True,
        metavar="NAME=VALUE",
        help="Set a variable of the template.",
    ),
    click.option(
        "--attach",
        "attached",
        multiple=True,
        metavar="FOLDER/FILE",
        help="Attach a file from a folder that channels/email.toml declares.",
    ),
    click.option(
        "--inline",
        "inlined",
        multiple=True,
        metavar="FOLDER/FILE",
        help="Attach an image that the HTML shows.",
    ),
)


language_option = click.option(
    "--language", metavar="TAG", help="Render the template in this language, such as de or pt-BR."
)
to_option = click.option(
    "--to",
    multiple=True,
    metavar="NAME=VALUE",
    help=f"Use this {', '.join(ADDRESS_CHANNELS)}, push, language, zone or quiet for a person,"
    " instead of what is stored.",
)
expiry_option = click.option(
    "--expires-at", help="Never send after this time, such as 2027-03-01T09:00:00+01:00."
)
label_option = click.option(
    "--label", "labels", multiple=True, metavar="NAME=VALUE", help="Add a label."
)
tenant_option = click.option(
    "--tenant", metavar="ID", help="Send it for this tenant, and through its accounts."
)
channels_option = click.option(
    "--channels",
    multiple=True,
    metavar="NAMES",
    callback=lambda _context, _option, given: read_channels(",".join(given)) if given else None,
    help="Use only these channels of the workflow, such as email,inbox.",
)


def read_to_option(given: Sequence[str]) -> dict[str, Any]:
    """Converts ``--to``. A person can have several devices and several spans of quiet hours."""
    to: dict[str, Any] = {}
    for each in given:
        ((name, value),) = pairs([each], "--to").items()
        if name in ("push", "quiet"):
            to.setdefault(name, []).append(value)
        elif to.setdefault(name, value) != value:
            raise UsageError(f"--to: {name} is given twice")
    return to


@dataclass(frozen=True, kw_only=True, slots=True)
class TimeOptions:
    """The options for sending later."""

    at: str | None
    zone: str | None


time_options = option_group(
    "time",
    TimeOptions,
    click.option("--at", help="Send at this time, such as 2027-03-01T09:00:00+01:00."),
    click.option(
        "--zone", help='Read --at in this time zone, such as Europe/Berlin, or "person" for theirs.'
    ),
)


def _read_rate(_context: click.Context, _option: click.Parameter, value: str | None) -> float:
    """Rows per second, 0 where there is no limit."""
    try:
        return parse_rate(value) if value else 0.0
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _default_rejects(command: click.Context, option: click.Parameter, value: str | None) -> Any:
    """Skipped rows are listed beside their file, unless --rejects names another."""
    path = command.params.get("path")
    skips = command.params.get("on_error") == "skip"
    if value is None and skips and isinstance(path, str) and path != "-":
        return option.type(f"{path}.rejects.csv", option, command)
    return value


@dataclass(frozen=True, kw_only=True, slots=True)
class FileOptions(TableOptions):
    """The options for sending a file. ``rate`` is in rows per second; 0 means no limit."""

    path: str | None
    name: str
    rate: float
    on_error: str
    rejects: str | None
    strict: bool
    default_channel: str | None
    decimal: str | None
    date_order: str | None
    yes: bool


file_options = option_group(
    "file",
    FileOptions,
    click.option(
        "--file",
        "path",
        type=NamedFile(read=True),
        help="Send each row of a CSV, Excel, OpenDocument, JSON or JSON Lines file.",
    ),
    click.option(
        "--name", default="", help="Name the batch (default: derived from the file's content)."
    ),
    click.option("--rate", callback=_read_rate, help='Limit the publishing rate, such as "200/s".'),
    click.option(
        "--on-error",
        type=click.Choice(["stop", "skip"]),
        default="stop",
        show_default=True,
        help="Send nothing if a row is invalid, or skip such rows.",
    ),
    click.option(
        "--rejects",
        type=NamedFile(write=True),
        callback=_default_rejects,
        help="List invalid rows in this file.",
    ),
    click.option(
        "--strict",
        is_flag=True,
        help="With --preview, count a row as invalid if no provider takes its template's values.",
    ),
    click.option(
        "--channel",
        "default_channel",
        type=click.Choice(CHANNELS),
        help="Use this channel for the file's rows that name none.",
    ),
    table_options,
    notation_options,
    click.option("--yes", is_flag=True, help="Send the file without asking."),
)
