"""A private Redis Cluster for the ledger, and the faults that strike its shards."""

import secrets
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, nullcontext, suppress
from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any, Final, Self

from notify.errors import Unavailable
from notify.local.servers.network import PrivateNetwork
from notify.local.servers.ports import LOOPBACK, choose
from notify.local.servers.private import lock_directory
from notify.local.servers.process import POLL_SECONDS, START_SECONDS, ServerProcess
from notify.local.servers.programs import Identity, find_executables, redis_program
from notify.stores.ledger.partitions import TAGS
from notify.stores.redis.connection import online_replicas, open_redis, translated

ADDRESSES: Final = tuple(f"10.0.0.{number}" for number in range(1, 7))
"""For three primaries and their replicas in a ``PrivateNetwork``."""
_SLOTS: Final = 16384
_TIMEOUT: Final = 30.0


class PrivateCluster:
    """Runs while entered. A node is known by "host:port". Methods raise ``Unavailable``.

    Each of the ``shards`` has a replica if they are ``replicated``. In a ``network``, each node has
    a host of its own. A primary is replaced after ``node_timeout`` seconds of silence.
    """

    def __init__(
        self,
        directory: Path,
        *,
        shards: int = 3,
        replicated: bool = True,
        node_timeout: float = 15.0,
        network: PrivateNetwork | None = None,
    ) -> None:
        self.directory = directory.absolute()
        self._shards = shards
        self._replicated = replicated
        self._node_timeout = node_timeout
        self._network = network
        self._password = secrets.token_hex(16)
        self._resources = ExitStack()
        self._identities: dict[str, Identity] = {}
        self.servers: dict[str, ServerProcess] = {}
        self._away: set[str] = set()

    def __enter__(self) -> Self:
        shutil.rmtree(self.directory, ignore_errors=True)
        try:
            self._lock = self._resources.enter_context(lock_directory(self.directory))
            count = self._shards * (1 + self._replicated)
            ports = choose(f"{kind}{n}" for n in range(count) for kind in ("redis", "bus"))
            for n in range(count):
                self._add(n, {kind: ports[f"{kind}{n}"] for kind in ("redis", "bus")})
            self._form()
        except BaseException:
            self._resources.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    @property
    def url(self) -> str:
        return f"redis://:{self._password}@{','.join(self.servers)}"

    def ask(self, node: str, *command: Any) -> Any:
        client: Any = open_redis(self._identities[node].redis_url, _TIMEOUT)
        with closing(client), translated(client):
            return client.execute_command(*command)

    def primary_of(self, partition: int) -> str:
        return self.nodes_of(partition)[0]

    def stop(self, node: str, *, kill: bool = False) -> None:
        """With a slow disk, a ``kill`` loses the writes of up to two seconds."""
        self._away.add(node)
        self.servers[node].stop(kill=kill)

    def start(self, node: str) -> None:
        host = self._identities[node].address
        with self._network.on_host(host) if self._network else nullcontext():
            self.servers[node].start()
        self.servers[node].wait_until_ready()
        self._away.discard(node)

    def cut_off(self, node: str, *, cut: bool = True) -> None:
        """Cuts a node off from the other nodes, or reconnects it. Clients still reach it."""
        assert self._network is not None
        self._network.partition(self._identities[node].address, cut=cut)
        (self._away.add if cut else self._away.discard)(node)

    def wait_for_failover(self, partition: int, former: str) -> None:
        self._wait(f"a replica to replace {former}", lambda: self.primary_of(partition) != former)

    def wait_until_whole(self) -> None:
        """Waits until all nodes agree, and each primary has its replica."""

        def is_whole() -> bool:
            views = [sorted(map(_without_extras, self._slots(node))) for node in self.servers]
            primaries = {nodes[0] for _, nodes in views[0]}
            infos = [self.ask(node, "INFO", "replication") for node in primaries]
            return (
                all(view == views[0] for view in views)
                and all(len(nodes) == 1 + self._replicated for _, nodes in views[0])
                and all(len(online_replicas(info)) == self._replicated for info in infos)
                and all(self._state(node) == "ok" for node in self.servers)
            )

        self._wait("all nodes of the cluster", is_whole)

    def move(
        self, partition: int, target: str, midway: Callable[[], object] = lambda: None
    ) -> None:
        """Moves a partition's slot key by key, as ``redis-cli --cluster reshard`` does."""
        source, slot = self.primary_of(partition), self._slot(partition)
        ids = {node: self.ask(node, "CLUSTER", "MYID") for node in (source, target)}
        self.ask(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", ids[source])
        self.ask(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", ids[target])
        migrate = "MIGRATE", *target.split(":"), "", 0, 10_000, "AUTH", self._password, "KEYS"
        half = (self.ask(source, "CLUSTER", "COUNTKEYSINSLOT", slot) + 1) // 2
        if keys := self.ask(source, "CLUSTER", "GETKEYSINSLOT", slot, half):
            self.ask(source, *migrate, *keys)
        try:
            midway()
        finally:
            while keys := self.ask(source, "CLUSTER", "GETKEYSINSLOT", slot, 100):
                self.ask(source, *migrate, *keys)
            for node in (target, source):
                self.ask(node, "CLUSTER", "SETSLOT", slot, "NODE", ids[target])
        self.wait_until_whole()

    def _add(self, number: int, ports: dict[str, int]) -> None:
        executable = find_executables(rabbitmq=False, redis=True).redis
        assert executable is not None
        host = ADDRESSES[number] if self._network else LOOPBACK
        if self._network:
            self._network.plug_in(host, f"shard-{number}")
        identity = Identity(node="", user="", password=self._password, ports=ports, address=host)
        settings = (
            "cluster-enabled yes",
            f"cluster-port {ports['bus']}",
            f"cluster-node-timeout {self._node_timeout * 1000:.0f}",
            "cluster-require-full-coverage no",
            "cluster-allow-replica-migration no",
            f"masterauth {self._password}",
            "repl-diskless-sync-delay 0",
            # A replica is listed only once it has received something.
            "repl-ping-replica-period 1",
        )
        program = redis_program(executable, self.directory / str(number), identity, settings)
        node = f"{host}:{ports['redis']}"
        self._identities[node], self.servers[node] = identity, ServerProcess(program, self._lock)
        self._resources.callback(self.servers[node].stop, kill=True)
        self.start(node)

    def _form(self) -> None:
        nodes = [*self.servers]
        primaries = nodes[: self._shards]
        for n, node in enumerate(primaries):
            first, end = (_SLOTS * each // self._shards for each in (n, n + 1))
            self.ask(node, "CLUSTER", "ADDSLOTSRANGE", first, end - 1)
            self.ask(node, "CLUSTER", "SET-CONFIG-EPOCH", n + 1)
        for node, other in combinations(nodes, 2):
            known = self._identities[other]
            self.ask(
                node, "CLUSTER", "MEET", known.address, known.ports["redis"], known.ports["bus"]
            )
        for replica, primary in zip(nodes[self._shards :], primaries, strict=False):
            follow = partial(self.ask, replica, "CLUSTER", "REPLICATE")
            self._wait("a replica", partial(follow, self.ask(primary, "CLUSTER", "MYID")))
        self.wait_until_whole()

    def nodes_of(self, partition: int) -> Sequence[str]:
        """The primary and its replicas, as a node that is not away knows them."""
        slot = self._slot(partition)
        ranges = map(_without_extras, self._slots(self._witness()))
        return next(nodes for (first, last), nodes in ranges if first <= slot <= last)

    def _slot(self, partition: int) -> int:
        return int(self.ask(self._witness(), "CLUSTER", "KEYSLOT", TAGS[partition]))

    def _slots(self, node: str) -> Any:
        host = self._identities[node].address
        # A node that knows no other does not know its own address either.
        return [
            [*each[:2], *([one[0] or host, one[1]] for one in each[2:])]
            for each in self.ask(node, "CLUSTER", "SLOTS")
        ]

    def _state(self, node: str) -> str:
        return str(self.ask(node, "CLUSTER", "INFO")).split()[0].removeprefix("cluster_state:")

    def _witness(self) -> str:
        return next(node for node in self.servers if node not in self._away)

    def _wait(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline:
            with suppress(Unavailable):
                if condition():
                    return
            time.sleep(4 * POLL_SECONDS)
        raise Unavailable(f"waited {START_SECONDS:.0f} s for {what}; see {self.directory}")


def _without_extras(entry: Sequence[Any]) -> tuple[tuple[int, int], list[str]]:
    """Returns the range and the nodes of an entry of CLUSTER SLOTS."""
    return (entry[0], entry[1]), [f"{host}:{port}" for host, port in entry[2:]]


class ShardFaults:
    """Each fault has a method that strikes, and one that repairs. They strike different shards."""

    _KILLED, _CUT, _MOVED = 0, 8, (3, 13)
    # Traffic flows for so long with the new primary, or with half a slot moved.
    _SECONDS = 2.0

    def __init__(self, cluster: PrivateCluster) -> None:
        self._cluster = cluster
        self._victim = ""

    def kill(self) -> None:
        self._victim = self._cluster.primary_of(self._KILLED)
        self._cluster.stop(self._victim, kill=True)

    def restart(self) -> None:
        self._cluster.start(self._victim)
        self._cluster.wait_until_whole()

    def restart_after_failover(self) -> None:
        self._cluster.wait_for_failover(self._KILLED, self._victim)
        time.sleep(self._SECONDS)
        self.restart()

    def cut_off(self) -> None:
        self._victim = self._cluster.primary_of(self._CUT)
        self._cluster.cut_off(self._victim)

    def reconnect_after_failover(self) -> None:
        self._cluster.wait_for_failover(self._CUT, self._victim)
        time.sleep(self._SECONDS)
        self._cluster.cut_off(self._victim, cut=False)
        self._cluster.wait_until_whole()

    def swap_slots(self) -> None:
        owners = [self._cluster.primary_of(each) for each in self._MOVED]
        for partition, target in zip(self._MOVED, reversed(owners), strict=True):
            self._cluster.move(partition, target, partial(time.sleep, self._SECONDS))
