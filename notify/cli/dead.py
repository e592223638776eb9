"""``notify dead``: finds, explains, exports, purges and replays dead letters.

The options that select letters come first, then the commands on the archive, then the replays.
"""

import csv
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import click

from notify.archive import COUNTABLE, LABEL, SPANS, ArchivedLetter, Filter, Purge, Store
from notify.archive.copying import check_target, copy_archive, count_rows
from notify.archive.retention import plans
from notify.batches.batch import CANCELLED
from notify.batches.replay import ReplayPlan, ReplayProgress, Replays, open_replays
from notify.batches.replay_rules import OWN, LeftOutReason, ReplayEdits, ReplayRequest
from notify.batches.store import FAILED, SENT, ReplayLetter
from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    limit_option,
    options,
    pairs,
    pass_context,
    print_json,
    seconds,
    show,
    utc,
    yes_option,
)
from notify.cli.progress import duration, progress, run_watched
from notify.cli.tables import csv_cell, print_table, show_fields, show_rows
from notify.client import normalise_recipient
from notify.config import archive_url
from notify.config.types import parse_duration
from notify.core.notification import CHANNELS, PRIORITIES
from notify.core.outcomes import Reason
from notify.core.recipients import channel_of
from notify.errors import ConfigError, InvalidNotification, NotFound, UsageError
from notify.operations.dead_letters import (
    CSV_COLUMNS,
    csv_row,
    export_facts,
    format_history,
    letter_history,
    list_facts,
)

# A list counts no further: counting a million takes a while, and tells a person nothing more.
_MAX_COUNTED: Final = 10_000
# A purge spares open letters for this long, since somebody may want to replay them.
_OPEN_DAYS: Final = 30
_MAX_LINES: Final = 50
# The key in click's ``meta`` for --since and --until as they were typed.
_TYPED_TIMES: Final = "notify.times"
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
    "--reveal", is_flag=True, help="Show recipients in full. Who did so is noted."
)


class _PastInstant(click.ParamType[datetime]):
    """A date or time, by default in UTC, or a duration that means so long ago."""

    name = "when"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> datetime:
        if isinstance(value, datetime):
            return value
        if ctx is not None:
            ctx.meta.setdefault(_TYPED_TIMES, []).append(f"{param and param.name} {value}")
        try:
            return datetime.now(UTC) - timedelta(seconds=parse_duration(value))
        except (ValueError, OverflowError):
            pass
        try:
            time = datetime.fromisoformat(value)
        except ValueError:
            self.fail("must be like 2027-03-01, 2027-03-01T09:00, or 24h for a day ago", param, ctx)
        return time if time.utcoffset() is not None else time.replace(tzinfo=UTC)


filter_options = options(
    click.option("--id", help="Of the notification."),
    click.option("--channel", type=click.Choice(CHANNELS)),
    click.option("--provider", help="Of the last attempt."),
    click.option("--reason", type=click.Choice([str(reason) for reason in Reason])),
    click.option("--code", help="Of the last attempt, as the provider gave it."),
    click.option("--label", multiple=True, metavar="NAME=VALUE", help="Several: with all of them."),
    click.option("--schedule", help="Name of a schedule."),
    click.option("--batch", help="Name of a batch, or the label batch."),
    click.option("--template"),
    click.option("--recipient", help="However it is written."),
    click.option("--since", type=_PastInstant(), help="In UTC, or how long ago."),
    click.option("--until", type=_PastInstant(), help="In UTC, or how long ago."),
    click.option("--state", type=click.Choice(["open", "replayed", "erased"])),
    click.option("--text", help="In subject, body, data or detail; looks at every letter."),
)
"""A command receives these as ``**filters``, and passes them to ``_to_filter``."""


def _has_filter(filters: dict[str, Any]) -> bool:
    """Whether any filter option was given."""
    return any(value not in (None, ()) for value in filters.values())


def _to_filter(context: Context, filters: dict[str, Any], **others: Any) -> Filter:
    """The filter that the options describe. Raises ``UsageError``."""
    if filters["text"] == "":
        # It would match every letter, and most likely comes from an unset shell variable.
        raise UsageError("--text: must not be empty")
    labels = tuple(pair for each in filters["label"] for pair in pairs([each], "--label").items())
    given = {name: value for name, value in filters.items() if name != "label"}
    # An invalid recipient is kept as typed: the archive has those, too.
    with suppress(InvalidNotification):
        if written := given["recipient"]:
            given["recipient"] = normalise_recipient(channel_of(written), written, context.settings)
    return Filter(labels=labels, **given, **others)


def _find_letters(archive: Store, key: str) -> list[ArchivedLetter]:
    """Looks up dead letters by number or by id. Raises ``NotFound``."""
    # An id may consist of digits too. More than 18 cannot be a letter's number.
    is_number = key.isdecimal() and len(key) <= 18
    rows = (archive.get(int(key)) if is_number else []) or archive.get(key)
    if not rows:
        raise NotFound(f"there is no dead letter {key!r}")
    return rows


@click.group()
def dead() -> None:
    """Notifications that could not be delivered: find, understand, send again."""


@dead.command("list")
@filter_options
@click.option("--sort", type=click.Choice(["newest", "oldest"]), default="newest")
@limit_option
@click.option("--page", type=click.IntRange(1), default=1, help="Of so many letters each.")
@click.option("--after", type=click.IntRange(1), metavar="NO.", help="What follows this one.")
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
    """Lists dead letters, newest first.

    --page counts from the start; --after goes on where a list ended, however long it is.
    """
    # One more than is shown tells whether there are more.
    paging = {"limit": limit + 1, "offset": (page - 1) * limit, "after": after}
    selection = _to_filter(context, filters, oldest=sort == "oldest", **paging)
    with context.store() as store:
        found, total = store.find(selection), store.count(selection, _MAX_COUNTED + 1)
        rows = found[:limit]
        if reveal:
            _note_reveal(store, context.by, "dead list", rows)
    facts = [list_facts(row, reveal) for row in rows]
    if as_json:
        capped = {"total_is_a_minimum": True} if total > _MAX_COUNTED else {}
        print_json({"total": min(total, _MAX_COUNTED), **capped, "dead_letters": facts})
        return
    print_table(
        list(_LIST_HEADINGS.values()), [[row[name] for name in _LIST_HEADINGS] for row in facts]
    )
    echo(f"{len(rows)} of {f'more than {_MAX_COUNTED}' if total > _MAX_COUNTED else total}")
    if len(found) > limit:
        echo(f"more: --after {rows[-1].seq}")


def _note_reveal(store: Store, by: str, command: str, rows: Sequence[ArchivedLetter]) -> None:
    """Records in the audit log which letters are about to be shown with personal data."""
    numbers = ", ".join(str(row.seq) for row in rows[:10])
    more = f" and {len(rows) - 10} more" if len(rows) > 10 else ""
    store.note_reveal(by, f"{command} {numbers}{more}".strip(), len(rows))


@dead.command()
@click.option(
    "--by",
    "field",
    default="reason",
    show_default=True,
    metavar="|".join((*COUNTABLE, *SPANS, f"{LABEL}NAME")),
)
@filter_options
@json_option
@pass_context
def count(context: Context, /, field: str, as_json: bool, **filters: Any) -> None:
    """Counts dead letters by what they have in common, the most first."""
    if field not in (*COUNTABLE, *SPANS) and not field.startswith(LABEL):
        raise UsageError(f"--by: must be one of {', '.join((*COUNTABLE, *SPANS))}, {LABEL}NAME")
    with context.store() as store:
        counts = store.counts_by(field, _to_filter(context, filters))
    total = sum(counts.values())
    if as_json:
        print_json({"by": field, "total": total, "counts": counts})
        return
    print_table([field, "letters"], [[value or "(none)", n] for value, n in counts.items()])
    echo(f"{total} in all")


@dead.command("show")
@click.argument("key", metavar="ID|NO.")
@click.option("--reveal", is_flag=True, help="Show recipient and content. Who did so is noted.")
@json_option
@by_option
@pass_context
def show_(context: Context, key: str, reveal: bool, as_json: bool) -> None:
    """Tells the story of a dead letter, by notification id or number."""
    with open_replays(context.settings) as opened:
        rows = _find_letters(opened.archive, key)
        if reveal:
            _note_reveal(opened.archive, context.by, "dead show", rows)
        facts = [letter_history(row, opened, reveal) for row in rows]
    show(facts, "\n\n".join(map(format_history, facts)), as_json=as_json)


@dead.command()
@limit_option
@json_option
@pass_context
def reveals(context: Context, limit: int, as_json: bool) -> None:
    """Lists who had recipients or content shown (--reveal), newest first; in UTC."""
    with context.store() as store:
        rows = [
            {"at": utc(e.at), "by": e.actor, "command": e.what, "letters": e.letters}
            for e in store.reveals(limit)
        ]
    show_rows(rows, ("at", "by", "command", "letters"), as_json=as_json)


@dead.command()
@filter_options
@click.option("--format", "style", type=click.Choice(["jsonl", "csv"]), default="jsonl")
@click.option("--output", type=NamedFile(write=True), required=True)
@reveal_option
@by_option
@pass_context
def export(context: Context, /, style: str, output: str, reveal: bool, **filters: Any) -> None:
    """Writes dead letters into a file, newest first: one JSON object a line, or CSV.

    The file takes its name when it is complete, and only its owner may read it. With --reveal
    it holds recipients and content.
    """
    selection = _to_filter(context, filters, limit=None)
    with context.store() as store:
        if reveal:
            store.note_reveal(context.by, f"dead export --format {style}", store.count(selection))
        written = 0
        with context.caller.create_text(Path(output)) as file:
            table = csv.writer(file) if style == "csv" else None
            if table:
                table.writerow(CSV_COLUMNS)
            for row in store.stream(selection):
                written += 1
                if table:
                    table.writerow(map(csv_cell, csv_row(row, reveal)))
                else:
                    file.write(json.dumps(export_facts(row, reveal), default=str) + "\n")
    echo(f"{written} dead letters in {output}")


@dead.command()
@filter_options
@click.option("--older-than", metavar="AGE", help='Such as "90d".')
@click.option("--keep", type=click.IntRange(0), help="Keep so many of the newest.")
@click.option("--open", "open_too", is_flag=True, help=f"Open ones under {_OPEN_DAYS} days too.")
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
    """Deletes dead letters for good: those that are old, or beyond a number, or both.

    With both, the newest are kept however old they are. Open letters that died within 30 days
    stay without --open. Without --older-than and --keep it is what [archive] in notify.toml
    says, which the archiver does by itself.
    """
    now, age = datetime.now(UTC), seconds("--older-than", older_than)
    if age is not None or keep is not None:
        purges = [
            Purge(
                filter=_to_filter(context, filters),
                before=None if age is None else now - timedelta(days=min(age / 86400, 36500)),
                keep=keep,
                open_before=None if open_too else now - timedelta(days=_OPEN_DAYS),
            )
        ]
    elif open_too or _has_filter(filters):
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
    with context.store() as store:
        counts = store.count_purgeable(*purges)
        number = sum(map(store.purge, purges)) if yes else sum(counts.values())
    if as_json:
        print_json({"done": yes, "letters": number, "by_reason": counts})
        return
    print_table(["reason", "letters"], list(counts.items()))
    echo(f"{number} deleted" if yes else f"{number} would be deleted; repeat with --yes")


@dead.command()
@click.option("--to", required=True, metavar="URL", help="Like archive.url in notify.toml.")
@click.option(
    "--password-file",
    type=NamedFile(read=True),
    help="Of PostgreSQL; so that it is not in URL.",
)
@yes_option
@json_option
@by_option
@pass_context
def copy(context: Context, /, to: str, password_file: str | None, yes: bool, as_json: bool) -> None:
    """Copies all that is in the archive into an empty database: everything, or nothing.

    Stop the archiver before, since what it adds meanwhile stays behind; letters wait in RabbitMQ.
    A copy that was interrupted has left nothing behind: start it again. The archive itself is
    not changed; then set archive.url, and start the archiver.
    """
    # The URL can name any file of the account notify, to read or to write.
    context.caller.refuse_if_restricted("dead copy")
    password = context.caller.read_secret(Path(password_file)) if password_file else None
    url, parts = archive_url(to, password), urlsplit(to)
    target = to.partition("?")[0]
    if parts.hostname:
        # Without the password.
        target = f"{parts.netloc.rpartition('@')[2]}{parts.path}"
    with context.store() as source:
        rows = count_rows(source)
        file = target.removeprefix("sqlite:///")
        # A dry run does not create an SQLite file just to find it empty.
        if yes or file == target or Path(file).exists():
            with closing(Store(url)) as opened:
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


def _copy_with_progress(source: Store, target: Store, total: int) -> dict[str, int]:
    done = 0
    with progress("rows", total) as update:

        def copied(_: str, rows: int) -> None:
            nonlocal done
            done += rows
            update(done)

        return copy_archive(source, target, copied)


@dead.command()
@click.argument("keys", nargs=-1, metavar="[ID|NO. ...]")
@filter_options
@click.option("--all", "everything", is_flag=True, help="All open dead letters.")
@click.option("--rate", type=click.FloatRange(0, min_open=True), help="Letters a second.")
@click.option("--at-most", type=click.IntRange(1), help="So many, the oldest first.")
@click.option("--most-times", type=click.IntRange(1), help="None that was sent again so often.")
@click.option("--breaker-closed", is_flag=True, help="None whose provider's breaker is open.")
@click.option("--unknown", is_flag=True, help="Also what may have arrived: it may come twice.")
@click.option(
    "--priority",
    type=click.Choice([*PRIORITIES, OWN]),
    default="normal",
    show_default=True,
    help=f"{OWN}: the one that each had.",
)
@click.option("--with-provider", "through", default="", help="Through this one first.")
@click.option("--new-recipient", "to", help="Corrects the recipient of one letter.")
@click.option("--new-subject", "subject", help="Corrects the subject of one letter.")
@click.option(
    "--new-body",
    "body",
    type=NamedFile(read=True, prefix="@"),
    metavar="TEXT|@FILE",
    help="Corrects the body of one letter.",
)
@click.option("--expires-in", metavar="TIME", help="For what expires: from its turn, as 2h.")
@click.option("--name", default="", help="Of this replay (default: one is made up).")
@yes_option
@json_option
@by_option
@pass_context
@click.pass_context
def replay(
    command: click.Context,
    context: Context,
    /,
    keys: tuple[str, ...],
    everything: bool,
    rate: float | None,
    at_most: int | None,
    most_times: int | None,
    breaker_closed: bool,
    unknown: bool,
    priority: str,
    through: str,
    to: str | None,
    subject: str | None,
    body: str | None,
    expires_in: str | None,
    name: str,
    yes: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """Sends dead letters again, each once, under a new generation of its id.

    Which ones: by id or number, or by the options of "dead list"; of the letters that these
    match, the open ones, unless --state says otherwise. They are fixed when it begins. What was
    delivered since, is on its way, may have arrived or was cancelled is left out, and said.

    One that was interrupted goes on with the same command, or with "batch resume NAME".
    """
    if bool(keys) + _has_filter(filters) + everything != 1:
        raise UsageError(
            "say which dead letters: ids or numbers, or a filter such as --reason, or --all"
        )
    if body is not None and body.startswith("@"):
        body = context.caller.read_text(Path(body[1:]))
    edits = ReplayEdits(
        provider=through,
        recipient=to,
        subject=subject,
        body=body,
        expires_in=seconds("--expires-in", expires_in),
    )
    letters: Filter | tuple[int, ...] = _to_filter(context, filters, limit=None)
    with open_replays(context.settings) as replays:
        if keys:
            # An id stands for its latest letter.
            found = [
                max(
                    _find_letters(replays.archive, key),
                    key=lambda row: (row.letter.generation, row.seq),
                )
                for key in keys
            ]
            letters = tuple(dict.fromkeys(row.seq for row in found))
        request = ReplayRequest(
            wanted=letters,
            actor=context.by,
            edits=edits,
            unknown=unknown,
            priority=priority,
            rate=rate or 0.0,
            at_most=at_most,
            most_generations=most_times,
            breaker_closed=breaker_closed,
            name=name,
            times=tuple(sorted(command.meta.get(_TYPED_TIMES, ()))),
        )
        selection = request.selection
        if isinstance(selection, Filter) and not replays.archive.count(selection, 1):
            raise NotFound(f"no {'open ' if selection.state == 'open' else ''}dead letter matches")
        command.exit(plan_or_run(replays, request, yes=yes, as_json=as_json))


def plan_or_run(replays: Replays, request: ReplayRequest, *, yes: bool, as_json: bool) -> int:
    """Prints the plan or, with ``yes``, runs the replay; returns the exit code."""
    if not yes:
        plan = replays.plan(request)
        show(_plan_facts(plan, request), "\n".join(_plan_lines(plan, request)), as_json=as_json)
        return PARTLY if plan.left_out else 0
    name = replays.interrupted(request)
    if name:
        echo(f"going on with {name}", err=True)
    named = request.wanted if isinstance(request.wanted, tuple) else ()
    return resume_replay(replays, name or replays.begin(request), len(named), as_json=as_json)


def _plan_facts(plan: ReplayPlan, request: ReplayRequest) -> dict[str, Any]:
    results = [
        {"seq": seq, "id": id, "note": note, "ok": left_out is None}
        for seq, (id, left_out, note) in plan.verdicts.items()
    ]
    return {
        "done": False,
        "matching": plan.matching,
        "ready": plan.ready,
        "by_reason": dict(plan.reasons.most_common()),
        "by_channel": dict(plan.channels.most_common()),
        "left_out": {str(reason): n for reason, n in plan.left_out.most_common()},
        "may_arrive_twice": plan.doubtful,
        "renewed": plan.renewed,
        "waiting_in_other_replays": dict(plan.others.most_common()),
        "edits": dict(plan.edits),
        "rate": request.rate or None,
        "seconds": plan.seconds,
        **({"results": results} if results else {}),
    }


def _plan_lines(plan: ReplayPlan, request: ReplayRequest) -> Iterator[str]:
    for seq, (id, _, note) in list(plan.verdicts.items())[:_MAX_LINES]:
        yield f"{seq} {id}: {note or 'would be replayed'}"
    yield f"{plan.ready} of {plan.matching} dead letters would be sent again"
    for name, counts in (("reason", plan.reasons), ("channel", plan.channels)):
        for value, number in counts.most_common():
            yield f"  {number} with {name} {value}"
    yield from _left_out_lines(plan.left_out.most_common())
    if plan.doubtful:
        yield f"  {plan.doubtful} may have arrived already: their recipients may get a second copy"
    if plan.renewed:
        yield f"  {plan.renewed} get a new expires_at"
    for name, change in plan.edits.items():
        if isinstance(change, Mapping):
            change = f"{change['old']} -> {change['new']}"
        yield f"  changed: {name} {change}"
    for other, number in plan.others.most_common():
        yield f"  {number} wait for their turn in {other}: whichever comes first sends them"
    if plan.seconds is not None and plan.ready:
        pace = f"at {request.rate:g} a second" if request.rate else "at the configured limits"
        yield f"  {pace}: about {duration(plan.seconds)}"
    yield "nothing was sent; repeat with --yes"


def _left_out_lines(counts: Iterable[tuple[str, int]]) -> list[str]:
    explanations = {str(each): each.explanation for each in LeftOutReason}
    return [f"  left out: {number}, {reason}: {explanations[reason]}" for reason, number in counts]


def resume_replay(replays: Replays, name: str, named: int = 0, *, as_json: bool) -> int:
    """Runs a replay to its end and prints the result; returns the exit code.

    ``named`` is how many letters were selected by id or number: each gets a line of its own.
    """
    done = run_watched(replays.batches.get(name), partial(replays.resume, name))
    letters = replays.batches.letters(name, limit=named) if named else []
    facts, code = _replay_facts(done), 0 if set(done.results) <= {SENT} else PARTLY
    if as_json:
        results = {"results": [_letter_facts(each) for each in letters]} if named else {}
        print_json({"done": True, **facts, **results})
        return code
    for each in letters[:_MAX_LINES]:
        outcome = "replayed" if each.result == SENT else each.note or "not replayed yet"
        echo(f"{each.dead_seq} {each.id or ''}: {outcome}")
    echo(f"{name}: {done.sent} of {done.batch.total} sent again")
    for line in _left_out_lines(done.left_out.items()):
        echo(line)
    for other, number in done.others.items():
        echo(f"  {number} were taken by {other}")
    if facts["failed"]:
        echo(f"  {facts['failed']} could not be published: notify batch show {name}")
    if facts["state"] == CANCELLED:
        echo(f"  {name} was cancelled")
    elif facts["waiting"]:
        echo(f"  {facts['waiting']} wait; {name} is {facts['state']}: notify batch resume {name}")
    return code


def _replay_facts(done: ReplayProgress) -> dict[str, Any]:
    batch = done.batch
    replay = batch.source["replay"]
    return {
        "name": batch.name,
        "at": batch.created_at and utc(batch.created_at),
        "actor": batch.actor,
        "state": batch.status,
        "filter": replay["wanted"],
        "edits": replay["edits"],
        "rate": batch.rate or None,
        "priority": replay["terms"]["priority"],
        "unknown": replay["terms"]["unknown"],
        "letters": batch.total,
        "sent": done.sent,
        "left_out": done.left_out,
        "failed": done.results.get(FAILED, 0),
        "waiting": done.results.get("", 0),
        "taken_by_others": dict(done.others),
    }


def _letter_facts(letter: ReplayLetter) -> dict[str, Any]:
    names = ("number", "id", "generation", "result", "note", "other", "at")
    facts = {name: getattr(letter, name) for name in names}
    return facts | {"seq": letter.dead_seq, "ok": letter.result == SENT}


@dead.group(invoke_without_command=True)
@limit_option
@json_option
@pass_context
@click.pass_context
def replays(command: click.Context, context: Context, limit: int, as_json: bool) -> None:
    """Lists replays, newest first: who, when, which letters, and what came of them."""
    if command.invoked_subcommand is not None:
        return
    with open_replays(context.settings) as opened:
        found = opened.batches.latest(limit, replays=True)
        rows = [_replay_facts(opened.result(each.name)) for each in found]
    columns = ("name", "at", "actor", "state", "letters", "sent", "left_out", "failed", "filter")
    show_rows(rows, columns, as_json=as_json)


@replays.command("show")
@click.argument("name")
@click.option("--result", help="Only letters with this result, such as taken.")
@click.option("--limit", type=click.IntRange(1), help="So many letters (default: all as JSON).")
@json_option
@pass_context
def show_replay(
    context: Context, name: str, result: str | None, limit: int | None, as_json: bool
) -> None:
    """Shows a replay, and what came of each of its letters."""
    with open_replays(context.settings) as opened:
        found = opened.batches.find(name)
        if found is None or not found.is_replay:
            raise NotFound(f"there is no replay {name}")
        facts = _replay_facts(opened.result(name))
        most = limit if limit is not None or as_json else _MAX_LINES
        letters = [
            _letter_facts(each) for each in opened.batches.letters(name, result=result, limit=most)
        ]
    if as_json:
        print_json(facts | {"results": letters})
        return
    show_fields(facts, as_json=False)
    columns = ("number", "seq", "id", "generation", "result", "note")
    show_rows(letters, columns, as_json=False)
