"""Measures what one SMS costs on one host and on three, for ops/performance.md.

    PYTHONPATH=ops .venv/bin/python -m benching.growth

The three hosts are those of ``notify drill host-loss``, so this needs root as well. They share this
machine's processors: the results are processor time and bytes, and no throughput.
"""

import os
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final
from uuid import uuid4

import psycopg

from benching.letters import letters
from benching.meters import cpu_seconds, family
from benching.saying import put, say
from benching.waiting import until
from benching.work import publish_all, text
from notify import Client
from notify.archive import Store
from notify.config import Settings, load_settings
from notify.stores import Stores
from notify.stores.provision import declare_all
from notify.testing.drill.hosts import DrillHosts
from notify.testing.local import PrivateServers
from notify.testing.local.cluster import ARCHIVE_URL, FIRST_HOST, HOSTS
from notify.testing.local.network import BRIDGE_ADDRESS
from notify.testing.processes import Supervisor, commands, environment, wait_until_consumed
from notify.testing.sandbox import Sandbox

ROUNDS: Final = 3
DELIVERED: Final = 8_000
QUEUED: Final = 200_000
LETTERS: Final = 20_000
# Processes are told apart by these parts of their command lines.
PARTS: Final = {
    "workers": "notify\0worker\0normal",
    "RabbitMQ": "beam.smp",
    "Redis": "redis-server",
    "PostgreSQL": "postgres:",
}
CHANNEL: Final = """\
queues.normal.concurrency = 16
[[providers]]
name = "sandbox"
type = "profile"
profile = "generic-http"
values.url = "${NOTIFY_SANDBOX_HTTP}/sms"
"""


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        (root / "channels").mkdir()
        (root / "notify.toml").write_text("metrics.first_port = 0\n")
        (root / "channels" / "sms.toml").write_text(CHANNEL)
        os.environ["NOTIFY_CONFIG"] = temporary

        put("one host")
        with PrivateServers(root / "one", fresh=True) as servers, Sandbox() as sandbox:
            environ = environment(servers, sandbox, root, "notify")
            settings = load_settings(environ=environ)
            declare_all(settings)
            with Supervisor(commands(), logs=root / "log", environ=environ, announce=say):
                wait_until_consumed(settings)
                deliver(settings, sandbox)
            queue_up(settings, root / "one")

        put("three hosts")
        with DrillHosts(root, say) as hosts, Sandbox(host=BRIDGE_ADDRESS) as sandbox:
            urls = {host: hosts.programs.servers(host) for host in HOSTS}
            hosts.start({host: environment(urls[host], sandbox, root, "notify") for host in HOSTS})
            deliver(hosts.settings[FIRST_HOST], sandbox)
            hosts.stop()
            archive()


def deliver(settings: Settings, sandbox: Sandbox) -> None:
    """Publishes and delivers as fast as this machine can. Ids are as long as a UUID."""
    with Client(settings) as client, Stores(settings) as stores:
        redis = stores.redis
        for _ in range(ROUNDS):
            before, sent = redis.client.info(), bridged_bytes()
            with processor_time(DELIVERED):
                publish_all(client, (text(str(uuid4())) for _ in range(DELIVERED)))
                until(lambda: len(sandbox.received()) >= DELIVERED, "deliveries", 600, 0.2)
            sandbox.clear()
            after = redis.client.info()
            if after["connected_slaves"]:
                put(f"    network: {(bridged_bytes() - sent) / DELIVERED:.0f} bytes each")
            else:
                # With replicas, the backlog for them would count as well.
                grown = after["used_memory"] - before["used_memory"]
                put(f"    Redis's memory: {grown / DELIVERED:.0f} bytes each")


def queue_up(settings: Settings, data: Path) -> None:
    """Measures the disk that a backlog takes; the write-ahead log counts too."""

    def size() -> int:
        return sum(path.stat().st_size for path in (data / "rabbitmq" / "data").rglob("*"))

    before = size()
    with Client(settings) as client:
        publish_all(client, (text(str(uuid4())) for _ in range(QUEUED)))
    time.sleep(5)  # a full log is deleted only after it was copied into the queue's files
    put(f"  waiting in RabbitMQ: {(size() - before) / QUEUED:.0f} bytes of disk each")


def archive() -> None:
    """Stores dead letters in PostgreSQL, 500 in a transaction as the archiver does."""
    put("dead letters")
    with closing(Store(ARCHIVE_URL)) as store, psycopg.connect(ARCHIVE_URL) as database:
        store.create()
        query = "SELECT pg_database_size(current_database())"
        ((before,),) = database.execute(query)
        with processor_time(LETTERS):
            for first in range(0, LETTERS, 500):
                store.add(list(letters(first, first + 500, LETTERS)))
        ((after,),) = database.execute(query)
    put(f"    PostgreSQL's disk: {(after - before) / LETTERS:.0f} bytes each")


@contextmanager
def processor_time(count: int) -> Iterator[None]:
    """Prints the microseconds for each of ``count`` that the processes use within the block."""

    def used() -> Counter[tuple[str, int]]:
        found = Counter[tuple[str, int]]()
        for pid in family([os.getpid()]):
            with suppress(OSError):
                command = Path(f"/proc/{pid}/cmdline").read_text()
                for part in (part for part, word in PARTS.items() if word in command):
                    found[part, pid] = round(cpu_seconds([pid]) * 1e6 / count)
        return found

    before = used()
    yield
    spent = used() - before
    for part in PARTS:
        if each := [value for (name, _), value in spent.items() if name == part]:
            put(f"  {part}: {sum(each)} µs each, the busiest process {max(each)}")


def bridged_bytes() -> int:
    """What the three hosts have sent so far."""
    rows = map(str.split, Path("/proc/thread-self/net/dev").read_text().splitlines())
    return sum(int(row[1]) for row in rows if row[0].startswith("to-"))


if __name__ == "__main__":
    main()
