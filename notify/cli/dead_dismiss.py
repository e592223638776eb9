"""``notify dead dismiss``: closes dead letters that will not be sent again."""

from typing import Any

import click

from notify.cli.context import (
    Context,
    by_option,
    echo,
    json_option,
    pass_context,
    print_json,
    yes_option,
)
from notify.cli.dead_filter import check_selection, filter_options, find_letters, to_filter
from notify.cli.tables import print_table
from notify.errors import NotFound
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.letters import dismissing


@click.command()
@click.argument("keys", nargs=-1, metavar="[ID|NO. ...]")
@filter_options
@click.option("--all", "everything", is_flag=True, help="Select all open dead letters.")
@yes_option
@json_option
@by_option
@pass_context
def dismiss(
    context: Context,
    /,
    keys: tuple[str, ...],
    everything: bool,
    yes: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """Close open dead letters without sending them.

    Select them by id or number, with the filters of "dead list", or with --all. Dismissed letters
    no longer count as needing attention, and replays by filter skip them, as does a replay that
    has already started. They can still be replayed by id or with --state dismissed, until they are
    purged.
    """
    check_selection(keys, filters, everything)
    stores = context.stores
    wanted: DeadLetterFilter | list[int] = to_filter(context, filters, limit=None)
    if keys:
        wanted = [row.seq for key in keys for row in find_letters(stores, key)]
    counts = dismissing.count_dismissible(stores.database, wanted)
    if not counts:
        raise NotFound("no open dead letter matches")
    number = dismissing.dismiss(stores.database, wanted) if yes else sum(counts.values())
    if as_json:
        print_json({"done": yes, "letters": number, "by_reason": counts})
        return
    print_table(["reason", "letters"], list(counts.items()))
    echo(f"{number} dismissed" if yes else f"{number} would be dismissed; repeat with --yes")
    waiting, taken = dismissing.count_in_replays(stores.database, wanted)
    if waiting:
        echo(f"{waiting} of them wait in a replay, which would skip them")
    if taken:
        echo(f"{taken} more are still sent, because a replay has put them on their way")
