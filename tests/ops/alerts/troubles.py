"""The ordinary troubles of a site: how each begins and ends, and how it must be reported."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import partial

import redis
import requests

from notify.maintenance.recovery.backup.redis_snapshot import REDIS_SNAPSHOT, copy_redis
from notify.stores import Stores
from notify.testing.sandbox import Answer
from tests.ops.alerts.troubled_site import PROCESSES, RECIPIENT, TroubledSite, full
from tests.support.rabbitmq.node import alarm
from tests.support.waiting import eventually


@dataclass(frozen=True)
class Trouble:
    lasting: Callable[[TroubledSite], Iterator[None]]
    """Begins the trouble, yields, and removes its cause."""
    finding: str
    """The doctor's first."""
    pages: set[str]
    """Exactly these page."""
    tickets: tuple[str, ...] = ()
    """At least these fire too."""
    advice: tuple[str, ...] = ()
    """The commands that the doctor must then ask for."""
    on_postgresql: bool = False


def redis_stopped(site):
    site.servers.stop_redis()
    yield
    site.servers.start_redis()


def redis_full(site):
    with closing(redis.Redis.from_url(site.deployment.settings.redis.url)) as server:
        usual = server.config_get("maxmemory")["maxmemory"]
        server.config_set("maxmemory", server.info("memory")["used_memory"] // 2)
        yield
        server.config_set("maxmemory", usual)


def redis_disk_full(site):
    with full(site.servers.directory / "redis"):
        yield


def redis_restored(site):
    copy_redis(site.deployment.settings, site.deployment.directory)
    _until_more_is_archived(site)
    site.servers.replace_redis(site.deployment.directory / REDIS_SNAPSHOT)
    yield


def redis_emptied(site):
    site.servers.replace_redis(None)
    yield


def rabbitmq_stopped(site):
    site.servers.stop_broker()
    yield
    site.servers.start_broker()


def rabbitmq_full(site):
    with alarm(site.servers, "disk"):
        yield


def rabbitmq_emptied(site):
    """Its virtual host is back, as after ops/rabbitmq/setup, and workers declare their queues."""
    url = f"{site.deployment.servers.management_url}/api/vhosts/{site.deployment.prefix}"
    for method in ("DELETE", "PUT"):
        requests.request(method, url, json={}, timeout=60).raise_for_status()
    yield


def sqlite_moved(site):
    site.is_idle = True
    moved = site.archive.rename(site.archive.with_name("moved"))
    yield
    moved.rename(site.archive)


def sqlite_full(site):
    with full(site.archive.parent):
        yield


def sqlite_restored(site, empty=False):
    backup = site.archive.with_name("backup")
    with closing(sqlite3.connect(site.archive)) as live:
        live.execute("VACUUM INTO ?", [str(backup)])
    _until_more_is_archived(site)
    with site.stopped(*PROCESSES):
        for each in site.archive.parent.glob(f"{site.archive.name}*"):
            each.unlink()
        if not empty:
            backup.rename(site.archive)
    yield


def postgresql_stopped(site):
    site.postgres.stop()
    yield
    site.postgres.start()


def stopped(process, site):
    with site.stopped(process):
        yield


def provider_down(site):
    site.deployment.sandbox.script(RECIPIENT, then=Answer(status=503))
    yield
    site.deployment.sandbox.script(RECIPIENT, then=Answer())


def _until_more_is_archived(site):
    with Stores(site.deployment.settings) as stores:
        checkpoint = stores.change_sync.records_checkpoint
        before = checkpoint()
        eventually(lambda: checkpoint() > before + 4, "more records")


RECOVER = ("recover --yes",)
AWAY, RESTORED = {"NotifyArchiveAway"}, {"NotifyArchiveRestored"}
TROUBLES = {
    "redis-stopped": Trouble(redis_stopped, "redis-answers", {"NotifyRedisDown"}),
    "redis-full": Trouble(redis_full, "redis-memory", {"NotifyRedisMemory/full"}),
    "redis-disk-full": Trouble(redis_disk_full, "redis-persistence", {"NotifyRedisDown/writes"}),
    "redis-restored": Trouble(
        redis_restored, "restore-hold", {"NotifyRedisRestore/hold"}, advice=RECOVER
    ),
    "redis-emptied": Trouble(
        redis_emptied,
        "redis-keys-lost",
        {"NotifyRedisRestore/schedules"},
        tickets=("NotifyRedisRestore/unreviewed",),
        advice=RECOVER,
    ),
    "rabbitmq-stopped": Trouble(rabbitmq_stopped, "rabbitmq-answers", {"NotifyBrokerDown"}),
    "rabbitmq-full": Trouble(rabbitmq_full, "rabbitmq-alarms", {"NotifyBrokerAlarm"}),
    "rabbitmq-emptied": Trouble(
        rabbitmq_emptied,
        "rabbitmq-topology",
        {"NotifyQueueMissing/missing", "NotifyQueueMissing/recreated"},
        advice=("queues declare", *RECOVER),
    ),
    "sqlite-moved-while-idle": Trouble(sqlite_moved, "archive-writes", AWAY),
    "sqlite-full": Trouble(sqlite_full, "disk", AWAY),
    "sqlite-restored": Trouble(sqlite_restored, "archive-restored", RESTORED, advice=RECOVER),
    "sqlite-emptied": Trouble(
        partial(sqlite_restored, empty=True), "archive-restored", RESTORED, advice=RECOVER
    ),
    "postgresql-stopped": Trouble(postgresql_stopped, "archive-answers", AWAY, on_postgresql=True),
    **{
        f"{process}-stopped": Trouble(
            partial(stopped, process), finding, {f"NotifyProcessDown/{process.partition('-')[0]}"}
        )
        for process, finding in {
            "worker-urgent": "rabbitmq-consumers",
            "worker-normal": "rabbitmq-consumers",
            "archiver": "rabbitmq-consumers",
            "beat": "beat-leads",
            "exporter": "exporter-polls",
            "api": "api-answers",
        }.items()
    },
    "provider-down": Trouble(
        provider_down,
        "providers",
        {"NotifyProviderDown/channel"},
        tickets=("NotifyProviderDown/failing",),
    ),
}
