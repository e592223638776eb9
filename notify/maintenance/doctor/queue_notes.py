"""Checks what Redis has noted about the queues: that they were recreated, or are too slow."""

from collections.abc import Iterator

from notify.config import Settings
from notify.core.time.times import utc
from notify.maintenance.doctor.checks import Finding, critical, fine, note, unless_fine, warning
from notify.stores import Stores
from notify.stores.broker.topology import work_queue


def check(settings: Settings) -> list[Finding]:
    """Checks for recreated queues and saturated workers. Raises ``LedgerUnavailable``."""
    with Stores(settings) as stores:
        enough = "no backlog is caused by a worker's concurrency"
        return [_recreated(stores), *unless_fine("workers-concurrency", _saturated(stores), enough)]


def _saturated(stores: Stores) -> Iterator[Finding]:
    """Reports the backlogs that a worker's concurrency causes.

    A bulk queue gets only a note, because a backlog is usual there.
    """
    queues = {work_queue(*each): each for each in stores.settings.queues()}
    for name, concurrency in stores.ledger.saturations([*queues]).items() if queues else ():
        channel, priority = queues[name]
        yield (note if priority == "bulk" else warning)(
            "workers-concurrency",
            f"queue {name} has a backlog because its {concurrency} concurrent sends are in use,"
            f" while the worker has CPU to spare: raise queues.{priority}.concurrency in"
            f" channels/{channel}.toml",
        )


def _recreated(stores: Stores) -> Finding:
    times = stores.queue_losses.read().times
    if not times:
        return fine("queues-recreated", "no queue was recreated since the last recovery")
    first, *others = sorted(times)
    names = f"{first} and {len(others)} more were" if others else f"{first} was"
    problem = f"{names} recreated at {utc(max(times.values()))} UTC; run: notify recover --yes"
    return critical("queues-recreated", problem)
