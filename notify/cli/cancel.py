"""``notify cancel``: stops notifications that have not left yet."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace
from typing import Any, Final

import click

from notify.cli.context import (
    Context,
    by_option,
    echo,
    json_option,
    pass_context,
    seconds,
    show,
    yes_option,
)
from notify.cli.sequence import cancel_steps
from notify.cli.tables import show_rows
from notify.core.labels import PERSON_LABEL
from notify.core.time.clock import site_now
from notify.core.time.times import utc
from notify.core.workflows.runs import PERSON
from notify.errors import NotFound, Unavailable, UsageError
from notify.lookup.sequence_plans import plans_named
from notify.lookup.short_ids import look_up_prefixed
from notify.operations.cancelling import by_selector
from notify.operations.cancelling.by_selector import CancelRequest
from notify.operations.cancelling.counting import CancelReport
from notify.operations.cancelling.targets import (
    RECIPIENT_HASH,
    check_target,
    hashes_of_recipient,
    sequence_with_id,
)
from notify.operations.cancelling.withdraw import withdraw_items
from notify.schedules.store import Schedules
from notify.stores.ledger.cancellations import (
    APPLICATION,
    BATCH,
    ID,
    LABEL,
    OPEN_ENDED,
    RECIPIENT,
    REPLAY,
    SCHEDULE,
    Cancellation,
)

_REACHED: Final = {
    "waiting": "waiting in a queue or for a retry",
    "scheduled": "scheduled for later",
    "unpublished": "not published yet",
    "cancelled": "archived as cancelled",
}
_TOO_LATE: Final = {
    "sent": "sent",
    "routed": "runs, broadcasts or events that have finished; what they have not sent is stopped",
    "skipped": "skipped",
    "sending": "being sent right now; not retried if that fails",
    "unknown": "may have arrived: the provider did not answer",
    "dead": "not sent, and given up; replays by filter skip what is cancelled",
    "forgotten": "published so long ago that the outcome is forgotten",
}
_OF_RUNS: Final = "A run may go on to the person's other addresses; --recipient person:ID stops it."
_OF_ENDPOINTS: Final = "This does not stop deliveries to a tenant's endpoint: disable that instead."
_Shown = tuple[dict[str, Any], list[str]]
"""A result as JSON, and as lines of text."""


@click.command()
@click.argument("id", required=False)
@click.option(
    "--batch",
    multiple=True,
    metavar="NAME",
    help="Cancel this batch or replay, and stop publishing it.",
)
@click.option(
    "--label", multiple=True, metavar="NAME=VALUE", help="Cancel everything with this label."
)
@click.option(
    "--template", multiple=True, metavar="NAME", help="Cancel everything from this template."
)
@click.option(
    "--schedule",
    multiple=True,
    metavar="NAME",
    help="Cancel everything from this schedule, and pause it.",
)
@click.option(
    "--application",
    multiple=True,
    metavar="NAME",
    help="Cancel everything sent with the API keys of this name.",
)
@click.option(
    "--recipient",
    multiple=True,
    metavar="RECIPIENT",
    help="Cancel everything to this address, person:ID or inbox:ID.",
)
@click.option(
    "--for",
    "ahead",
    metavar="TIME",
    help="Also cancel what is published for this long, such as 30m.",
)
@click.option(
    "--keep-scheduled", is_flag=True, help="Do not cancel notifications stored with send --at."
)
@click.option("--withdraw", is_flag=True, help="Also permanently delete this ID's inbox items.")
@click.option("--list", "listing", is_flag=True, help="List the active cancellations.")
@click.option("--lift", is_flag=True, help="Undo this cancellation.")
@click.option(
    "--revoked",
    is_flag=True,
    help="The application's key was revoked. --lift needs this to undo such a cancellation.",
)
@yes_option
@json_option
@by_option
@pass_context
def cancel(
    context: Context,
    /,
    id: str | None,
    ahead: str | None,
    keep_scheduled: bool,
    withdraw: bool,
    listing: bool,
    lift: bool,
    revoked: bool,
    yes: bool,
    as_json: bool,
    **selected: tuple[str, ...],
) -> None:
    """Stop notifications that are queued, waiting for a retry or scheduled.

    \b
    notify cancel --batch spring            # a dry run, with counts
    notify cancel --batch spring --yes
    notify cancel --template welcome --for 30m --yes
    notify cancel --template welcome --lift --yes

    Workers archive cancelled notifications instead of sending them; "notify dead replay --reason
    cancelled" sends them after all. What is published after the cancellation is sent as usual,
    unless you give --for. Cancellations add up: only --lift restores anything. ID may also be a
    sequence's full id; that cancellation cannot be lifted.
    """
    given = [(kind, value) for kind, values in selected.items() for value in values]
    given += [] if id is None else [(ID, id)]
    if len(given) + listing != 1 or (listing and lift):
        raise UsageError(
            "give exactly one of ID, --batch, --label, --template, --schedule,"
            " --application, --recipient, --list"
        )
    if withdraw and (id is None or lift):
        raise UsageError("--withdraw: needs an ID, and cannot be combined with --lift")
    if listing:
        rows = [
            asdict(each) | {"cancelled": each.selector, "if_accepted_before": utc(each.before)}
            for each in context.stores.ledger.cancellations().values()
        ]
        if rows or as_json:
            show_rows(rows, ("cancelled", "if_accepted_before", "by"), as_json=as_json)
        else:
            echo("nothing is cancelled")
        return
    context.use_site_clock()

    ((kind, typed),) = given
    is_address = kind == RECIPIENT and not (lift and RECIPIENT_HASH.fullmatch(typed))
    value, *others = hashes_of_recipient(typed, context.settings) if is_address else [typed]
    if not lift:
        with Schedules(context.settings) as schedules:
            check_target(kind, value, schedules)
            if kind == ID and (plan := sequence_with_id(value, schedules)):
                if ahead or keep_scheduled or withdraw:
                    raise UsageError(f"{value} is a sequence, which takes only --yes and --json")
                cancel_steps(context, plan, schedules, yes=yes, as_json=as_json)
                return
    request = CancelRequest(
        kind=kind,
        value=value,
        by=context.by,
        ahead=seconds("--for", ahead) or 0.0,
        keep_scheduled=keep_scheduled,
        revoked=revoked,
    )
    requests = [request, *(replace(request, value=each) for each in others)]
    if lift:
        results = _lift(context, requests, typed, yes=yes)
    else:
        note = None
        if kind == RECIPIENT and not typed.startswith(f"{PERSON}:"):
            note = _OF_ENDPOINTS if typed.startswith("http") else _OF_RUNS
        results = [_cancel(context, each, note, withdraw=withdraw, yes=yes) for each in requests]
    facts, *further = (facts for facts, _ in results)
    lines = [line for _, own in results for line in own]
    if not yes:
        lines.append("This was a dry run; --yes does it.")
    show(facts | ({"also": further} if further else {}), "\n".join(lines), as_json=as_json)


def _lift(
    context: Context, requests: Sequence[CancelRequest], typed: str, *, yes: bool
) -> list[_Shown]:
    """Lifts those of the cancellations that exist. Raises ``NotFound`` if none does."""
    results: list[_Shown] = []
    with Schedules(context.settings) as schedules:
        for request in requests:
            try:
                lifted = by_selector.lift(context.stores, schedules, request, dry_run=not yes)
            except NotFound:
                if request is requests[-1] and not results:
                    raise
                continue
            lines = _lifted_lines(
                lifted, typed, yes, None if request.revoked else lifted.revocation
            )
            results.append(({"lifted": asdict(lifted), "done": yes}, [*lines]))
    return results


def _cancel(
    context: Context, request: CancelRequest, note: str | None, *, withdraw: bool, yes: bool
) -> _Shown:
    with Schedules(context.settings) as schedules:
        report = by_selector.cancel(context.stores, schedules, request, dry_run=not yes)
        withdrawn = False
        if withdraw:
            withdrawal = withdraw_items(context.stores, schedules, request.value, dry_run=not yes)
            withdrawn = withdrawal.took_effect
            report.notes.append(withdrawal.describe(done=yes))
    if request.kind == ID and not report.counts:
        report.notes += _prefix_hints(context, request.value)
    report.notes += [note] if note else []
    json_report = asdict(report) | {"counts": dict(report.counts), "withdrawn": withdrawn}
    return json_report, [*report_lines(report)]


def _prefix_hints(context: Context, id: str) -> list[str]:
    """Names the notifications that may have been meant. A cancellation never guesses its id."""
    try:
        with Schedules(context.settings) as schedules:
            others = [each.id for each in look_up_prefixed(id, context.stores, schedules)]
        others += (each.id for each in plans_named(id, context.stores) if each.id != id)
    except Unavailable:
        return []
    return [f"This does not affect {each}; for that: notify cancel {each}" for each in others]


def report_lines(report: CancelReport) -> Iterator[str]:
    cancellation, counts, queued = report.cancellation, report.counts, report.queued_at_most
    reached = [f"{counts[state]:>8}  {text}" for state, text in _REACHED.items() if counts[state]]
    if queued != 0 and cancellation.kind == ID:
        reached.append(f"{'?':>8}  if it is in a queue: no worker has had this id")
    elif queued != 0:
        among = f", among the {queued} messages in all queues" if queued else ""
        reached.append(f"{'?':>8}  that no worker has had yet{among}")
    texts = dict(_TOO_LATE)
    if report.last_sent and cancellation.kind == ID:
        texts["sent"] += f" at {utc(report.last_sent)} UTC"
    elif report.last_sent:
        texts["sent"] += (
            f": {report.sent_last_hour} in the past hour, the last at {utc(report.last_sent)} UTC"
        )
    late = [f"{counts[state]:>8}  {text}" for state, text in texts.items() if counts[state]]

    yield f"{'Cancelled' if report.done else 'Would cancel'} {cancellation.selector}:"
    yield from reached or [f"{0:>8}  waiting"]
    yield "Too late for:"
    yield from late or [f"{0:>8}  sent"]
    if not counts and cancellation.kind in OPEN_ENDED:
        yield f"No worker has seen this {cancellation.kind} lately: check the spelling."
    elif not counts and cancellation.kind == ID and ":" not in cancellation.value:
        yield "If you mean all that an application or its key has sent, use --application NAME."
    yield from report.notes
    if earlier := report.earlier:
        yield (
            f"It was cancelled already by {earlier.by or 'somebody'}, up to {utc(earlier.before)}"
            f" UTC; what that has covered so far stays cancelled."
        )
    until = f"{utc(cancellation.before)} UTC"
    if cancellation.before > site_now():
        yield f"That includes all that is published until {until}, even if it is corrected."
    elif cancellation.kind in OPEN_ENDED:
        yield f"What is published after {until} is sent; --for 30m would stop that, too."


def _lifted_lines(
    lifted: Cancellation, typed: str, done: bool, leaving: Cancellation | None
) -> Iterator[str]:
    yield (
        f"{'Lifted' if done else 'Would lift'} the cancellation of {lifted.selector}"
        f" by {lifted.by or 'somebody'}, so that what still waits is sent."
    )
    value = shlex.quote(lifted.value)
    filters = (f"--reason cancelled {shlex.join(each)}" for each in _letter_filters(lifted, typed))
    if leaving:  # a replay by filter would send what the revoked key has left behind
        yield (
            f"What was accepted before {utc(leaving.before)} UTC stays cancelled, because a key was"
            " revoked then. Review the dead letters, and replay the real ones by their ids:"
        )
        yield from (f"  notify dead list {letters}" for letters in filters)
        return
    for letters in [value] if lifted.kind == ID else filters:
        yield f"To send what is archived already: notify dead replay {letters}"
    if lifted.kind != ID:
        yield "What had failed before it was cancelled keeps its own reason."
    if lifted.kind in (BATCH, SCHEDULE):
        yield f"To let it go on publishing: notify {lifted.kind} resume {value}"


def _letter_filters(lifted: Cancellation, typed: str) -> Iterator[tuple[str, str]]:
    """Yields the options of ``notify dead replay`` that select a cancellation's dead letters."""
    kind, value = lifted.kind, lifted.value
    if kind == LABEL:
        yield "--label", re.sub(r"^[\w-]+:", "", value)  # without the application's name
    elif kind == REPLAY:
        yield "--label", f"{REPLAY}={value}"
    elif kind == APPLICATION:
        yield "--text", f"{lifted.scope} was cancelled"
    elif kind == RECIPIENT:
        yield (
            "--recipient",
            "RECIPIENT" if typed == value else re.sub("^(person|inbox):", "", typed),
        )
        if typed.startswith(f"{PERSON}:"):
            yield "--label", f"{PERSON_LABEL}={value}"
    else:
        yield f"--{kind}", value
