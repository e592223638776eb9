"""``notify prepare``: what a deployment runs before, or beside, the processes of a release."""

from contextlib import closing

import click

from notify.archive.database import Database
from notify.cli.context import Context, by_option, echo, pass_context
from notify.cli.queues import declare_topology
from notify.config.platform import require_shared_archive, waits_for_servers
from notify.stores.waiting import when_available


@click.command()
@by_option
@pass_context
def prepare(context: Context) -> None:
    """Declare the queues, and create or migrate the archive's tables.

    Repeating it changes nothing. With NOTIFY_WAIT_FOR_SERVERS=true, it waits for the servers.
    """
    url = context.settings.archive.url
    require_shared_archive(url)
    declare_topology(context.settings)
    if waits_for_servers():
        # Declaring leaves the ledger's marker out if Redis is not there yet.
        when_available(context.stores.ledger.mark)
    with closing(Database(url)) as archive:
        when_available(archive.create)
    echo("the archive's tables are up to date")
