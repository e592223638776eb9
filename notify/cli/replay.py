"""``notify dead replay`` and ``notify dead replays``: sending dead letters again."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from notify.batches.batch import CANCELLED
from notify.batches.old_letters import latest_letter
from notify.batches.replay import ReplayPlan, ReplayProgress, Replays
from notify.batches.replay_rules import (
    OWN,
    STORED_EXPLANATIONS,
    LeftOutReason,
    ReplayEdits,
    ReplayRequest,
    describe_change,
)
from notify.batches.store import FAILED, SENT, ReplayLetter
from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    limit_option,
    option_group,
    pass_context,
    print_json,
    seconds,
    show,
    yes_option,
)
from notify.cli.dead_filter import (
    TYPED_TIMES,
    check_selection,
    filter_options,
    find_letters,
    to_filter,
)
from notify.cli.progress import run_watched
from notify.cli.tables import show_fields, show_rows
from notify.core.notification import PRIORITIES
from notify.core.time.times import duration, utc
from notify.errors import NotFound
from notify.schedules.failed.replaying import replays_on
from notify.stores.archive import DeadLetterFilter

_MAX_LINES: Final = 50


@dataclass(frozen=True, kw_only=True, slots=True)
class EditOptions:
    """The options that change letters before they are replayed."""

    through: str
    to: str | None
    subject: str | None
    body: str | None
    expires_in: str | None

    def read(self, context: Context) -> ReplayEdits:
        """Reads the body's file and parses the duration. Raises ``UsageError``."""
        body = self.body
        if body is not None and body.startswith("@"):
            body = context.caller.read_text(Path(body[1:]))
        return ReplayEdits(
            provider=self.through,
            recipient=self.to,
            subject=self.subject,
            body=body,
            expires_in=seconds("--expires-in", self.expires_in),
        )


@click.command()
@click.argument("keys", nargs=-1, metavar="[ID|NO. ...]")
@filter_options
@click.option("--all", "everything", is_flag=True, help="Select all open dead letters.")
@click.option(
    "--rate",
    type=click.FloatRange(0, min_open=True),
    help="Send at most this many dead letters per second.",
)
@click.option("--at-most", type=click.IntRange(1), help="Send at most this many, oldest first.")
@click.option(
    "--most-times",
    type=click.IntRange(1),
    help="Skip dead letters that were already replayed this many times.",
)
@click.option(
    "--breaker-closed", is_flag=True, help="Skip dead letters whose provider's breaker is open."
)
@click.option(
    "--unknown",
    is_flag=True,
    help="Also send notifications that may have arrived, at the risk of duplicates.",
)
@click.option(
    "--priority",
    type=click.Choice([*PRIORITIES, OWN]),
    help=f"Send all with this priority. By default, or with {OWN}, each keeps its priority.",
)
@option_group(
    "edits",
    EditOptions,
    click.option("--with-provider", "through", default="", help="Try this provider first."),
    click.option("--new-recipient", "to", help="Correct the recipient of one dead letter."),
    click.option("--new-subject", "subject", help="Correct the subject of one dead letter."),
    click.option(
        "--new-body",
        "body",
        type=NamedFile(read=True, prefix="@"),
        metavar="TEXT|@FILE",
        help="Correct the body of one dead letter.",
    ),
    click.option(
        "--expires-in",
        metavar="TIME",
        help="Reset any expiry to this long after the dead letter is replayed, such as 2h.",
    ),
)
@click.option("--name", default="", help="Name the replay (default: a generated name).")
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
    priority: str | None,
    edits: EditOptions,
    name: str,
    yes: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """Send dead letters again, each once.

    Select them by id or number, with the filters of "dead list", or with --all. Filters match open
    letters unless --state is given, and the selection is fixed at the start. Letters that were
    delivered since, are on their way, may have arrived or were cancelled are left out and reported.

    To continue an interrupted replay, repeat the command or run "notify batch resume NAME".
    """
    check_selection(keys, filters, everything)
    changes = edits.read(context)
    letters: DeadLetterFilter | tuple[int, ...] = to_filter(context, filters, limit=None)
    context.use_site_clock()
    replays = replays_on(context.stores)
    if keys:
        found = [latest_letter(find_letters(context.stores, key), context.settings) for key in keys]
        letters = tuple(dict.fromkeys(row.seq for row in found))
    request = ReplayRequest(
        wanted=letters,
        actor=context.by,
        edits=changes,
        unknown=unknown,
        priority=priority,
        rate=rate or 0.0,
        at_most=at_most,
        most_generations=most_times,
        breaker_closed=breaker_closed,
        name=name,
        times=tuple(sorted(command.meta.get(TYPED_TIMES, ()))),
    )
    selection = request.selection
    if isinstance(selection, DeadLetterFilter) and not replays.archive.count(selection, 1):
        raise NotFound(f"no {'open ' if selection.state == 'open' else ''}dead letter matches")
    command.exit(plan_or_run(replays, request, yes=yes, as_json=as_json))


def plan_or_run(replays: Replays, request: ReplayRequest, *, yes: bool, as_json: bool) -> int:
    """Prints the plan or, with ``yes``, runs the replay; returns the exit code."""
    if not yes:
        plan = replays.plan(request)
        show(_plan_report(plan, request), "\n".join(_plan_lines(plan, request)), as_json=as_json)
        return PARTLY if plan.left_out else 0
    name = replays.interrupted(request)
    if name:
        echo(f"going on with {name}", err=True)
    named = request.wanted if isinstance(request.wanted, tuple) else ()
    return resume_replay(replays, name or replays.begin(request), len(named), as_json=as_json)


def _plan_report(plan: ReplayPlan, request: ReplayRequest) -> dict[str, Any]:
    results = [
        {
            "seq": seq,
            "id": id,
            "note": left_out.for_commands(note) if left_out else note,
            "ok": left_out is None,
            **({"warnings": plan.forecasts[seq].remarks} if seq in plan.forecasts else {}),
        }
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
        "would_be_stopped": dict(plan.obstacles.most_common()),
        "warnings": dict(plan.warnings.most_common()),
        "lowered": plan.lowered,
        "renewed": plan.renewed,
        "rendered_from_schedules": plan.rendered,
        "waiting_in_other_replays": dict(plan.others.most_common()),
        "edits": dict(plan.edits),
        "rate": request.rate or None,
        "seconds": plan.seconds,
        **({"results": results} if results else {}),
    }


def _plan_lines(plan: ReplayPlan, request: ReplayRequest) -> Iterator[str]:
    for seq, (id, left_out, note) in list(plan.verdicts.items())[:_MAX_LINES]:
        yield f"{seq} {id}: {left_out.for_commands(note) if left_out else 'would be replayed'}"
        if seq in plan.forecasts:
            yield from (f"  but {each}" for each in plan.forecasts[seq].remarks)
    yield f"{plan.ready} of {plan.matching} dead letters would be sent again"
    for name, counts in (("reason", plan.reasons), ("channel", plan.channels)):
        for value, number in counts.most_common():
            yield f"  {number} with {name} {value}"
    yield from _left_out_lines(plan.left_out.most_common())
    for reason, number in plan.obstacles.most_common():
        yield f"  {number} would be queued, but then stopped as {reason}"
    for warning, number in plan.warnings.most_common():
        yield f"  warning for {number}: {warning}"
    if plan.lowered:
        yield (
            f"  {plan.lowered} would no longer be urgent, so unsubscribes and quiet hours may apply"
        )
    if plan.doubtful:
        yield f"  {plan.doubtful} may have arrived already: their recipients may get a second copy"
    if plan.rendered:
        yield f"  {plan.rendered} are rendered from their current schedules and templates"
    if plan.renewed:
        yield f"  {plan.renewed} get a new expires_at"
    for name, change in plan.edits.items():
        if isinstance(change, Mapping):
            change = describe_change(name, change)
        yield f"  changed: {name} {change}"
    for other, number in plan.others.most_common():
        yield f"  {number} wait for their turn in {other}: whichever comes first sends them"
    if plan.seconds is not None and plan.ready:
        pace = f"at {request.rate:g} a second" if request.rate else "at the configured limits"
        yield f"  {pace}: about {duration(plan.seconds)}"
    yield "nothing was sent; repeat with --yes"


def _left_out_lines(counts: Iterable[tuple[str, int]], *, stored: bool = False) -> list[str]:
    explanations = {str(each): each.for_commands() for each in LeftOutReason}
    explanations |= STORED_EXPLANATIONS if stored else {}
    return [f"  left out: {number}, {reason}: {explanations[reason]}" for reason, number in counts]


def resume_replay(replays: Replays, name: str, named: int = 0, *, as_json: bool) -> int:
    """Runs a replay to its end and prints the result; returns the exit code.

    ``named`` is how many letters were selected by id or number: each gets a line of its own.
    """
    done = run_watched(replays.batches.get(name), partial(replays.resume, name))
    letters = replays.batches.letters(name, limit=named) if named else []
    report, code = _replay_report(done), 0 if set(done.results) <= {SENT} else PARTLY
    if as_json:
        results = {"results": [_letter_report(each) for each in letters]} if named else {}
        print_json({"done": True, **report, **results})
        return code
    for each in letters[:_MAX_LINES]:
        outcome = "replayed" if each.result == SENT else each.note or "not replayed yet"
        echo(f"{each.dead_seq} {each.id or ''}: {outcome}")
    echo(f"{name}: {done.sent} of {done.batch.total} sent again")
    for line in _left_out_lines(done.left_out.items(), stored=True):
        echo(line)
    for other, number in done.others.items():
        echo(f"  {number} were taken by {other}")
    if report["failed"]:
        echo(f"  {report['failed']} could not be published: notify batch show {name}")
    if report["state"] == CANCELLED:
        echo(f"  {name} was cancelled")
    elif report["waiting"]:
        echo(f"  {report['waiting']} wait; {name} is {report['state']}: notify batch resume {name}")
    return code


def _replay_report(done: ReplayProgress) -> dict[str, Any]:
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


def _letter_report(letter: ReplayLetter) -> dict[str, Any]:
    names = ("number", "id", "generation", "result", "note", "other", "at")
    report = {name: getattr(letter, name) for name in names}
    return report | {"seq": letter.dead_seq, "ok": letter.result == SENT}


@click.group(invoke_without_command=True)
@limit_option
@json_option
@pass_context
@click.pass_context
def replays(command: click.Context, context: Context, limit: int, as_json: bool) -> None:
    """List replays and their results, newest first."""
    if command.invoked_subcommand is not None:
        return
    replays = replays_on(context.stores)
    found = replays.batches.latest(limit, replays=True)
    rows = [_replay_report(replays.result(each.name)) for each in found]
    columns = ("name", "at", "actor", "state", "letters", "sent", "left_out", "failed", "filter")
    show_rows(rows, columns, as_json=as_json)


@replays.command("show")
@click.argument("name")
@click.option("--result", help="Show only dead letters with this result, such as taken.")
@click.option(
    "--limit",
    type=click.IntRange(1),
    help=f"Show at most this many dead letters (default: {_MAX_LINES}; all with --json).",
)
@json_option
@pass_context
def show_replay(
    context: Context, name: str, result: str | None, limit: int | None, as_json: bool
) -> None:
    """Show a replay, and the result for each of its dead letters."""
    replays = replays_on(context.stores)
    found = replays.batches.find(name)
    if found is None or not found.is_replay:
        raise NotFound(f"there is no replay {name}")
    report = _replay_report(replays.result(name))
    most = limit if limit is not None or as_json else _MAX_LINES
    letters = [
        _letter_report(each) for each in replays.batches.letters(name, result=result, limit=most)
    ]
    if as_json:
        print_json(report | {"results": letters})
        return
    show_fields(report, as_json=False)
    columns = ("number", "seq", "id", "generation", "result", "note")
    show_rows(letters, columns, as_json=False)
