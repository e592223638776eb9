"""``notify dead``: finds, explains, exports, purges and copies dead letters."""

import csv
from collections.abc import Sequence
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import click

from notify.archiver.retention import plans
from notify.cli.context import (
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    limit_option,
    pass_context,
    print_json,
    seconds,
    show,
    yes_option,
)
from notify.cli.dead_dismiss import dismiss
from notify.cli.dead_filter import filter_options, find_letters, has_filter, to_filter
from notify.cli.progress import progress
from notify.cli.replay import replay, replays
from notify.cli.tables import print_table, show_rows
from notify.config import archive_url
from notify.core.text.exact_json import json_writer
from notify.core.time.times import utc
from notify.errors import ConfigError, UsageError
from notify.lookup.dead_letters import (
    CSV_COLUMNS,
    csv_row,
    export_report,
    format_history,
    letter_history,
    list_report,
)
from notify.lookup.naming import addressee
from notify.stores.archive import COUNTABLE, LABEL, SPANS, ArchivedLetter, DeadLetterStore, Purge
from notify.stores.archive.copying import check_target, copy_archive, count_rows

# A list counts no further: counting a million takes a while, and tells a person nothing more.
_MAX_COUNTED: Final = 10_000
# A purge spares open letters for this long, since somebody may want to replay them.
_OPEN_DAYS: Final = 30
_LIST_HEADINGS: Final = {
    "seq": "no.",
    "dead_at": "dead at (UTC)",
    "channel": "channel",
    "recipient": "recipient",
    "provider": "provider",
    "reason": "reason",
    "code": "code",
    "id": "id",
    "state": "state",
}

reveal_option = click.option(
    "--reveal", is_flag=True, help="Show personal data in full, and record who did so."
)


@click.group(commands=[dismiss, replay, replays])
def dead() -> None:
    """Find and replay notifications that were not delivered."""


@dead.command("list")
@filter_options
@click.option(
    "--sort", type=click.Choice(["newest", "oldest"]), default="newest", help="List these first."
)
@limit_option
@click.option(
    "--page", type=click.IntRange(1), default=1, help="Show this page of --limit dead letters."
)
@click.option(
    "--after",
    type=click.IntRange(1),
    metavar="NO.",
    help="Continue after the dead letter with this number.",
)
@reveal_option
@json_option
@by_option
@pass_context
def list_(
    context: Context,
    /,
    sort: str,
    limit: int,
    page: int,
    after: int | None,
    reveal: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """List dead letters, newest first.

    To page through a long list, prefer --after to --page: it stays fast.
    """
    # One more than is shown tells whether there are more.
    paging = {"limit": limit + 1, "offset": (page - 1) * limit, "after": after}
    selection = to_filter(context, filters, oldest=sort == "oldest", **paging)
    store = context.stores.dead_letters
    found, total = store.find(selection), store.count(selection, _MAX_COUNTED + 1)
    rows = found[:limit]
    if reveal:
        _record_reveal(store, context.by, "dead list", rows)
    report = [list_report(row, reveal) for row in rows]
    if as_json:
        capped = {"total_is_a_minimum": True} if total > _MAX_COUNTED else {}
        print_json({"total": min(total, _MAX_COUNTED), **capped, "dead_letters": report})
        return
    for row, each in zip(rows, report, strict=True):
        each["recipient"] = addressee(row.letter.kind, each["recipient"], row.letter.labels)
    print_table(
        list(_LIST_HEADINGS.values()), [[row[name] for name in _LIST_HEADINGS] for row in report]
    )
    echo(f"{len(rows)} of {f'more than {_MAX_COUNTED}' if total > _MAX_COUNTED else total}")
    if len(found) > limit:
        echo(f"more: --after {rows[-1].seq}")


def _record_reveal(
    store: DeadLetterStore, by: str, command: str, rows: Sequence[ArchivedLetter]
) -> None:
    """Records in the audit log which letters are about to be shown with personal data."""
    numbers = ", ".join(str(row.seq) for row in rows[:10])
    more = f" and {len(rows) - 10} more" if len(rows) > 10 else ""
    store.store_reveal(by, f"{command} {numbers}{more}".strip(), len(rows))


@dead.command()
@click.option(
    "--by",
    "field",
    default="reason",
    show_default=True,
    metavar="|".join((*COUNTABLE, *SPANS, f"{LABEL}NAME")),
    help="Group by this field.",
)
@filter_options
@json_option
@pass_context
def count(context: Context, /, field: str, as_json: bool, **filters: Any) -> None:
    """Count dead letters by reason or another field."""
    if field not in (*COUNTABLE, *SPANS) and not field.startswith(LABEL):
        raise UsageError(f"--by: must be one of {', '.join((*COUNTABLE, *SPANS))}, {LABEL}NAME")
    counts = context.stores.dead_letters.counts_by(field, to_filter(context, filters))
    total = sum(counts.values())
    if as_json:
        print_json({"by": field, "total": total, "counts": counts})
        return
    print_table([field, "letters"], [[value or "(none)", n] for value, n in counts.items()])
    echo(f"{total} in all")


@dead.command("show")
@click.argument("key", metavar="ID|NO.")
@click.option("--reveal", is_flag=True, help="Show personal data in full, and record who did so.")
@json_option
@by_option
@pass_context
def show_(context: Context, key: str, reveal: bool, as_json: bool) -> None:
    """Show a dead letter's attempts, and what to do about it."""
    stores = context.stores
    rows = find_letters(stores, key, any_prefix=True)
    if reveal:
        _record_reveal(stores.dead_letters, context.by, "dead show", rows)
    facts = [letter_history(row, stores, reveal) for row in rows]
    show(facts, "\n\n".join(map(format_history, facts)), as_json=as_json)


@dead.command()
@limit_option
@json_option
@pass_context
def reveals(context: Context, limit: int, as_json: bool) -> None:
    """List who has used --reveal, newest first, in UTC."""
    rows = [
        {"at": utc(e.at), "by": e.actor, "command": e.what, "letters": e.letters}
        for e in context.stores.dead_letters.reveals(limit)
    ]
    show_rows(rows, ("at", "by", "command", "letters"), as_json=as_json)


@dead.command()
@filter_options
@click.option(
    "--format",
    "style",
    type=click.Choice(["jsonl", "csv"]),
    default="jsonl",
    help="Write this format (default: jsonl).",
)
@click.option("--output", type=NamedFile(write=True), required=True, help="Write to this file.")
@reveal_option
@by_option
@pass_context
def export(context: Context, /, style: str, output: str, reveal: bool, **filters: Any) -> None:
    """Write dead letters to a JSON Lines or CSV file.

    The file gets its name when it is complete, and only you can read it. With --reveal it has
    recipients and content.
    """
    selection = to_filter(context, filters, limit=None)
    store = context.stores.dead_letters
    if reveal:
        store.store_reveal(context.by, f"dead export --format {style}", store.count(selection))
    as_json = json_writer(default=str)
    written = 0
    with context.caller.create_text(Path(output)) as file:
        table = csv.writer(file) if style == "csv" else None
        if table:
            table.writerow(CSV_COLUMNS)
        for row in store.stream(selection):
            written += 1
            if table:
                table.writerow(csv_row(row, reveal))
            else:
                file.write(as_json(export_report(row, reveal)) + "\n")
    echo(f"{written} dead letters in {output}")


@dead.command()
@filter_options
@click.option(
    "--older-than", metavar="AGE", help='Delete dead letters older than this, such as "90d".'
)
@click.option("--keep", type=click.IntRange(0), help="Keep this many of the newest.")
@click.option(
    "--open",
    "open_too",
    is_flag=True,
    help=f"Also delete open dead letters from the last {_OPEN_DAYS} days.",
)
@yes_option
@json_option
@by_option
@pass_context
def purge(
    context: Context,
    /,
    older_than: str | None,
    keep: int | None,
    open_too: bool,
    yes: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """Delete old dead letters permanently.

    Select them with --older-than, --keep or both; --keep spares the newest, however old they are.
    Without either option, the limits under [archive] in notify.toml apply, which the archiver also
    enforces automatically.
    """
    now, age = datetime.now(UTC), seconds("--older-than", older_than)
    if age is not None or keep is not None:
        purges = [
            Purge(
                filter=to_filter(context, filters),
                before=None if age is None else now - timedelta(days=min(age / 86400, 36500)),
                keep=keep,
                open_before=None if open_too else now - timedelta(days=_OPEN_DAYS),
            )
        ]
    elif open_too or has_filter(filters):
        raise UsageError("say which: --older-than, --keep or both")
    elif context.settings.problems:
        # A channel whose file is broken may need its letters for longer than this would keep them.
        raise ConfigError(context.settings.problems)
    elif not context.settings.archive.limited:
        raise UsageError(
            "say which: --older-than, --keep or both; archive.keep and archive.keep_most are"
            " not configured"
        )
    else:
        purges = plans(context.settings.archive, now)
    store = context.stores.dead_letters
    counts = store.count_purgeable(*purges)
    number = sum(map(store.purge, purges)) if yes else sum(counts.values())
    if as_json:
        print_json({"done": yes, "letters": number, "by_reason": counts})
        return
    print_table(["reason", "letters"], list(counts.items()))
    echo(f"{number} deleted" if yes else f"{number} would be deleted; repeat with --yes")


@dead.command()
@click.option(
    "--to", required=True, metavar="URL", help="Copy to this database, written like archive.url."
)
@click.option(
    "--password-file",
    type=NamedFile(read=True),
    help="Read PostgreSQL's password from this file.",
)
@yes_option
@json_option
@by_option
@pass_context
def copy(context: Context, /, to: str, password_file: str | None, yes: bool, as_json: bool) -> None:
    """Copy the whole archive into an empty database.

    Stop the archiver first; new dead letters wait in RabbitMQ meanwhile. An interrupted copy leaves
    nothing behind, so just repeat it. Afterwards set archive.url and start the archiver.
    """
    # The URL can name any file of the account notify, to read or to write.
    context.caller.refuse_if_restricted("dead copy")
    password = context.caller.read_secret(Path(password_file)) if password_file else None
    url, parts = archive_url(to, password), urlsplit(to)
    target = to.partition("?")[0]
    if parts.hostname:
        # Without the password.
        target = f"{parts.netloc.rpartition('@')[2]}{parts.path}"
    source = context.stores.dead_letters
    rows = count_rows(source)
    file = target.removeprefix("sqlite:///")
    # A dry run does not create an SQLite file just to find it empty.
    if yes or file == target or Path(file).exists():
        with closing(DeadLetterStore(url)) as opened:
            check_target(opened)
            if yes:
                rows = _copy_with_progress(source, opened, sum(rows.values()))
    total = sum(rows.values())
    if as_json:
        print_json({"done": yes, "target": target, "total": total, "rows": rows})
        return
    print_table(("table", "rows"), list(rows.items()))
    if yes:
        echo(f"{total} rows were copied, and counted in the end")
        echo(f"now set archive.url for {target}")
    else:
        echo(f"{total} rows would be copied to {target}")
        echo("nothing was changed; repeat with --yes")


def _copy_with_progress(
    source: DeadLetterStore, target: DeadLetterStore, total: int
) -> dict[str, int]:
    done = 0
    with progress("rows", total) as update:

        def copied(_: str, rows: int) -> None:
            nonlocal done
            done += rows
            update(done)

        return copy_archive(source, target, copied)
