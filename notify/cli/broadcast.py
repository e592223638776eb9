"""``notify broadcast``: one workflow for the subscribers of topics, and for listed people."""

from dataclasses import asdict, replace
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
    yes_option,
)
from notify.cli.send import send_request
from notify.cli.send_options import (
    TimeOptions,
    channels_option,
    expiry_option,
    label_option,
    language_option,
    tenant_option,
    time_options,
)
from notify.cli.tables import show_fields
from notify.core.notification import PRIORITIES
from notify.intake import SendRequest
from notify.intake.broadcasts import addressed_to
from notify.lookup.broadcasts import broadcast_status
from notify.lookup.status_report import attention_line
from notify.operations.cancelling.family import cancel_broadcast
from notify.operations.cancelling.withdraw import withdraw_broadcast
from notify.schedules.store import Schedules


@click.group()
def broadcast() -> None:
    """Send a workflow to everybody who follows a topic."""


@broadcast.command()
@click.argument("template", metavar="WORKFLOW")
@click.option("--topic", "topics", multiple=True, help="Send to its subscribers. Repeatable.")
@click.option("--person", "people", multiple=True, metavar="ID", help="Add a person. Repeatable.")
@click.option("--exclude", multiple=True, metavar="ID", help="Leave a person out. Repeatable.")
@click.option(
    "--var",
    "variables",
    type=PipedText(named=True),
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a variable of the workflow.",
)
@click.option("--id", help="Use this idempotency key (default: a new one).")
@click.option(
    "--priority",
    type=click.Choice(PRIORITIES),
    help="Use this priority's queues, unless the broadcast is large (default: normal).",
)
@tenant_option
@channels_option
@language_option
@click.option("--sender", metavar="ADDRESS", help="Send its emails from this allowed address.")
@click.option("--reply-to", metavar="ADDRESS", help="Direct replies to this address.")
@click.option(
    "--header", "headers", multiple=True, metavar="NAME=VALUE", help="Add a header to its emails."
)
@click.option("--collapse-key", help="Replace an earlier push notification with this key.")
@expiry_option
@label_option
@click.option("--callback", metavar="NAME", help="Report each result to this callback.")
@time_options
@json_option
@by_option
@pass_context
def send(context: Context, /, time: TimeOptions, as_json: bool, **given: Any) -> None:
    """Send a workflow to topics and people. Each person gets one run.

    \b
    notify broadcast send shipped --topic order:7 --exclude u42 --var order=7
    """
    values = {name: value for name, value in given.items() if value is not None}
    values |= addressed_to(*map(values.pop, ("topics", "people", "exclude")))
    for name, option in (("variables", "--var"), ("headers", "--header"), ("labels", "--label")):
        values[name] = dict(pairs(values[name], option))
    send_request(
        context, SendRequest.from_dict(values, variables_as_text=True), time, as_json=as_json
    )


@broadcast.command("show")
@click.argument("id")
@json_option
@pass_context
def show_(context: Context, id: str, as_json: bool) -> None:
    """Show a broadcast's progress, and count its runs and messages."""
    with Schedules(context.settings) as schedules:
        status = broadcast_status(id, context.stores, schedules)
    if as_json:
        show_fields(asdict(status), as_json=True)
    else:
        shown = asdict(replace(status, messages={}, attention=())) | status.messages
        needed = "yes" if status.needs_attention else "no"
        show_fields(shown | {"needs_attention": needed}, as_json=False)
        for each in status.attention:
            echo(attention_line(each))


@broadcast.command()
@click.argument("id")
@click.option("--withdraw", is_flag=True, help="Also permanently delete its inbox items.")
@yes_option
@by_option
@pass_context
def cancel(context: Context, id: str, withdraw: bool, yes: bool) -> None:
    """Stop a broadcast, and whatever of it has not been sent."""
    stop = withdraw_broadcast if withdraw else cancel_broadcast
    with Schedules(context.settings) as schedules:
        withdrawal = stop(id, context.stores, schedules, by=context.by, dry_run=not yes)
    echo(f"{id}: cancelled" if yes else f"{id}: would be cancelled; repeat with --yes")
    if withdrawal:
        echo(withdrawal.describe(done=yes))
