"""``notify find``: what was sent to somebody, or under a label."""

from typing import Any, Final

import click

from notify.archive.records import STATES
from notify.cli.context import FAILED, Context, echo, json_option, pass_context, print_json, warn
from notify.cli.tables import show_rows
from notify.operations.lookup import find as finding
from notify.operations.lookup.status_report import summary_facts
from notify.schedules.store import Schedules

_COLUMNS: Final = ("created_at", "id", "recipient", "template", "state", "provider", "reason")
_HELD: Final = ("held_until",)
_RECEIPT: Final = ("receipt_at", "receipt_says")


@click.command()
@click.argument("words", nargs=-1, required=True, metavar="RECIPIENT|ID|LABEL|person:ID")
@click.option(
    "--state", type=click.Choice([*map(str, STATES)]), help="Show only notifications in this state."
)
@click.option(
    "--limit",
    type=click.IntRange(1, 10_000),
    default=50,
    help="Show at most this many (default: 50).",
)
@click.option("--cursor", help="Continue after an earlier page.")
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

    Give a phone number in any format, an address, a URL, an id with or without its application's
    prefix, a provider's id, or a label as NAME=VALUE. person:ID lists a person's runs, each with
    its messages. An address or device also finds the stored people who have it, and their runs.
    Recipients are masked. The exit code is 1 if nothing is found.
    """
    settings, text = context.settings, " ".join(words)
    with Schedules(settings) as schedules:
        narrowed: dict[str, Any] = {"state": state, "limit": limit, "cursor": cursor}
        found = finding.search(text, context.stores, schedules, **narrowed)
    if found.without_redis:
        warn("Redis is down, so scheduled and queued notifications are not found")
    page, unrecorded = found.page, [*map(summary_facts, found.unrecorded)]
    receipts = context.stores.records.receipts([record.id for record in page.records])
    rows = []
    for record in page.records:
        # The receipt that has decided the state, if one has.
        deciding = (
            {"receipt_at": each.receipt.at, "receipt_says": each.receipt.detail or record.state}
            for each in receipts.get(record.id, ())
            if (each.generation, each.receipt.state.value) == (record.generation, record.state)
        )
        rows.append(finding.record_facts(record) | next(deciding, dict.fromkeys(_RECEIPT)))
    people = [{"id": each.id, "key": each.key} for each in found.people]
    if as_json:
        kept = settings.archive.keep_sent
        facts = {"notifications": rows, "next": page.next, "keep_sent_seconds": kept}
        print_json(facts | {"unrecorded": unrecorded, "people": people})
    else:
        for each in people:
            echo(f"A stored person has this address: notify person show {each['id']}")
        if rows or unrecorded:
            held = _HELD if any("held_until" in each for each in unrecorded) else ()
            run = ("run",) if any(each["run"] for each in rows) else ()
            columns = _COLUMNS + run + held + (_RECEIPT if receipts else ())
            blank = dict.fromkeys(columns)
            shown = [blank | each for each in (*unrecorded, *rows)]
            show_rows(shown, columns, as_json=False)
            if held:
                echo("The recipient's throttle holds those with a time under held_until.")
            echo("Times are UTC. notify status ID shows the history of one.")
        elif people:
            echo("No notification or run is recorded for them.")
        else:
            echo("Nothing was found. Before its first attempt, a notification is found by id only.")
        if page.next:
            echo(f"There are more: repeat with --cursor {page.next}")
        echo(finding.how_long_kept(settings))
    command.exit(0 if rows or unrecorded or people else FAILED)
