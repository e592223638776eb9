"""``notify suppression import`` and ``export``: the suppression list as a file."""

import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

import click

from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    pass_context,
    show,
    yes_option,
)
from notify.cli.table_options import table_options
from notify.core.channels import CHANNELS
from notify.errors import InvalidInput
from notify.ledger.suppressions import ImportedSuppression
from notify.operations.suppression_files import (
    import_columns,
    read_suppressions,
    write_suppressions,
)
from notify.tables import Table, seekable_copy

_STREAM: Final = "-"
_SHOWN_ERRORS: Final = 20


@click.command("import")
@click.argument("path", metavar="FILE", type=NamedFile(read=True))
@click.option(
    "--channel",
    type=click.Choice(CHANNELS),
    help="Use this channel for rows without one (default: by the form of the recipient).",
)
@click.option("--column", metavar="NAME", help="Read the recipients from this column.")
@click.option(
    "--reason", default="imported", show_default=True, help="Record this for rows without a reason."
)
@click.option(
    "--on-error",
    type=click.Choice(["stop", "skip"]),
    default="stop",
    show_default=True,
    help="Import nothing if a row is invalid, or skip such rows.",
)
@table_options
@yes_option
@json_option
@by_option
@pass_context
def import_(
    context: Context,
    /,
    path: str,
    channel: str | None,
    column: str | None,
    reason: str,
    on_error: str,
    encoding: str | None,
    sheet: str | None,
    ignore_extra_columns: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Suppress every recipient in a file.

    FILE is CSV, a workbook or JSON, or - for standard input. It needs a column "recipient", or one
    with a name such as "email" or "phone". Existing suppressions stay as they are, so an import can
    be repeated.
    """
    source = sys.stdin.buffer if path == _STREAM else context.caller.open(Path(path))
    name = "standard input" if path == _STREAM else path
    columns = import_columns(column, ignore_extra=ignore_extra_columns)
    region = context.settings.texts.default_region
    with seekable_copy(source) as file:
        table = Table(file, name, columns, encoding=encoding or "", sheet=sheet or "")
        read = partial(
            read_suppressions, table, channel=channel, reason=reason, by=context.by, region=region
        )
        channels, invalid = _check(read())
        if invalid and on_error == "stop":
            raise InvalidInput(
                f"{name}: nothing was imported; correct the invalid rows ({invalid}),"
                " or use --on-error skip"
            )
        added = context.stores.suppressions.add_many(_valid(read())) if yes else None
    valid = channels.total()
    facts = {"done": yes, "valid": valid, "rejected": invalid, "added": added}
    lines = [f"{each}: {count} in the file" for each, count in sorted(channels.items())]
    if invalid:
        lines.append(f"{invalid} rejected")
    if added is None:
        lines.append("nothing was imported; repeat with --yes")
    else:
        lines.append(f"{added} suppressed, {valid - added} suppressed before")
    show(facts | {"channels": dict(channels)}, "\n".join(lines), as_json=as_json)
    click.get_current_context().exit(PARTLY if invalid else 0)


def _check(rows: Iterable[ImportedSuppression | InvalidInput]) -> tuple[Counter[str], int]:
    """Counts the valid rows by channel, and the invalid ones. Prints the first errors."""
    channels, invalid = Counter[str](), 0
    for row in rows:
        if isinstance(row, ImportedSuppression):
            channels[row.channel] += 1
            continue
        invalid += 1
        if invalid <= _SHOWN_ERRORS:
            echo(f"notify: {row}", err=True)
    return channels, invalid


def _valid(rows: Iterable[ImportedSuppression | InvalidInput]) -> Iterator[ImportedSuppression]:
    return (row for row in rows if isinstance(row, ImportedSuppression))


@click.command()
@click.argument("path", metavar="FILE", type=NamedFile(write=True))
@click.option("--channel", type=click.Choice(CHANNELS), help="Select by channel.")
@by_option
@pass_context
def export(context: Context, path: str, channel: str | None) -> None:
    """Write the suppression list to a CSV file.

    Give - as FILE for standard output. The file has the recipients in full, so the export is
    recorded in the audit log.
    """
    channels, stored = CHANNELS if channel is None else (channel,), context.stores.suppressions
    total = sum(map(stored.count, channels))
    context.stores.dead_letters.note_reveal(context.by, "suppression export", total)
    target = nullcontext(sys.stdout) if path == _STREAM else context.caller.create_text(Path(path))
    with target as file:
        count = write_suppressions(chain.from_iterable(map(stored.scan, channels)), file)
    echo(f"{count} exported", err=path == _STREAM)
