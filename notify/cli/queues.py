"""``notify queues``: what waits where, and the topology in RabbitMQ."""

import time
from collections.abc import Container
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial
from typing import Final

import click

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
from notify.config import Settings
from notify.config.platform import waits_for_servers
from notify.core.time.times import utc
from notify.errors import Unavailable
from notify.lookup.queues import QueueOverview, delay_queues, read_queues
from notify.runtime.telemetry.logs import set_up_logging
from notify.stores import provision
from notify.stores.broker.management import Management
from notify.stores.waiting import when_available

_WATCH_EVERY: Final = 2.0


@click.group(invoke_without_command=True)
@click.option("--all", "everything", is_flag=True, help="Also show the empty delay queues.")
@click.option("--watch", is_flag=True, help="Show it again every two seconds, until Ctrl-C.")
@json_option
@pass_context
@click.pass_context
def queues(
    command: click.Context, context: Context, everything: bool, watch: bool, as_json: bool
) -> None:
    """Show how many messages wait in each queue, for how long, and why a worker has paused.

    "ready" messages wait for a worker, "unacked" ones are with a worker. JSON has all queues.
    """
    if command.invoked_subcommand is not None:
        return
    optional = () if everything else delay_queues(context.settings)
    show_overview = partial(_show_overview, hidden_if_empty=optional, as_json=as_json)
    if not watch:
        show_overview(read_queues(context.stores))
        return
    with suppress(KeyboardInterrupt):
        while True:
            try:
                overview = read_queues(context.stores)
            except Unavailable as error:
                click.clear()
                echo(f"{utc(datetime.now(UTC))} UTC: {error}", err=True)
            else:
                click.clear()
                show_overview(overview)
            time.sleep(_WATCH_EVERY)


def _show_overview(overview: QueueOverview, hidden_if_empty: Container[str], as_json: bool) -> None:
    if as_json:
        print_json(asdict(overview))
        return
    rows, problems = [], []
    for queue in overview.queues:
        if not queue.exists:
            problems.append(f"{queue.name} is missing; run: notify queues declare")
        elif queue.messages or queue.name not in hidden_if_empty:
            age = "" if queue.oldest_at_most is None else f"at most {queue.oldest_at_most:.0f} s"
            rows.append((queue.name, queue.ready, queue.unacknowledged, queue.consumers, age))
        if queue.paused:
            problems.append(f"{queue.name} is paused: {queue.paused}")
        if queue.held_back:
            problems.append(f"{queue.name}: {queue.held_back} cannot leave this queue")
    print_table(["queue", "ready", "unacked", "consumers", "oldest"], rows)
    lagging = "unacked" if overview.exact else "all numbers"
    echo(f"as of {utc(overview.at)} UTC; {lagging} may be about 5 s older")
    for line in (*problems, *(f"alarm: {alarm}" for alarm in overview.alarms)):
        echo(line)


@queues.command()
@json_option
@pass_context
@click.pass_context
def diff(command: click.Context, context: Context, as_json: bool) -> None:
    """Compare RabbitMQ's topology with what Notify needs.

    This covers exchanges, queues, bindings and policies. The exit code is 1 if they differ.
    """
    api = Management(context.settings.broker)
    differences = api.differences(provision.wanted(context.settings))
    text = "\n".join(differences) or "RabbitMQ has the topology that Notify needs"
    show({"differences": differences}, text, as_json=as_json)
    command.exit(FAILED if differences else 0)


@queues.command()
@by_option
@pass_context
def declare(context: Context) -> None:
    """Declare missing queues and exchanges, and set the policies.

    An existing queue is never changed. With NOTIFY_WAIT_FOR_SERVERS=true, it waits for RabbitMQ.
    """
    declare_topology(context.settings)


def declare_topology(settings: Settings) -> None:
    """Declares, and prints the result."""
    if waits_for_servers():
        set_up_logging(settings.log.level, settings.log.format)
    if loss := when_available(lambda: provision.declare_all(settings), declares=True):
        echo(f"notify: warning: {loss}", err=True)
    plan = provision.wanted(settings)
    echo(f"declared {len(plan.exchanges)} exchanges and {len(plan.queues)} queues")
