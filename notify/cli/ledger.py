"""``notify ledger``: moves the ledger to a Redis Cluster, and back."""

import click

from notify.cli.context import Context, by_option, echo, pass_context
from notify.operations.ledger_move import prepare_move, require_stopped
from notify.stores.ledger.moving import CLUSTER, HOME, MOVING

_TARGETS = {"cluster": CLUSTER, "redis": HOME}
_WHERE = {
    HOME: "the ledger is on the Redis of redis.url",
    CLUSTER: "the ledger is on the cluster",
    MOVING: "a move has begun, and nothing is sent until it is finished",
}
_REPORT_EVERY = 100_000


@click.group()
def ledger() -> None:
    """Move the ledger to a Redis Cluster, or back."""


@ledger.command()
@click.option(
    "--to",
    type=click.Choice(tuple(_TARGETS)),
    required=True,
    help="The cluster of redis.cluster_url, or the Redis of redis.url.",
)
@click.option("--yes", is_flag=True, help="Move it, instead of only saying where it is.")
@by_option
@pass_context
def move(context: Context, to: str, yes: bool) -> None:
    """Move the ledger between the single Redis and the cluster.

    Both directions need redis.cluster_url. Stop the workers and the archivers first; applications
    can go on publishing. If the command is interrupted, nothing is sent until you repeat it, in
    either direction. "notify runbook maintenance" has the steps.
    """
    copied = 0

    def count(more: int) -> None:
        nonlocal copied
        if (copied + more) // _REPORT_EVERY > copied // _REPORT_EVERY:
            echo(f"{copied + more} entries copied so far", err=True)
        copied += more

    moving, target = prepare_move(context.stores, count), _TARGETS[to]
    location = moving.location()
    if not yes:
        echo(_WHERE[location] + ("" if location == target else "; add --yes to move it"))
        return
    if location not in (target, MOVING):
        require_stopped(context.stores)
    moving.move(target)
    then = "with redis.cluster_url" if target == CLUSTER else "after removing redis.cluster_url"
    echo(f"{copied} entries copied; {_WHERE[target]}. Restart every process {then}.")
