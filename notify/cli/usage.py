"""``notify usage``: the messages and segments of a month."""

import csv
import sys
from datetime import UTC, datetime

import click

from notify.cli.context import Context, echo, json_option, pass_context, print_json, warn
from notify.cli.tables import show_rows
from notify.errors import InvalidInput, UsageError
from notify.lookup.usage import (
    DIMENSIONS,
    Dimension,
    csv_rows,
    read_month,
    usage_caveats,
    usage_columns,
    usage_report,
    usage_rows,
)


@click.command()
@click.option(
    "--month",
    "wanted",
    default="this",
    metavar="MONTH",
    help="this, last, or a month such as 2027-03 (default: this).",
)
@click.option(
    "--per",
    type=click.Choice(DIMENSIONS),
    multiple=True,
    default=["application"],
    help="Show a row for each of these. It can be repeated (default: application).",
)
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV for spreadsheets.")
@json_option
@pass_context
def usage(
    context: Context, wanted: str, per: tuple[Dimension, ...], as_csv: bool, as_json: bool
) -> None:
    """Show how many messages and SMS segments were sent in a month.

    Each channel has its own rows. A message counts once a provider has accepted it, on that day in
    UTC. An application is the name of an API key; other messages have none. Warnings say when the
    figures may be too low.
    """
    if as_csv and as_json:
        raise UsageError("--csv: cannot be combined with --json")
    now = datetime.now(UTC)
    try:
        month = read_month(wanted, now)
    except InvalidInput as error:
        raise UsageError(f"--month: {error.problem}") from None
    stores = context.stores
    if as_json:
        print_json(usage_report(stores, month, per, now))
        return
    notes = usage_caveats(stores, month, now)
    if as_csv:
        csv.writer(sys.stdout).writerows(csv_rows(stores, month, per))
    elif rows := [*usage_rows(stores, month, per)]:
        echo(f"{month.title}, in UTC")
        show_rows(rows, usage_columns(per), as_json=False)
    else:
        echo(f"No message was counted in {month.title}.")
    for note in notes:
        warn(note.text)
