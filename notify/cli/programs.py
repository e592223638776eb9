"""The long-running commands: ``worker``, ``archiver``, ``beat``, ``exporter``, ``api`` and ``up``.

Each imports its program when it is run, so that no process loads another's code.
"""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from notify.cli.context import Context, echo, pass_context
from notify.config.platform import in_container, waits_for_servers
from notify.runtime.telemetry.open_files import raise_file_limit


@contextmanager
def _service() -> Iterator[None]:
    """Prepares a long-running process. Until its program takes over the signals, it has nothing to
    finish, and so ends at once."""

    def end(*_: object) -> None:
        os._exit(0)

    before = {number: signal.signal(number, end) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        # A misspelt value must be reported now, not when it first matters.
        in_container()
        waits_for_servers()
        raise_file_limit()
        yield
    finally:
        for number, handler in before.items():
            if signal.getsignal(number) is end:
                signal.signal(number, handler)


@click.command()
@click.argument("name", metavar="[CHANNEL] urgent|normal")
@click.argument("kind", required=False, metavar="")
@pass_context
@click.pass_context
@_service()
def worker(command: click.Context, context: Context, name: str, kind: str | None) -> None:
    """Deliver notifications from the queues.

    "urgent" serves the urgent queues of all channels, "normal" the normal and bulk queues. Each
    channel has its own concurrency and pauses independently. Use "sms urgent" or "sms-urgent" for
    one channel, and "urgent.2" or "sms-urgent.2" for a second such worker on this host.
    """
    from notify.worker.process import run_worker

    channel, number = name, ""
    if kind is None:
        instance, _, number = name.partition(".")
        channel, _, kind = instance.rpartition("-")
    command.exit(run_worker(context.settings, kind, channel, number))


@click.command()
@pass_context
@_service()
def archiver(context: Context) -> None:
    """Store records, receipts and dead letters in the archive, and publish callbacks."""
    from notify.archiver.process import run_archiver
    from notify.core.workflows.sequence_replies import AnsweredStep
    from notify.maintenance.upgrade.release_0_4 import StepwiseConversion
    from notify.stores import Stores

    def restore(stores: Stores, on_page: Callable[[], None]) -> None:
        # Its libraries take memory, which only a restore should cost.
        from notify.maintenance.recovery.steps import restore_redis

        restore_redis(stores, lambda _: on_page())

    def end_sequence(answered: AnsweredStep, reply: str, stores: Stores) -> None:
        # A site without sequences does not load these either.
        from notify.operations.sequences import ending
        from notify.schedules.store import Schedules

        with Schedules(stores.settings) as schedules:
            ending.end_by_reply(answered, reply, stores, schedules)

    run_archiver(
        context.settings, restore, end_sequence, lambda stores: StepwiseConversion(stores).step
    )


@click.command()
@pass_context
@click.pass_context
@_service()
def beat(command: click.Context, context: Context) -> None:
    """Fire the schedules. Run two or more: one leads, the others stand by."""
    from notify.schedules.beat.scheduler import run_beat

    command.exit(run_beat(context.settings))


@click.command()
@pass_context
@click.pass_context
@_service()
def exporter(command: click.Context, context: Context) -> None:
    """Serve metrics of the queues and Redis to Prometheus, and publish heartbeats."""
    from notify.maintenance.exporter.process import run_exporter

    command.exit(run_exporter(context.settings))


@click.command()
# For "notify up" and the demo. No setting or variable adds the viewer, which masks nothing.
@click.option("--sandbox-viewer", metavar="URL", hidden=True, help="Show what this sandbox gets.")
@click.option("--save-drafts", is_flag=True, hidden=True, help="With the viewer, offer Save.")
@pass_context
@_service()
def api(context: Context, sandbox_viewer: str | None, save_drafts: bool) -> None:
    """Serve the HTTP API and the console, and receive providers' receipts."""
    from notify.web.server import run_api

    if sandbox_viewer is None:
        run_api(context.settings)
    else:
        from notify.local.viewer.pages import add_viewer

        run_api(
            context.settings,
            lambda console: add_viewer(console, sandbox_viewer, save_drafts=save_drafts),
        )


@click.command()
@click.option(
    "--data",
    type=click.Path(path_type=Path),
    default=Path("var/up"),
    show_default=True,
    help="Keep data and logs in this directory.",
)
@click.option(
    "--hello",
    is_flag=True,
    help="Once ready, send an SMS, an email and a webhook, and print their results. A channel is"
    " left out unless all of its providers are the sandbox.",
)
@click.option(
    "--real-webhooks", is_flag=True, help="Send webhooks to their URLs instead of the sandbox."
)
@click.option(
    "--verbose", is_flag=True, help="Show all log lines, not only messages' results and warnings."
)
def up(data: Path, hello: bool, real_webhooks: bool, verbose: bool) -> None:
    """Run RabbitMQ, Redis, sandbox gateways and Notify's services in the foreground.

    Uses ./config, or the default configuration if there is none. Prints a curl command for the HTTP
    API, and the address of the console. A process that exits is restarted. Webhooks go to the
    sandbox unless their URL is on this machine.
    """
    from notify.local.up import run_up

    run_up(data, echo, hello=hello, real_webhooks=real_webhooks, verbose=verbose)
