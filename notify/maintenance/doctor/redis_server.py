"""Checks of Redis and of the schedules in it. ``gather`` and ``gather_schedules`` ask the server;
the checks are pure functions of its answers."""

import re
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import chain, islice
from typing import Any, Final
from urllib.parse import urlsplit

from notify.config import Settings
from notify.config.types import is_loopback, read_sentinel_url, redis_hosts
from notify.errors import LedgerUnavailable
from notify.maintenance.doctor.checks import (
    Finding,
    check_clock,
    clock_skew,
    critical,
    fine,
    note,
    unless_fine,
    warning,
)
from notify.schedules.beat.rewinding import is_ahead
from notify.schedules.files import count_lost
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.directory.loss_watch import HOLD_REMEDY
from notify.stores.ledger import LedgerHealth
from notify.stores.redis.connection import (
    appends,
    eviction_policy,
    online_replicas,
    open_redis,
    translated,
)
from notify.stores.redis.durability import FSYNC_SETTINGS, SKIPS_FSYNC, WITHOUT_FILE, WITHOUT_POLICY

FULL_COVERAGE: Final = "cluster-require-full-coverage"
_OLDEST: Final = (6, 2)
_WARN_FILL: Final = 0.7
_CRITICAL_FILL: Final = 0.9
_CLOCK_TOLERANCE: Final = 1.0
_LAG_BYTES: Final = 16 * 1024 * 1024
# Seconds within which another beat has taken over.
_MOST_EXAMINED: Final = 2000
_MOST_LOST: Final = 10_000
_TAKEOVER_SECONDS: Final = 60.0


@dataclass(frozen=True, kw_only=True, slots=True)
class RedisFacts:
    """The input of a Redis server's checks.

    ``info`` is the answer of INFO; ``config`` that of CONFIG GET, None where that is refused.
    """

    version: tuple[int, ...]
    info: Mapping[str, Any]
    config: Mapping[str, str] | None
    wanted_replicas: int | None
    at_risk: int | None
    """How many sends may have been repeats; None unless a loss of keys is still to be reviewed."""
    backlog: int
    """Records that wait for the archiver; beyond ``max_backlog`` they were ``dropped``."""
    max_backlog: int
    dropped: int
    skew: float
    unlocked: bool
    """Redis accepts commands without a password."""
    exposed: bool
    """Reached over a network without a password or without TLS."""
    sentinels: bool = False
    """The master is found through Sentinel."""
    needs_file: bool = True
    """False if ``redis.durability`` leaves the data to the replicas."""
    assume_noeviction: bool = False


def gather(settings: Settings) -> RedisFacts:
    """Collects the facts about the main Redis. Raises ``LedgerUnavailable``."""
    with Stores(settings) as stores:
        return gather_server(settings, settings.redis.url, stores.ledger.health())


def gather_server(settings: Settings, url: str, health: LedgerHealth) -> RedisFacts:
    """Asks the server at a URL, which may be the primary of a shard."""
    with closing(open_redis(url, settings.redis.timeout)) as client:
        with translated(client):
            asked = datetime.now(UTC)
            seconds, micros = client.time()
            answered = datetime.now(UTC)
            # Like workers, the doctor also asks CONFIG for these two.
            told = {"maxmemory_policy": eviction_policy(client), "aof_enabled": appends(client)}
            info: dict[str, Any] = {key: each for key, each in told.items() if each is not None}
            info |= client.info()
        try:
            with translated(client):
                config: Mapping[Any, Any] | None = client.config_get(FSYNC_SETTINGS)
                if info.get("cluster_enabled"):
                    config = {**(config or {}), **client.config_get(FULL_COVERAGE)}
        except LedgerUnavailable:
            config = None  # Many hosted servers refuse CONFIG.
    parts, is_local = urlsplit(url), all(map(is_loopback, redis_hosts(url)))
    return RedisFacts(
        version=tuple(map(int, re.findall(r"\d+", str(info.get("redis_version", ""))))),
        info=info,
        config=config,
        wanted_replicas=settings.redis.replicas,
        at_risk=health.at_risk if health.has_unreviewed_loss else None,
        backlog=health.backlog,
        max_backlog=settings.archive.max_backlog,
        dropped=health.dropped,
        skew=clock_skew(asked, datetime.fromtimestamp(seconds + micros / 1e6, UTC), answered),
        unlocked=_allows_anonymous(url, settings.redis.timeout),
        exposed=not is_local and not (parts.password and parts.scheme.startswith("rediss")),
        sentinels=read_sentinel_url(url) is not None,
        needs_file=settings.redis.durability == "disk",
        assume_noeviction=settings.redis.assume_noeviction,
    )


def _allows_anonymous(url: str, timeout: float) -> bool:
    """Pings Redis without the URL's credentials."""
    parts = urlsplit(url)
    plain = parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()
    with closing(open_redis(plain, timeout)) as client:
        try:
            with translated(client):
                client.ping()
        except LedgerUnavailable:
            return False
    return True


def check(facts: RedisFacts) -> Iterator[Finding]:
    text = ".".join(map(str, facts.version))
    # Valkey also reports the version of Redis with which it is compatible.
    valkey = facts.info.get("valkey_version")
    if not facts.version:
        yield note("redis-version", "not looked at: the server does not report it")
    elif facts.version[:2] < _OLDEST:
        yield critical("redis-version", f"Redis {text} is older than 6.2")
    else:
        yield fine("redis-version", f"Valkey {valkey}" if valkey else f"Redis {text}")
    yield from _check_eviction(facts)
    kept = "the append-only file is on, and written"
    if not facts.needs_file:
        kept = "replicas keep the data, as redis.durability says"
    yield from unless_fine("redis-persistence", _check_persistence(facts), kept)
    yield from _check_memory(facts)
    yield from _check_replicas(facts)
    if facts.at_risk is not None:
        repeats = f"at most {facts.at_risk} later sends were repeats"
        yield warning(
            "redis-keys-lost", f"a restore has lost keys, and {repeats}; run: {HOLD_REMEDY}"
        )
    else:
        yield fine("redis-keys-lost", "no key was lost since the last recovery")
    waiting = f"{facts.backlog} records wait for the archiver, with room for {facts.max_backlog}"
    if facts.dropped:
        waiting += f"; {facts.dropped} have been dropped so far"
    if facts.backlog > facts.max_backlog / 10:
        yield warning("redis-records", waiting)
    else:
        yield (note if facts.dropped else fine)("redis-records", waiting)
    yield check_clock("clock-redis", "Redis", facts.skew, _CLOCK_TOLERANCE)
    if facts.unlocked:
        yield warning(
            "redis-login", "requires no password, so any account on its machine can use it"
        )
    else:
        yield fine("redis-login", "asks for a password")


def check_go_live(facts: RedisFacts) -> Iterator[Finding]:
    if facts.exposed:
        yield warning("redis-login", "reached over the network without a password or without TLS")


def _check_eviction(facts: RedisFacts) -> Iterator[Finding]:
    policy = str(facts.info.get("maxmemory_policy", ""))
    evicted = int(facts.info.get("evicted_keys", 0))
    if not policy and not facts.assume_noeviction:
        yield critical("redis-eviction", f"maxmemory-policy is unknown; {WITHOUT_POLICY}")
    elif policy and policy != "noeviction":
        yield critical("redis-eviction", f"maxmemory-policy is {policy}, must be noeviction")
    elif evicted:
        yield warning("redis-eviction", f"{evicted} keys were evicted since it was started")
    elif not policy:
        yield note("redis-eviction", "maxmemory-policy is hidden, and assumed to be noeviction")
    else:
        yield fine("redis-eviction", "maxmemory-policy is noeviction")


def _check_persistence(facts: RedisFacts) -> Iterator[Finding]:
    info = facts.info
    if facts.needs_file and not int(info.get("aof_enabled", 0)):
        state = "off" if "aof_enabled" in info else "not reported"
        yield critical("redis-persistence", f"appendonly is {state}, must be yes; {WITHOUT_FILE}")
    elif info.get("aof_last_write_status", "ok") != "ok":
        yield critical(
            "redis-persistence", "the append-only file cannot be written: is its disk full?"
        )
    elif info.get("aof_last_bgrewrite_status", "ok") != "ok":
        yield warning("redis-persistence", "the append-only file could not be rewritten, and grows")
    if info.get("rdb_last_bgsave_status", "ok") != "ok":
        yield warning("redis-persistence", "the last snapshot failed: Redis may refuse writes")
    if int(info.get("loading", 0)):
        yield critical("redis-persistence", "Redis is still loading its data")
    if not facts.needs_file or not int(info.get("aof_enabled", 0)):
        return
    if facts.config is None:
        yield note("redis-persistence", "appendfsync not looked at: CONFIG is not allowed")
    elif facts.config.get("appendfsync") == "no":
        message = (
            "appendfsync is no: a power failure loses up to 30 s of writes; use everysec or always"
        )
        yield warning("redis-persistence", message)
    elif facts.config.get(SKIPS_FSYNC) == "yes":
        message = f"{SKIPS_FSYNC} is yes: a power failure loses all writes since a save began"
        yield warning("redis-persistence", f"{message}; set it to no")


def _check_memory(facts: RedisFacts) -> Iterator[Finding]:
    if not facts.info.keys() >= {"used_memory", "maxmemory"}:
        yield note("redis-memory", "not reported, so no alert can fire: watch it at your service")
        return
    used, limit = int(facts.info["used_memory"]), int(facts.info["maxmemory"])
    megabytes = f"{used / 1024**2:.0f} MB in use"
    if not limit:
        message = (
            f"{megabytes}; maxmemory is not set: the kernel will kill Redis when memory runs out"
        )
        yield warning("redis-memory", message)
        return
    fill = used / limit
    message = f"{megabytes}, {fill:.0%} of maxmemory"
    if fill > _CRITICAL_FILL:
        yield critical("redis-memory", message)
    elif fill > _WARN_FILL:
        yield warning("redis-memory", message)
    else:
        yield fine("redis-memory", message)


def _check_replicas(facts: RedisFacts) -> Iterator[Finding]:
    info = facts.info
    if info.get("role") not in (None, "master"):
        yield critical("redis-replicas", "redis.url points to a replica, which rejects writes")
        return
    online = online_replicas(info)
    wanted = facts.wanted_replicas
    if wanted is not None and len(online) < wanted:
        yield critical(
            "redis-replicas", f"{len(online)} replicas online, redis.replicas asks for {wanted}"
        )
        return
    end = int(info.get("master_repl_offset", 0))
    lags = [end - int(replica.get("offset", end)) for replica in online]
    if lags and max(lags) > _LAG_BYTES:
        yield warning("redis-replicas", f"a replica is {max(lags) / 1024**2:.0f} MB behind")
    elif facts.sentinels and len(online) > 1 and "min_slaves_good_slaves" not in info:
        message = "min-replicas-to-write is 0: a partitioned primary keeps accepting claims"
        yield note("redis-replicas", message)
    else:
        yield fine("redis-replicas", f"{len(online)} replicas online")


@dataclass(frozen=True, kw_only=True, slots=True)
class ScheduleFacts:
    """The input of the schedules' checks.

    ``behind`` is true if a schedule has been due for longer than a takeover takes. ``lost`` counts
    the schedules that are in this host's last export and not in Redis.
    """

    schedules: int
    quarantined: int
    leader: str
    behind: bool = False
    lost: int = 0
    ahead: int = 0
    """How many of the examined schedules have their position in the future."""


def gather_schedules(settings: Settings) -> ScheduleFacts:
    """Collects the facts about the schedules. Raises ``LedgerUnavailable``."""
    with Schedules(settings) as schedules:
        counts = schedules.counts()
        leader = schedules.leader()
        behind = schedules.due(datetime.now(UTC) - timedelta(seconds=_TAKEOVER_SECONDS), 1).names
        sample = [*islice(chain.from_iterable(schedules.scan()), _MOST_EXAMINED)]
        now = schedules.ledger.now()
        return ScheduleFacts(
            schedules=counts["stored"],
            quarantined=counts["quarantined"],
            leader=leader,
            behind=bool(behind),
            lost=count_lost(schedules, _MOST_LOST),
            ahead=sum(is_ahead(each, now) for each in sample),
        )


def check_schedules(facts: ScheduleFacts) -> Iterator[Finding]:
    if facts.leader and facts.behind:
        message = (
            f"{facts.leader} leads, and has not fired what was due {_TAKEOVER_SECONDS:g} s ago"
        )
        yield critical("beat-leads", message)
    elif facts.leader:
        yield fine("beat-leads", f"{facts.leader} leads; {facts.schedules} schedules")
    elif facts.schedules:
        yield critical("beat-leads", f"no beat leads, and there are {facts.schedules} schedules")
    else:
        yield note("beat-leads", "no beat leads; there is no schedule either")
    if facts.lost:
        more = " or more" if facts.lost == _MOST_LOST else ""
        yield critical(
            "schedules-lost",
            f"Redis has lost {facts.lost}{more} schedules; run: {HOLD_REMEDY}",
        )
    else:
        yield fine("schedules-lost", "none")
    sample = f" in a sample of {_MOST_EXAMINED}" if facts.schedules > _MOST_EXAMINED else ""
    if facts.ahead:
        yield critical(
            "schedules-ahead",
            f"{facts.ahead} schedules{sample} have their position in the future;"
            " to repair them: notify schedule rewind --yes",
        )
    else:
        yield fine("schedules-ahead", f"none{sample}")
    if facts.quarantined:
        yield critical("schedules-quarantined", f"{facts.quarantined} schedules are in quarantine")
    else:
        yield fine("schedules-quarantined", "none")
