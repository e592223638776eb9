"""``notify find``: what was sent to somebody, or under a label."""

from contextlib import closing
from typing import Final

import click

from notify.archive import RecordStore
from notify.archive.records import STATES
from notify.cli.context import FAILED, Context, echo, json_option, pass_context, print_json
from notify.cli.tables import show_rows
from notify.operations import find as finding

_COLUMNS: Final = ("created_at", "id", "recipient", "template", "state", "provider", "reason")


@click.command()
@click.argument("words", nargs=-1, required=True, metavar="RECIPIENT|ID|LABEL")
@click.option("--state", type=click.Choice([*map(str, STATES)]), help="Only those in this state.")
@click.option(
    "--limit", type=click.IntRange(1, 10_000), default=50, help="Show at most so many (50)."
)
@click.option("--cursor", help="Go on where an earlier list ended.")
@json_option
@pass_context
@click.pass_context
def find(
    command: click.Context,
    context: Context,
    words: tuple[str, ...],
    state: str | None,
    limit: int,
    cursor: str | None,
    as_json: bool,
) -> None:
    """Find notifications, sent and dead alike, newest first.

    Give a phone number in any spelling, an address, a URL, an id, a provider's id, or a label as
    NAME=VALUE. Recipients are masked. The exit code is 1 if nothing is found.
    """
    settings, text = context.settings, " ".join(words)
    with closing(RecordStore(settings.archive.url)) as records:
        records.create()
        page = finding.find(text, records, settings, state=state, limit=limit, cursor=cursor)
    rows = [finding.record_facts(record) for record in page.records]
    if as_json:
        kept = settings.archive.keep_sent
        print_json({"notifications": rows, "next": page.next, "keep_sent_seconds": kept})
    else:
        if rows:
            show_rows(rows, _COLUMNS, as_json=False)
            echo("Times are UTC. notify status ID tells the whole story of one.")
        else:
            echo("Nothing was found. A notification is recorded after its first attempt.")
        if page.next:
            echo(f"There are more: repeat with --cursor {page.next}")
        echo(finding.how_long_kept(settings))
    command.exit(0 if rows else FAILED)
