"""``notify consent``: what to do when Redis has lost people, preferences or suppressions."""

import click

from notify.cli.context import Context, by_option, echo, pass_context
from notify.errors import StoreUnavailable, UsageError
from notify.maintenance.recovery.steps import restore_redis
from notify.operations import restore as operations
from notify.stores.archive.meta import read_meta
from notify.stores.directory.loss_watch import HOLD_REMEDY


@click.group()
def consent() -> None:
    """Restore people and suppressions after Redis has lost them.

    After a restore of Redis, use "notify recover", which does this and more. These commands are
    for keys that were deleted by hand, and for a hold while the archive is down.
    """


@consent.command()
@by_option
@pass_context
def restore(context: Context) -> None:
    """Write all people and suppressions from the archive to Redis.

    This needs no archiver, and also repairs keys that were deleted by hand. Notifications that are
    not urgent are on hold while it runs. It is safe to repeat.
    """
    operations.restore(context.stores)
    if context.stores.ledger.restore.state().is_held:
        restore_redis(context.stores, lambda _: None)
    echo("Redis has all people, preferences and suppressions of the archive")
    if context.stores.ledger.restore.state().is_held:
        echo(f"it still lacks results and schedules; run: {HOLD_REMEDY}")


@consent.command("end-wait")
@click.option("--yes", is_flag=True, help="End the hold, instead of only saying what that does.")
@by_option
@pass_context
def end_wait(context: Context, yes: bool) -> None:
    """End a hold, although opt-outs are not restored.

    Until the restore, people who have opted out get notifications, and stored people are unknown.
    What was sent since a snapshot can be sent again. This is for a long outage of the archive;
    otherwise use "notify recover".
    """
    watch = context.stores.ledger.restore
    state = watch.state()
    if not state.waiting:
        echo("sending is not on hold")
    elif state.is_marked and _archive_answers(context):
        raise UsageError(f"Redis is from a backup, and the archive answers; run: {HOLD_REMEDY}")
    elif yes:
        watch.end_wait(context.by)
        echo("the hold has ended; lost opt-outs are ignored until they are restored")
    elif state.is_held:
        echo(
            "with --yes, this would send notifications to people who have opted out, and some of"
            f" them twice; to avoid that, run: {HOLD_REMEDY}"
        )
    else:
        echo("this would send notifications to people who have opted out; add --yes to do so")


def _archive_answers(context: Context) -> bool:
    try:
        return bool(read_meta(context.stores.database))
    except StoreUnavailable:
        return False
