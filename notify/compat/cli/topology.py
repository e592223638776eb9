"""``notify topology``."""

from dataclasses import asdict

import click

from notify.cli.context import Context, echo, json_option, pass_context, print_json
from notify.cli.queues import declare, diff
from notify.cli.tables import show_rows
from notify.compat.cli.forms import OldCommand, alias
from notify.stores.provision import wanted

topology = click.Group("topology", hidden=True)
topology.add_command(alias("declare", declare, "notify queues declare"))
topology.add_command(alias("diff", diff, "notify queues diff"))


@topology.command(cls=OldCommand, use="notify queues --all")
@json_option
@pass_context
def show(context: Context, as_json: bool) -> None:
    """Print the topology that the configuration needs, without asking RabbitMQ."""
    plan = wanted(context.settings)
    facts = asdict(plan) | {"policies": [asdict(each) for each in plan.policies((4, 0))]}
    if as_json:
        print_json(facts)
        return
    show_rows(facts["exchanges"], ("name", "type"), as_json=False)
    echo("")
    show_rows(facts["queues"], ("name", "arguments"), as_json=False)
    echo("")
    show_rows(facts["bindings"], ("exchange", "routing_key", "queue"), as_json=False)
