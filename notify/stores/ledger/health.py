"""Reports the condition of the ledger and its Redis servers, and checks the servers' settings.

The ledger is the state of every notification. If Redis loses part of it, notifications can be sent
twice. ``read_health`` reports lost keys, memory and replicas for ``notify doctor``, the metrics and
the status commands. ``check_servers`` verifies that Redis persists its data and evicts nothing.

The ledger is either on the main Redis ("home"), or divided into partitions on the shards of a
cluster. Each partition has a *marker*, a hash that records since when no key has been lost.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from notify.core.time.times import instant_from_ms
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.stores.directory.loss_watch import LossReport
from notify.stores.ledger import scripts
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.scripts import MarkerField
from notify.stores.redis.connection import (
    Command,
    SharedRedis,
    appends,
    eviction_policy,
    online_replicas,
)
from notify.stores.redis.durability import WITHOUT_FILE, WITHOUT_POLICY


@dataclass(frozen=True, kw_only=True, slots=True)
class PartitionHealth:
    """The fields of ``LedgerHealth`` that each partition has."""

    intact_since: datetime | None
    at_risk: int = 0
    backlog: int = 0
    dropped: int = 0
    shard: str = ""
    """With a cluster, the name of the partition's shard; "" for the main Redis."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ShardHealth:
    """A shard of the cluster. With a ``problem``, the notifications of its partitions wait."""

    name: str
    """The address of the shard's primary."""
    partitions: tuple[int, ...]
    problem: str = ""
    health: "LedgerHealth | None" = None
    """The shard's statistics, or None if the shard does not answer."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LedgerHealth:
    """Whether the ledger has lost keys, and how full its server is.

    No key was lost since ``intact_since``. ``at_risk`` counts the sends that may have been
    duplicates, because their messages are older than a loss. ``keys`` counts the whole database,
    and ``evicted`` the keys that the server has dropped since it started. ``backlog`` counts the
    results that wait to be copied to the SQL archive, and ``dropped`` those that never reached it.
    A statistic that the server does not report is 0.

    With a cluster, the server's statistics are those of the main Redis (``redis.url``), and the
    ledger's statistics cover the ``shards`` that answer.

    ``report`` says whether any process has noticed a loss (``is_noticed``), and has the time of the
    latest loss that an operator has reviewed with ``notify recover`` (``reviewed_until``).
    """

    intact_since: datetime | None
    at_risk: int
    used_bytes: int
    limit_bytes: int
    keys: int = 0
    evicted: int = 0
    replicas: int = 0
    backlog: int = 0
    dropped: int = 0
    shards: tuple[ShardHealth, ...] = ()
    markers: Mapping[str, PartitionHealth] = field(default_factory=dict)
    """With a cluster, the health of each partition and of the main Redis, by key prefix."""
    report: LossReport = field(default_factory=LossReport)

    @property
    def has_unreviewed_loss(self) -> bool:
        """Whether keys were lost, and ``notify recover`` has not run since."""
        reviewed = self.report.reviewed_until
        if reviewed and self.intact_since and self.intact_since <= reviewed:
            return False
        return self.report.is_noticed or self.at_risk > 0

    @property
    def fill(self) -> float:
        """Share of the memory limit in use; 0 without a limit."""
        return self.used_bytes / self.limit_bytes if self.limit_bytes else 0.0


@dataclass(frozen=True, kw_only=True, slots=True)
class ServerNeeds:
    """Whether a server must have an append-only file, and must report its eviction policy."""

    file: bool
    known_policy: bool


def read_health(partitions: Partitions, replicas: int | None, report: LossReport) -> LedgerHealth:
    """Reads the health of the ledger and of each shard.

    A shard that is down, or has fewer replicas than ``replicas``, is reported in the result. If the
    main Redis is unavailable, this raises ``LedgerUnavailable``.
    """
    home = partitions.home
    if not partitions.cluster:
        whole = _server_health(partitions, home, [_partition_health(partitions, home)])
        return replace(whole, report=report)
    # With a cluster, the main Redis has no partition. Its marker says only since when it has lost
    # no key.
    since = partitions.run(home, scripts.READ_HOME, [home.marker])
    markers, shards = {home.prefix: PartitionHealth(intact_since=_instant(since))}, []
    for name, own in partitions.by_shard().items():
        shard = ShardHealth(name=name, partitions=tuple(each.number for each in own))
        try:
            found = {each.prefix: _partition_health(partitions, each, name) for each in own}
            health = _server_health(partitions, own[0], [*found.values()])
        except ShardUnavailable as error:
            shards.append(replace(shard, problem=error.problem))
            continue
        markers |= found
        lacks = health.replicas < (replicas or 0)
        problem = _too_few(health.replicas, replicas or 0) if lacks else ""
        # ``report`` does not say which server has lost keys, so no shard is blamed for the loss.
        health = replace(health, report=replace(report, is_noticed=False))
        shards.append(replace(shard, health=health, problem=problem))
    whole = _server_health(partitions, home, [*markers.values()])
    return replace(whole, shards=tuple(shards), markers=markers, report=report)


def _partition_health(
    partitions: Partitions, partition: Partition, shard: str = ""
) -> PartitionHealth:
    read: Command[list[str]] = scripts.READ_MARKER.command([partition.marker], read_only=True)
    backlog: Command[int] = Command("XLEN", partition.stream, optional=True)
    partitions.execute(partition.own(read), partition.own(backlog))
    marker = dict(zip(read.reply[::2], read.reply[1::2], strict=True))
    return PartitionHealth(
        intact_since=_instant(marker.get(MarkerField.INTACT_SINCE)),
        at_risk=int(marker.get(MarkerField.AT_RISK, 0)),
        backlog=getattr(backlog, "reply", 0),
        dropped=int(marker.get(MarkerField.DROPPED, 0)),
        shard=shard,
    )


def _server_health(
    partitions: Partitions, at: Partition, found: Sequence[PartitionHealth]
) -> LedgerHealth:
    def ask(server: SharedRedis) -> tuple[Any, Any]:
        return server.client.info(), server.client.dbsize()

    info, keys = partitions.on_server(at, ask)
    return LedgerHealth(
        intact_since=_latest(each.intact_since for each in found),
        at_risk=sum(each.at_risk for each in found),
        backlog=sum(each.backlog for each in found),
        dropped=sum(each.dropped for each in found),
        used_bytes=int(info.get("used_memory", 0)),
        limit_bytes=int(info.get("maxmemory", 0)),
        keys=int(keys),
        evicted=int(info.get("evicted_keys", 0)),
        replicas=len(online_replicas(info)),
    )


def check_servers(partitions: Partitions, needs: ServerNeeds) -> list[str]:
    """Returns the problems with the servers' settings. Raises ``LedgerUnavailable``.

    A process must be able to start while a shard is down or lacks its replicas. So an unavailable
    shard raises an error only if all shards are unavailable.
    """

    def check_home(server: SharedRedis) -> list[str]:
        policy, persists = _read_settings(server, needs)
        problems = _judge_settings(policy, persists)
        if policy is None or persists is None:  # Counting the replicas needs INFO too.
            return problems
        replication = partitions.replication(server)
        # ``wanted`` is the number of replicas that each write waits for.
        wanted, have = replication.awaited(), replication.connected()
        # Without an append-only file, only the replicas make a write durable. If their absence is
        # the only problem, the server counts as unavailable, and not as misconfigured.
        if have < wanted and not (needs.file or problems):
            raise LedgerUnavailable(_too_few(have, wanted), server="Redis", not_durable=True)
        return [_too_few(have, wanted), *problems] if have < wanted else problems

    home = partitions.home
    problems = [f"Redis: {each}" for each in partitions.on_server(home, check_home)]
    if problems:
        return problems
    if not partitions.cluster:
        # Reading the marker raises an error if the ledger has been moved to a cluster.
        partitions.run(home, scripts.READ_MARKER, [home.marker])
        return []
    shards, errors = partitions.by_shard(), []
    for name, (first, *_) in shards.items():
        try:
            partitions.run(first, scripts.READ_MARKER, [first.marker])
            found = partitions.on_server(first, lambda server: check_settings(server, needs))
        except ShardUnavailable as error:
            errors.append(error)
        else:
            problems += [str(ShardUnavailable(name, each)) for each in found]
    if len(errors) == len(shards):
        raise errors[0]
    return problems


def check_settings(server: SharedRedis, needs: ServerNeeds) -> list[str]:
    """Returns the problems of one server. Raises the errors of redis-py."""
    return _judge_settings(*_read_settings(server, needs))


def _read_settings(server: SharedRedis, needs: ServerNeeds) -> tuple[str | None, bool | None]:
    """Returns a server's eviction policy, and whether the server's persistence is sufficient.

    Either is None if ``needs`` requires it and the server does not report it. Without
    ``needs.known_policy``, a policy that is not reported is assumed to be "noeviction".
    """
    policy = eviction_policy(server.client) or (None if needs.known_policy else "noeviction")
    return policy, appends(server.client) if needs.file else True


def _judge_settings(policy: str | None, persists: bool | None) -> list[str]:
    """Returns the problems with a result of ``_read_settings``.

    ``WITHOUT_POLICY`` and ``WITHOUT_FILE`` are advice on the settings with which Notify accepts a
    server that hides its policy, or has no append-only file.
    """
    if policy is None or persists is None:
        lacking = "maxmemory-policy" if policy is None else "appendonly"
        otherwise = WITHOUT_POLICY if policy is None else WITHOUT_FILE
        return [
            f"neither INFO nor CONFIG GET tells {lacking}: allow redis.url's user"
            f" INFO (ACL SETUSER … +info), which workers need; {otherwise}"
        ]
    problems = []
    if policy != "noeviction":
        problems.append("maxmemory-policy must be noeviction, or the ledger is evicted")
    if not persists:
        problems.append(f"appendonly must be yes, or a restart forgets the ledger; {WITHOUT_FILE}")
    return problems


def _too_few(have: int, wanted: int) -> str:
    return f"{have} replicas are connected, redis.replicas asks for {wanted}"


def _latest(times: Iterable[datetime | None]) -> datetime | None:
    """Returns the latest of the times, or None if any is unknown."""
    listed = [*times]
    return None if None in listed else max(filter(None, listed))


def _instant(ms: str | None) -> datetime | None:
    return instant_from_ms(ms) if ms else None
