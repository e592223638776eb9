"""Divides the ledger into partitions, and routes commands to the Redis server that has a partition.

The ledger is the state of every notification. A hash of a notification's id chooses its partition,
which has all keys of that id. Each partition also has a *marker*, a hash that detects lost data,
and a stream of results for the SQL archive. All keys of a partition have one prefix, so that a Lua
script can change them together.

A single Redis is one partition, whose prefix is ``redis.prefix``. A cluster has sixteen, and their
prefixes end with a hash tag. All data other than the ledger stays on the main Redis, that of
``redis.url``, which the code calls "home".
"""

import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final, TypeVar, cast

from notify.config.settings import RedisSettings
from notify.core.storage.partitions import partition_of, partition_of_hash
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.stores.ledger import scripts
from notify.stores.redis.cluster import ClusteredRedis, unanswered
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis, translated
from notify.stores.redis.durability import wait_until_durable
from notify.stores.redis.rewriting import rewrite_append_only_file

_T = TypeVar("_T")

TAGS: Final = (
    "p0.141",
    "p1.46",
    "p2.116",
    "p3.4",
    "p4.39",
    "p5.25",
    "p6.162",
    "p7.16",
    "p8.158",
    "p9.71",
    "p10.141",
    "p11.61",
    "p12.58",
    "p13.44",
    "p14.122",
    "p15.15",
)
"""The Redis hash tag of each partition, which is a stored format. Each tag's slot is in the middle
of its sixteenth of all slots, so that shards with equal ranges get equal shares."""
_KEYS_PER_SCAN: Final = 500
# A pause between two replies that is longer than this, in seconds, may hide a restart or a
# failover. ``Partition.sightings`` reports the count from before each of the latest such gaps.
_GAP: Final = 0.1
_GAPS_KEPT: Final = 64


class Partition:
    """The names of a partition's keys, and the highest count of steps that this process has seen.

    A partition's marker counts its *steps*, the writes with which workers claim (lock)
    notifications and record their outcomes. If Redis ever has a lower count than a process has
    seen, it has lost writes. ``place`` is the key that routes a command to the partition's shard,
    and is empty for the main Redis.
    """

    def __init__(self, number: int, prefix: str, *, on_cluster: bool) -> None:
        self.number = number
        self.prefix = prefix
        self.marker = f"{prefix}:marker"
        self.stream = f"{prefix}:{scripts.STREAM}"
        # A scratch key, for writes that only test the server or its replicas.
        self.probe = f"{prefix}:probe"
        # A hash of workers' reports, which shows whether a restart of Redis may have lost claims.
        self.workers = f"{prefix}:{scripts.WORKERS}"
        self.steps_seen = 0
        self._seen_at = 0.0
        self._before_gaps: deque[tuple[int, float]] = deque(maxlen=_GAPS_KEPT)
        self.place = prefix if on_cluster else ""

    def key(self, id: str) -> str:
        """Returns the key of an id's record."""
        return f"{self.prefix}:n:{id}"

    def remember_steps(self, reply: list[Any]) -> list[Any]:
        """Remembers the count of steps with which a reply begins, and returns the rest."""
        steps, *answer = reply
        # Threads may race here. At worst a lower count is remembered until the next step.
        now = time.monotonic()
        if now - self._seen_at > _GAP:
            self._before_gaps.append((self.steps_seen, self._seen_at))
        self._seen_at = now
        self.steps_seen = max(self.steps_seen, steps)
        return answer

    def sightings(self) -> list[tuple[int, int]]:
        """Returns the counts of steps from before recent gaps in the replies, and the latest count.

        Each count comes with its age in milliseconds. After a restart of Redis, one of them is the
        last count that this process saw on the former server. The module ``worker_notes`` uses that
        count to detect lost claims.
        """
        seen = [*self._before_gaps.copy(), (self.steps_seen, self._seen_at)]
        now = time.monotonic()
        return [(steps, int((now - at) * 1000)) for steps, at in seen if steps]

    def own(self, command: Command[_T]) -> Command[_T]:
        """Directs a command to this partition. Required for any command on its keys."""
        command.place = self.place
        return command


class Partitions:
    """Finds the partition of an id, and executes commands on the right Redis server.

    Thread-safe. Methods raise ``LedgerUnavailable``, which for a shard is ``ShardUnavailable``.
    With ``at_home``, the main Redis is the only partition even if there is a cluster. The first use
    of a cluster fails if the ledger is still on the main Redis or is being moved. The argument
    ``moving`` skips that check, for the move itself.

    ``replicas`` is the number of replicas that must acknowledge a write in ``replicate`` and
    ``confirm``. None means one, if the server has any.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str,
        replicas: int | None = None,
        at_home: bool = False,
        moving: bool = False,
    ) -> None:
        self.cluster = redis.cluster if isinstance(redis, ClusteredRedis) and not at_home else None
        self.home = Partition(0, prefix, on_cluster=False)
        self.all: Sequence[Partition] = (self.home,)
        if self.cluster:
            prefixes = (f"{prefix}:{{{tag}}}" for tag in TAGS)
            self.all = [Partition(n, each, on_cluster=True) for n, each in enumerate(prefixes)]
        self._redis = redis
        self._replicas = replicas
        self._replications: dict[SharedRedis, Replication] = {}
        self._verified = moving or not self.cluster

    def of(self, id: str) -> Partition:
        return self.all[partition_of(id)] if self.cluster else self.home

    def of_hash(self, id_hash: bytes) -> Partition:
        """Returns an id's partition from its shortened hash, which compacted records have."""
        return self.all[partition_of_hash(id_hash)] if self.cluster else self.home

    def group(
        self, items: Iterable[_T], id_of: Callable[[_T], str] = str
    ) -> dict[Partition, list[_T]]:
        """Groups ids, or items that have an id, by partition."""
        grouped = defaultdict(list)
        for each in items:
            grouped[self.of(id_of(each))].append(each)
        return grouped

    def rewrite_append_only_files(self) -> str | None:
        """Rewrites the append-only files of the main Redis and of each shard's primary.

        Returns the first problem, or None.
        """
        problems = [self.on_server(self.home, rewrite_append_only_file)]
        for shard, (first, *_) in self.by_shard().items() if self.cluster else ():
            problem = self.on_server(first, rewrite_append_only_file)
            problems.append(problem and f"shard {shard}: {problem}")
        return next(filter(None, problems), None)

    def by_shard(self) -> dict[str, list[Partition]]:
        """Refreshes the cluster's slot map, and returns the partitions of each shard.

        The result is keyed by the shard's name. Without a cluster, the only key is "".
        """
        if not self.cluster:
            return {"": [self.home]}
        self.cluster.refresh()
        grouped = defaultdict(list)
        for each in self.all:
            grouped[self.cluster.shard_of(each.place)].append(each)
        return grouped

    def execute(self, *commands: Command[Any]) -> None:
        """Executes commands of any partitions and of home, in one round trip for each server."""
        self._verify()
        self._redis.execute(*commands)

    def run(
        self, partition: Partition, script: Script, keys: Sequence[str], args: Sequence[Any] = ()
    ) -> Any:
        """Calls a script in a partition, and returns its result."""
        command: Command[Any] = partition.own(script.command(keys, args))
        self.execute(command)
        return command.reply

    def replicate(self, what: str, *commands: Command[Any]) -> LedgerUnavailable | None:
        """Executes commands for one partition and for the main Redis, and waits for the replicas.

        If too few replicas acknowledge, the error is returned and not raised, because the commands
        have taken effect. ``what`` names the write in that error, such as "a claim".

        A single Redis takes one round trip. With a cluster, the main Redis is asked after the shard
        has replied, and each server waits for its own replicas.
        """
        lack: LedgerUnavailable | None = None
        # The commands with a ``place`` go to their shard first. ``lacking`` is the number of
        # acknowledgements that are missing. If the partition has moved to another shard, the
        # commands are repeated there only if none of them has had a reply.
        if self.cluster and (own := [each for each in commands if each.place]):
            self._verify()
            lacking = self.cluster.on_primary(
                own[0].place,
                lambda server: self.replication(server).execute(*own),
                may_repeat=lambda: len(unanswered(own)) == len(own),
            )
            if lacking:
                shard = self.cluster.shard_of(own[0].place)
                lack = ShardUnavailable(shard, _lack(what, lacking), not_durable=True)
            commands = tuple(each for each in commands if not each.place)
        if commands and (lacking := self.replication(self._redis).execute(*commands)):
            return LedgerUnavailable(_lack(what, lacking), server="Redis", not_durable=True)
        return lack

    def confirm(self, partition: Partition, *commands: Command[Any]) -> None:
        """Executes commands in a partition, and waits for the replicas.

        The commands must be safe to repeat; see ``Replication.confirm``.
        """
        self.on_server(
            partition, lambda server: self.replication(server).confirm(partition.prefix, *commands)
        )

    def wait_until_durable(self, at: Partition, settings: RedisSettings) -> None:
        """Returns once the earlier writes to a partition's server survive a restart or failover."""
        self.confirm(at, Command[str]("SET", at.probe, 1, "EX", 60))
        own = settings.model_copy(update={"prefix": at.prefix})
        self.on_server(at, partial(wait_until_durable, settings=own, marker=at.probe))

    def on_server(self, partition: Partition, work: Callable[[SharedRedis], _T]) -> _T:
        """Calls ``work``, which must be safe to repeat, with the server that has a partition."""

        def translating(server: SharedRedis) -> _T:
            with translated(server.client):
                return work(server)

        if not (self.cluster and partition.place):
            return translating(self._redis)
        self._verify()
        return self.cluster.on_primary(partition.place, translating, may_repeat=lambda: True)

    def replication(self, server: SharedRedis) -> Replication:
        """Returns the object that executes commands on a server and waits for its replicas."""
        return self._replications.get(server) or self._replications.setdefault(
            server, Replication(server, self._replicas)
        )

    def scan(
        self, partitions: Sequence[Partition], pattern: str
    ) -> Iterator[dict[Partition, list[str]]]:
        """Scans one shard, and yields pages of matching keys by partition. Many pages are empty.

        All ``partitions`` must be on that shard. ``pattern`` matches what follows a partition's
        prefix. A key may come twice.
        """
        by_prefix = {each.prefix: each for each in partitions}
        wanted = f"{self.home.prefix}:{'{*}:' if self.cluster else ''}{pattern}"
        cursor: int | None = None

        def next_page(server: SharedRedis) -> tuple[int, list[str]]:
            page = server.client.scan(cursor or 0, wanted, _KEYS_PER_SCAN)
            return cast("tuple[int, list[str]]", page)

        while cursor != 0:
            cursor, keys = self.on_server(partitions[0], next_page)
            found = defaultdict(list)
            for key in keys:
                prefix = key[: key.index("}") + 1] if self.cluster else self.home.prefix
                if partition := by_prefix.get(prefix):
                    found[partition].append(key)
            yield found

    def scan_ids(self, family: str) -> Iterator[list[str]]:
        """Yields pages of the ids that have a key ``PREFIX:FAMILY:ID``, from all shards."""
        for own in self.by_shard().values():
            for page in filter(None, self.scan(own, f"{family}:*")):
                yield [
                    key.removeprefix(f"{partition.prefix}:{family}:")
                    for partition, keys in page.items()
                    for key in keys
                ]

    def _verify(self) -> None:
        """Checks once that the ledger is neither on the main Redis nor being moved."""
        if not self._verified:
            self._redis.run(scripts.READ_HOME, [self.home.marker])
            self._verified = True


def scan_names(redis: SharedRedis, start: str) -> Iterator[list[str]]:
    """Yields pages of the main Redis's keys that begin with ``start``, without that prefix.

    A name may come twice.
    """
    client: Any = redis.client
    cursor = None
    while cursor != 0:
        with translated(client):
            cursor, keys = client.scan(cursor or 0, f"{start}*", _KEYS_PER_SCAN)
        if keys:
            yield [key.removeprefix(start) for key in keys]


def _lack(what: str, lacking: int) -> str:
    return f"{what} did not reach {lacking} more replicas in time"
