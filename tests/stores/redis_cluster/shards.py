"""Chooses ids by their shard, and takes a shard down."""

from contextlib import contextmanager
from dataclasses import replace
from itertools import count


def for_id(driver, id):
    return replace(driver, notification=driver.notification.evolve(id=id))


def id_in(ledger, partition, stem="id"):
    """Returns an id that belongs to the partition with this number."""
    ids = (f"{stem}-{n}" for n in count())
    return next(id for id in ids if ledger.partitions.of(id).number == partition)


@contextmanager
def shard_down(cluster, partition):
    """Stops the primary that has a partition, and yields its name."""
    node = cluster.primary_of(partition)
    cluster.stop(node)
    try:
        yield node
    finally:
        cluster.start(node)
        cluster.wait_until_whole()
