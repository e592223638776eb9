"""``notify suppression import`` and ``export``: the suppression list as a file."""

from functools import partial
from itertools import chain

import click

from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    json_option,
    pass_context,
    yes_option,
)
from notify.cli.table_files import (
    check_rows,
    export_table,
    on_error_option,
    open_table,
    reading_options,
    show_import,
    valid_rows,
)
from notify.cli.table_options import TableOptions
from notify.core.channels import CHANNELS
from notify.operations.directory.suppression_files import (
    import_columns,
    read_suppressions,
    write_suppressions,
)


@click.command("import")
@click.argument("path", metavar="FILE", type=NamedFile(read=True))
@click.option(
    "--channel",
    type=click.Choice(CHANNELS),
    help="Use this channel for rows without one (default: by the form of the recipient).",
)
@click.option(
    "--reason", default="imported", show_default=True, help="Record this for rows without a reason."
)
@on_error_option
@reading_options
@yes_option
@json_option
@by_option
@pass_context
def import_(
    context: Context,
    /,
    path: str,
    channel: str | None,
    reason: str,
    on_error: str,
    reading: TableOptions,
    yes: bool,
    as_json: bool,
) -> None:
    """Suppress every recipient in a file.

    FILE is CSV, a workbook or JSON, or - for standard input. It needs a column "recipient", or one
    with a name such as "email" or "phone"; --column chooses any other. Existing suppressions stay
    as they are, so an import can be repeated.
    """
    region = context.settings.texts.default_region
    with open_table(context, path, import_columns(channel), reading) as table:
        read = partial(
            read_suppressions, table, channel=channel, reason=reason, by=context.by, region=region
        )
        channels, invalid = check_rows(table, read(), on_error, lambda row: row.channel)
        added = context.stores.suppressions.add_many(valid_rows(read())) if yes else None
    valid = channels.total()
    facts = {"done": yes, "valid": valid, "rejected": invalid, "added": added}
    lines = [f"{each}: {count} in the file" for each, count in sorted(channels.items())]
    if invalid:
        lines.append(f"{invalid} rejected")
    if added is None:
        lines.append("nothing was imported; repeat with --yes")
    else:
        lines.append(f"{added} suppressed, {valid - added} suppressed before")
    show_import(table, facts | {"channels": dict(channels)}, lines, as_json=as_json)
    click.get_current_context().exit(PARTLY if invalid else 0)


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
    write = partial(write_suppressions, chain.from_iterable(map(stored.scan, channels)))
    export_table(context, path, "suppression export", write)
