"""Moves the ledger between the Redis of ``redis.url`` and the cluster of ``redis.cluster_url``."""

from collections.abc import Callable
from contextlib import closing

from notify.archiver.mover import move_waiting
from notify.archiver.wrong_archive import require_site_archive
from notify.errors import UsageError
from notify.stores import Stores, provision
from notify.stores.broker.management import Management
from notify.stores.broker.queues import count_queues
from notify.stores.ledger.moving import LedgerMove


def prepare_move(stores: Stores, on_copied: Callable[[int], None] = lambda _: None) -> LedgerMove:
    """Builds the site's ``LedgerMove``. Raises ``UsageError`` if there is no cluster."""
    if not stores.settings.redis.cluster_url:
        raise UsageError("redis.cluster_url is not set; a move in either direction needs it")
    return LedgerMove(
        stores.redis,
        stores.settings.redis,
        drain=lambda stream, on_batch: move_waiting(stream, stores.database, on_batch),
        on_copied=on_copied,
    )


def require_stopped(stores: Stores) -> None:
    """Raises ``UsageError`` while a worker or an archiver consumes, and ``Unavailable``.

    A running worker could claim nothing during the move. But the sends that it has in flight could
    not be recorded either, and would end as unknown outcomes.
    """
    with closing(Management(stores.settings.broker)) as api:
        existing = api.queues()
    names = [
        each.name for each in provision.wanted(stores.settings).queues if each.name in existing
    ]
    counts = count_queues(stores.settings.broker, names)
    if busy := ", ".join(sorted(name for name, count in counts.items() if count.consumers)):
        raise UsageError(f"stop all workers and archivers first; these have consumers: {busy}")
    require_site_archive(stores)  # The move archives the records that wait.
