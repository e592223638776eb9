"""``notify prepare``: what a deployment runs before, or beside, the processes of a release."""

import click

from notify.cli.context import Context, by_option, echo, pass_context, warn
from notify.cli.queues import declare_topology
from notify.config import Settings
from notify.config.platform import require_shared_archive, waits_for_servers
from notify.maintenance.upgrade.schedules import drain_warning
from notify.maintenance.upgrade.steps import convert_stored_data
from notify.stores import Stores
from notify.stores.waiting import when_available


@click.command()
@click.option(
    "--no-queues",
    is_flag=True,
    help="Leave out the queues, if RabbitMQ's administrator declares them.",
)
@by_option
@pass_context
def prepare(context: Context, no_queues: bool) -> None:
    """Declare the queues, migrate the archive, and convert the data of earlier releases.

    It scans parts of the archive, and repeating it changes nothing. With
    NOTIFY_WAIT_FOR_SERVERS=true, it waits for the servers.
    """
    require_shared_archive(context.settings.archive.url)
    if not no_queues:
        declare_topology(context.settings)
    when_available(lambda: _convert(context.settings))
    echo("the archive's tables and the stored data are up to date")


def _convert(settings: Settings) -> None:
    with Stores(settings) as stores:
        if waits_for_servers():
            # Declaring leaves the ledger's marker out if Redis is not there yet.
            stores.ledger.mark()
        if warning := drain_warning(stores):
            warn(warning)
        convert_stored_data(stores)
