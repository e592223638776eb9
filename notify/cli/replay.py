"""``notify dead replay``: dead letters are sent again, and ``replays``: what came of that."""

from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from notify.archive import Filter
from notify.batches.batch import CANCELLED
from notify.batches.replay import ReplayPlan, ReplayProgress, Replays, open_replays
from notify.batches.replay_rules import OWN, LeftOut, ReplayEdits, ReplayRequest
from notify.batches.store import FAILED, SENT, ReplayLetter
from notify.cli.context import (
    PARTLY,
    Context,
    json_option,
    limit_option,
    pass_context,
    print_json,
    say,
    seconds,
    show,
    user,
    utc,
    yes_option,
)
from notify.cli.letter_selection import TIMES, any_given, chosen, filter_options, letters_of
from notify.cli.progress import duration, run_watched
from notify.cli.tables import show_fields, show_rows
from notify.core.notification import PRIORITIES
from notify.errors import InvalidInput, NotFound, UsageError

_SHOWN: Final = 50


@click.command()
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
@click.option("--new-body", "body", metavar="TEXT|@FILE", help="Corrects the body of one letter.")
@click.option("--expires-in", metavar="TIME", help="For what expires: from its turn, as 2h.")
@click.option("--name", default="", help="Of this replay (default: one is made up).")
@yes_option
@json_option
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
    **wanted: Any,
) -> None:
    """Sends dead letters again, each once, under a new generation of its id.

    Which ones: by id or number, or by the options of "dead list"; of the letters that these
    match, the open ones, unless --state says otherwise. They are fixed when it begins. What was
    delivered since, is on its way, may have arrived or was cancelled is left out, and said.

    One that was interrupted goes on with the same command, or with "batch resume NAME".
    """
    if bool(keys) + any_given(wanted) + everything != 1:
        raise UsageError(
            "say which dead letters: ids or numbers, or a filter such as --reason, or --all"
        )
    edits = ReplayEdits(
        provider=through,
        recipient=to,
        subject=subject,
        body=_text(body),
        expires_in=seconds("--expires-in", expires_in),
    )
    letters: Filter | tuple[int, ...] = chosen(wanted, limit=None)
    with open_replays(context.settings) as replays:
        if keys:
            # Of an id, its last letter.
            found = [
                max(
                    letters_of(replays.archive, key),
                    key=lambda row: (row.letter.generation, row.seq),
                )
                for key in keys
            ]
            letters = tuple(dict.fromkeys(row.seq for row in found))
        request = ReplayRequest(
            wanted=letters,
            actor=user(),
            edits=edits,
            unknown=unknown,
            priority=priority,
            rate=rate or 0.0,
            at_most=at_most,
            most_generations=most_times,
            breaker_closed=breaker_closed,
            name=name,
            times=tuple(sorted(command.meta.get(TIMES, ()))),
        )
        selection = request.selection
        if isinstance(selection, Filter) and not replays.archive.count(selection, 1):
            raise NotFound(f"no {'open ' if selection.state == 'open' else ''}dead letter matches")
        command.exit(plan_or_run(replays, request, yes=yes, as_json=as_json))


def _text(given: str | None) -> str | None:
    if given is None or not given.startswith("@"):
        return given
    path = Path(given[1:])
    try:
        return path.read_text(encoding="utf-8")
    except OSError as error:
        raise InvalidInput(f"{path}: cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise InvalidInput(f"{path}: is not UTF-8") from error


def plan_or_run(replays: Replays, request: ReplayRequest, *, yes: bool, as_json: bool) -> int:
    """Says what would be done, or does it with a bar; the exit code."""
    if not yes:
        plan = replays.plan(request)
        facts = _plan_facts(plan, request)
        show(facts, "\n".join(_plan_lines(facts)), as_json=as_json)
        return PARTLY if plan.left_out else 0
    name = replays.interrupted(request)
    if name:
        say(f"going on with {name}", err=True)
    named = request.wanted if isinstance(request.wanted, tuple) else ()
    return resume_replay(replays, name or replays.begin(request), len(named), as_json=as_json)


def _plan_facts(plan: ReplayPlan, request: ReplayRequest) -> dict[str, Any]:
    facts: dict[str, Any] = {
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
    }
    if plan.verdicts:
        facts["results"] = [
            {"seq": seq, "id": id, "note": note, "ok": left_out is None}
            for seq, (id, left_out, note) in plan.verdicts.items()
        ]
    return facts


def _plan_lines(facts: Mapping[str, Any]) -> Iterator[str]:
    for letter in facts.get("results", [])[:_SHOWN]:
        yield f"{letter['seq']} {letter['id']}: {letter['note'] or 'would be replayed'}"
    yield f"{facts['ready']} of {facts['matching']} dead letters would be sent again"
    for name in ("reason", "channel"):
        for value, number in facts[f"by_{name}"].items():
            yield f"  {number} with {name} {value}"
    yield from _left_out(facts)
    if doubtful := facts["may_arrive_twice"]:
        yield f"  {doubtful} may have arrived already: their recipients may get a second copy"
    if facts["renewed"]:
        yield f"  {facts['renewed']} get a new expires_at"
    for name, change in facts["edits"].items():
        if isinstance(change, Mapping):
            change = f"{change['old']} -> {change['new']}"
        yield f"  changed: {name} {change}"
    for other, number in facts["waiting_in_other_replays"].items():
        yield f"  {number} wait for their turn in {other}: whichever comes first sends them"
    if facts["seconds"] is not None and facts["ready"]:
        at = f"at {facts['rate']:g} a second" if facts["rate"] else "at the configured limits"
        yield f"  {at}: about {duration(facts['seconds'])}"
    yield "nothing was sent; repeat with --yes"


def _left_out(facts: Mapping[str, Any]) -> Iterator[str]:
    words = {str(each): each.explanation for each in LeftOut}
    for reason, number in facts["left_out"].items():
        yield f"  left out: {number}, {reason}: {words[reason]}"


def resume_replay(replays: Replays, name: str, named: int = 0, *, as_json: bool) -> int:
    """Brings a replay to its end, and says what came of it and of each of the ``named`` letters;
    the exit code."""
    done = run_watched(replays.batches.get(name), partial(replays.resume, name))
    letters = replays.batches.letters(name, limit=named) if named else []
    facts = _replay_facts(done)
    if as_json:
        results = {"results": [_letter_facts(each) for each in letters]} if named else {}
        print_json({"done": True, **facts, **results})
    else:
        for each in letters[:_SHOWN]:
            outcome = "replayed" if each.result == SENT else each.note or "not replayed yet"
            say(f"{each.dead_seq} {each.id or ''}: {outcome}")
        say("\n".join(_result_lines(facts)))
    return 0 if set(done.results) <= {SENT} else PARTLY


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


def _result_lines(facts: Mapping[str, Any]) -> Iterator[str]:
    name = facts["name"]
    yield f"{name}: {facts['sent']} of {facts['letters']} sent again"
    yield from _left_out(facts)
    for other, number in facts["taken_by_others"].items():
        yield f"  {number} were taken by {other}"
    if facts["failed"]:
        yield f"  {facts['failed']} could not be published: notify batch show {name}"
    if facts["state"] == CANCELLED:
        yield f"  {name} was cancelled"
    elif facts["waiting"]:
        yield f"  {facts['waiting']} wait; {name} is {facts['state']}: notify batch resume {name}"


def _letter_facts(letter: ReplayLetter) -> dict[str, Any]:
    names = ("number", "id", "generation", "result", "note", "other", "at")
    facts = {name: getattr(letter, name) for name in names}
    return facts | {"seq": letter.dead_seq, "ok": letter.result == SENT}


@click.group(invoke_without_command=True)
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
        most = limit if limit is not None or as_json else _SHOWN
        letters = [
            _letter_facts(each) for each in opened.batches.letters(name, result=result, limit=most)
        ]
    if as_json:
        print_json(facts | {"results": letters})
        return
    show_fields(facts, as_json=False)
    columns = ("number", "seq", "id", "generation", "result", "note")
    show_rows(letters, columns, as_json=False)
