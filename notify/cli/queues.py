"""``notify queues``: what waits where, and the topology in RabbitMQ."""

from dataclasses import asdict

import click

from notify.broker.management import Management
from notify.cli.context import (
    FAILED,
    Context,
    by_option,
    echo,
    json_option,
    pass_context,
    print_json,
    show,
)
from notify.cli.tables import print_table
from notify.delivery import provision
from notify.operations.queues import ledger_alarms, queue_reports


@click.group(invoke_without_command=True)
@json_option
@pass_context
@click.pass_context
def queues(command: click.Context, context: Context, as_json: bool) -> None:
    """Shows ready, unacknowledged and waiting messages, consumers, and ages."""
    if command.invoked_subcommand is not None:
        return
    api = Management(context.settings.broker)
    with context.ledger() as ledger:
        reports = queue_reports(context.settings, api, ledger)
        alarms = [*api.alarms(), *ledger_alarms(ledger.health())]
    if as_json:
        print_json({"queues": [asdict(each) for each in reports], "alarms": alarms})
        return
    rows = [
        (
            queue.name,
            queue.ready,
            queue.unacknowledged,
            queue.consumers,
            "" if queue.oldest_at_most is None else f"at most {queue.oldest_at_most:.0f} s",
            f"{queue.held_back} cannot leave this queue" if queue.held_back else "",
        )
        for queue in reports
    ]
    print_table(["queue", "ready", "unacked", "consumers", "oldest", ""], rows)
    for alarm in alarms:
        echo(f"alarm: {alarm}")


@queues.command()
@json_option
@pass_context
@click.pass_context
def diff(command: click.Context, context: Context, as_json: bool) -> None:
    """Compares exchanges, queues, bindings and policies in RabbitMQ with those that Notify needs;
    exit code 1 where they differ."""
    api = Management(context.settings.broker)
    differences = api.differences(provision.wanted(context.settings))
    text = "\n".join(differences) or "RabbitMQ has the topology that Notify needs"
    show({"differences": differences}, text, as_json=as_json)
    command.exit(FAILED if differences else 0)


@queues.command()
@by_option
@pass_context
def declare(context: Context) -> None:
    """Declares what is missing and sets the policies; never changes a living queue."""
    provision.declare_all(context.settings)
    plan = provision.wanted(context.settings)
    echo(f"declared {len(plan.exchanges)} exchanges and {len(plan.queues)} queues")
