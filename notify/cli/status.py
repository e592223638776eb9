"""``notify status``: what happened to one notification."""

import click

from notify.cli.context import FAILED, Context, json_option, pass_context, show
from notify.operations.status import format_status, look_up, status_facts
from notify.schedules.store import Schedules


@click.command()
@click.argument("id")
@json_option
@pass_context
@click.pass_context
def status(command: click.Context, context: Context, id: str, as_json: bool) -> None:
    """Show what happened to a notification, or when it will be sent.

    If nothing is recorded yet, show the queues in which it may wait; the exit code is then 1.
    """
    with Schedules(context.settings) as schedules:
        facts = status_facts(look_up(id, context.stores, schedules), context.settings)
    show(facts, format_status(facts), as_json=as_json)
    command.exit(FAILED if facts["state"] == "not found" else 0)
