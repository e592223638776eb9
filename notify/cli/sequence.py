"""``notify sequence``: starts, shows, acknowledges and cancels sequences."""

from datetime import datetime
from typing import Any

import click

from notify.cli.context import (
    Context,
    PipedText,
    by_option,
    echo,
    json_option,
    pairs,
    pass_context,
    show,
    yes_option,
)
from notify.cli.send_options import (
    label_option,
    language_option,
    read_to_option,
    tenant_option,
    to_option,
)
from notify.cli.tables import show_rows
from notify.core.notification import PRIORITIES
from notify.core.workflows.sequences import AcknowledgedBy, SequencePlan
from notify.errors import (
    PublishError,
    Unavailable,
    UsageError,
)
from notify.intake.sequences.request import SequenceRequest
from notify.lookup.sequence_plans import plans_named
from notify.lookup.sequence_status import find_plan, sequence_status, status_at_start
from notify.lookup.sequence_timeline import timeline_of
from notify.operations.sequences import ending
from notify.operations.sequences.starting import start_sequence
from notify.schedules.store import Schedules
from notify.stores import Stores


@click.group()
def sequence() -> None:
    """Start, follow and end lists of workflows with times."""


@sequence.command()
@click.argument("sequence", metavar="SEQUENCE")
@click.argument("person", metavar="PERSON")
@click.option(
    "--var",
    "variables",
    type=PipedText(named=True),
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a variable of the steps.",
)
@click.option("--role", "roles", multiple=True, metavar="NAME=ID", help="Name a role's person.")
@click.option("--id", help="Use this idempotency key (default: a new one).")
@click.option(
    "--priority",
    type=click.Choice(PRIORITIES),
    help="Use this priority for the steps that have none (default: normal).",
)
@to_option
@language_option
@click.option("--recipient-name", metavar="NAME", help="Show this name in the person's emails.")
@tenant_option
@click.option("--sender", metavar="ADDRESS", help="Send its emails from this allowed address.")
@label_option
@click.option("--callback", metavar="NAME", help="Report each result to this callback.")
@click.option("--preview", is_flag=True, help="Only check it, and show when each step is due.")
@json_option
@by_option
@pass_context
def start(context: Context, /, preview: bool, as_json: bool, **given: Any) -> None:
    """Start a sequence for a person, and print its id.

    \b
    notify sequence start visit u42 --var start=2027-03-01T09:30+01:00 --role desk=u7
    """
    values = {name: value for name, value in given.items() if value is not None}
    for name, option in (("variables", "--var"), ("roles", "--role"), ("labels", "--label")):
        values[name] = dict(pairs(values[name], option))
    values["to"] = read_to_option(values["to"])
    settings, stores = context.settings, context.stores
    request = SequenceRequest(**values, variables_as_text=True)
    context.use_site_clock()
    with Schedules(settings) as schedules:
        try:
            started = start_sequence(request, stores, schedules, preview=preview)
        except (Unavailable, PublishError):
            if not preview:
                echo(f"Some steps may be stored. To complete it, add --id {request.id}", err=True)
            raise
        plan, is_duplicate, warnings = started
        status = sequence_status(plan, stores, schedules) if is_duplicate else status_at_start(plan)
    report = status.to_dict() | {"duplicate": is_duplicate, "warnings": [*warnings]}
    for each in () if as_json else warnings:
        echo(f"notify: warning: {each}", err=True)
    if preview and not as_json:
        rows = [each | _local_times(each["at"], each["expires_at"]) for each in report["steps"]]
        show_rows(rows, ("name", "workflow", "at", "expires_at", "state", "reason"), as_json=False)
        echo("This id was started before." if is_duplicate else "Nothing was stored.")
        return
    show(report, plan.id, as_json=as_json)
    if skipped := [each.name for each in plan.steps if each.overdue and not as_json]:
        echo(f"skipped, because their time has passed: {', '.join(skipped)}", err=True)


def _local_times(at: datetime, expires_at: datetime | None) -> dict[str, str]:
    """Writes both times with the offset of the first, so that they can be compared."""
    times = {"at": at, "expires_at": expires_at and expires_at.astimezone(at.tzinfo)}
    return {name: each.isoformat(" ", "seconds") for name, each in times.items() if each}


@sequence.command("show")
@click.argument("id")
@json_option
@pass_context
def show_(context: Context, id: str, as_json: bool) -> None:
    """Show a sequence as one timeline, with its coming steps."""
    show_sequence(context, _plan(id, context.stores), as_json=as_json)


def show_sequence(context: Context, plan: SequencePlan, *, as_json: bool) -> None:
    with Schedules(context.settings) as schedules:
        timeline = timeline_of(plan, context.stores, schedules)
    hint = f"Times are UTC. notify status {plan.id}:STEP shows the history of a step."
    show(timeline.status.to_dict(), "\n".join([*timeline.lines(), hint]), as_json=as_json)


@sequence.command()
@click.argument("id")
@yes_option
@by_option
@pass_context
def acknowledge(context: Context, id: str, yes: bool) -> None:
    """Acknowledge a sequence, which cancels its unsent steps.

    Steps with even_if_acknowledged are still sent.
    """
    stores = context.stores
    plan = _plan(id, stores)
    with Schedules(context.settings) as schedules:
        ending.check_acknowledgeable(plan, stores, schedules)
        if yes:
            ending.acknowledge(plan, stores, schedules, how=AcknowledgedBy.COMMAND, by=context.by)
    done = "acknowledged" if yes else "would be acknowledged; repeat with --yes"
    echo(f"{plan.id}: {'was acknowledged before' if plan.acknowledged else done}")


@sequence.command()
@click.argument("id")
@yes_option
@by_option
@pass_context
def cancel(context: Context, id: str, yes: bool) -> None:
    """Cancel every unsent step, and delete its content."""
    with Schedules(context.settings) as schedules:
        cancel_steps(context, _plan(id, context.stores), schedules, yes=yes)


def cancel_steps(
    context: Context, plan: SequencePlan, schedules: Schedules, *, yes: bool, as_json: bool = False
) -> None:
    if yes:
        ending.cancel_sequence(plan, context.stores, schedules, by=context.by)
    text = f"{plan.id}: cancelled" if yes else f"{plan.id}: would be cancelled; repeat with --yes"
    show({"sequence": plan.id, "done": yes}, text, as_json=as_json)


def _plan(id: str, stores: Stores) -> SequencePlan:
    """Finds a sequence by its id, which may lack its application's prefix."""
    plans = plans_named(id, stores) or [find_plan(id, stores)]
    if plans[1:]:
        raise UsageError(f"several applications use this id: {', '.join(e.id for e in plans)}")
    return plans[0]
