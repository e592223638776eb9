"""The end of the drill redis-restart: Redis loses its last writes, and SMS are accepted meanwhile.

Lost claims and outcomes would permit duplicates. So the site is idle, and the lost writes are only
those for repeats of SMS that were sent earlier. Workers notice that loss like any other. Since no
send is in flight, this fault excuses nothing.
"""

import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from notify.client import Client
from notify.errors import Unavailable
from notify.local.processes import Supervisor, count_consumers, wait_until_consumed
from notify.stores import Stores
from notify.stores.broker.topology import work_queue
from notify.stores.ledger.scripts import MarkerField
from notify.stores.redis.connection import Command, translated
from notify.stores.redis.durability import wait_for_fsync
from notify_drills.faults import ARCHIVER
from notify_drills.plan import Fault, FaultKind
from notify_drills.settling import POLL_SECONDS
from notify_drills.site import DrillSite
from notify_drills.traffic import TrafficItem, TrafficPublisher

_REPEATS: Final = 50
_TIMEOUT: Final = 180.0


def lose_power(site: DrillSite, sent: Sequence[TrafficItem], publisher: TrafficPublisher) -> Fault:
    """Runs the ``publisher`` while Redis is down. ``sent`` are SMS that are recorded as sent.

    Raises ``Unavailable``.
    """
    servers, processes = site.servers, site.processes
    assert servers is not None
    assert isinstance(processes, Supervisor)
    # The archiver would see the writes become durable, and take their loss for a restore.
    processes.suspend(ARCHIVER)
    with Stores(site.settings) as stores:
        sizes = _sync_log(stores)
        _repeat(sent[-_REPEATS:], stores)

    at = time.time()
    servers.stop_redis(kill=True)
    for path, size in sizes.items():
        os.truncate(path, size)
    struck = time.time()
    queues = {work_queue(item.channel, item.priority) for item in publisher.items}
    publisher.start()
    try:
        _wait("confirms", lambda: len(publisher.confirmed) == len(publisher.items))
    finally:
        publisher.stop()
    # A worker pauses a queue when it has taken a message, and cannot reach Redis.
    _wait("paused queues", lambda: not any(map(count_consumers(site.settings).get, queues)))
    servers.start_redis()
    until = time.time()
    processes.resume(ARCHIVER)
    wait_until_consumed(site.settings)
    return Fault(kind=FaultKind.REDIS_POWER_LOSS, at=at, struck=struck, until=until)


def _sync_log(stores: Stores) -> dict[Path, int]:
    """Returns the size of each append-only file, once it has all earlier writes."""
    client: Any = stores.redis.client
    with translated(client):
        client.config_set("auto-aof-rewrite-percentage", 0)  # A rewrite would replace the files.
        _wait("Redis's rewrite", lambda: not client.info("persistence")["aof_rewrite_in_progress"])
        directory = Path(client.config_get("dir")["dir"])
    wait_for_fsync(stores.redis, marker=f"{stores.settings.redis.prefix}:probe")
    return {path: path.stat().st_size for path in directory.rglob("*.aof")}


def _repeat(items: Sequence[TrafficItem], stores: Stores) -> None:
    """Publishes the items again, and waits until the ledger has counted a claim for each."""
    partitions = stores.ledger.partitions

    def steps() -> int:
        reads = [e.own(Command[Any]("HGET", e.marker, MarkerField.STEPS)) for e in partitions.all]
        partitions.execute(*reads)
        return sum(int(each.reply or 0) for each in reads)

    def repeat(client: Client, item: TrafficItem) -> None:
        before = steps()
        client.send(item.notification(""))
        _wait("the claims of the repeats", lambda: steps() > before)

    with Client(stores.settings) as client:
        for item in items:  # one at a time, because claims that share a round trip count once
            repeat(client, item)


def _wait(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise Unavailable(f"waited {_TIMEOUT:.0f} s for {what}; see the logs")
        time.sleep(POLL_SECONDS)
