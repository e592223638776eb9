"""The long-running commands: ``notify worker``, ``archiver``, ``beat``, ``exporter`` and ``up``.

Each imports its program when it is run, so that no process loads another's code.
"""

from pathlib import Path

import click

from notify.cli.context import Context, echo, pass_context


@click.command()
@click.argument("name", metavar="[CHANNEL] urgent|normal")
@click.argument("kind", required=False, metavar="")
@pass_context
@click.pass_context
def worker(command: click.Context, context: Context, name: str, kind: str | None) -> None:
    """Delivers what is urgent, or all else; for all channels, or for one.

    All else is what is normal, and what batches send. Each channel has threads and a pause of its
    own. "notify worker sms urgent" and "notify worker sms-urgent" are for one channel. "urgent.2"
    and "sms-urgent.2" are a second such worker on this host.
    """
    from notify.delivery.worker import run_worker

    channel, number = name, ""
    if kind is None:
        instance, _, number = name.partition(".")
        channel, _, kind = instance.rpartition("-")
    command.exit(run_worker(context.settings, kind, channel, number))


@click.command()
@pass_context
def archiver(context: Context) -> None:
    """Moves dead letters from RabbitMQ into the archive."""
    from notify.archive.archiver import run_archiver

    run_archiver(context.settings)


@click.command()
@pass_context
@click.pass_context
def beat(command: click.Context, context: Context) -> None:
    """Fires the schedules; run two or more, one leads."""
    from notify.schedules.beat import run_beat

    command.exit(run_beat(context.settings))


@click.command()
@pass_context
@click.pass_context
def exporter(command: click.Context, context: Context) -> None:
    """Shows Prometheus the queues and Redis, and publishes the heartbeats."""
    from notify.operations.exporter import run_exporter

    command.exit(run_exporter(context.settings))


@click.command()
@click.option("--data", type=click.Path(path_type=Path), default=Path("var/up"), show_default=True)
def up(data: Path) -> None:
    """Runs everything in the foreground: brokers, sandbox, workers, archiver, beat.

    A process that ends is started again.
    """
    from notify.testing.up import run_up

    run_up(data, echo)
