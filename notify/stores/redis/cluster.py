"""The connections to a Redis Cluster: one ``SharedRedis`` for the primary of each shard.

A large site can keep its ledger (the state of every notification) on a cluster, while all other
data stays on the main Redis. ``connect`` returns the right kind of connection for the settings.

redis-py keeps the map that says which primary has which hash slot. Its cluster client is not used
for commands, because that client retries commands without telling the caller, and because ``WAIT``
counts only the writes of its own connection.

After a primary has failed to answer, calls for that primary fail at once, so that they do not delay
other calls. A background thread rereads the map until the primary is back, or a replica has taken
its place.
"""

import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple, TypeVar

import redis
from redis.exceptions import ClusterDownError, MovedError

from notify.config.file_values import composed
from notify.config.settings import RedisSettings
from notify.config.types import read_cluster_url
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.runtime.loop import in_thread
from notify.stores.redis.connection import Command, SharedRedis, connection_options
from notify.stores.redis.redis_internals import SlotMap

_T = TypeVar("_T")

NO_SHARD: Final = "unknown"
"""The placeholder for a shard's address while no node says which primary has a key."""
# Seconds between the checks of whether an outage is over.
_LOOK_EVERY: Final = 0.5
# Each MOVED reply corrects one slot of the map. The ledger's keys are spread over sixteen slots,
# and one call may use all of them.
_MAX_REDIRECTIONS: Final = 20
# The errors which mean that a primary is down, and not that it has refused a command.
_SILENT: Final = (redis.ConnectionError, redis.TimeoutError, ClusterDownError)


class _Outage(NamedTuple):
    """A primary's failure to answer.

    ``key`` is a key that the primary should have served, and is used to test for its recovery.
    ``lasting`` marks a problem that waiting will not solve, such as a wrong password.
    """

    key: str
    problem: str
    lasting: bool


class _Redirected(ShardUnavailable):
    """A key's slot has moved to another primary. The slot map has been corrected already."""


class Cluster:
    """Routes commands to the primaries of a Redis Cluster, and tracks which of them are down.

    A shard is identified by the address of its primary. Connections are opened on first use.
    Thread-safe. Methods raise ``ShardUnavailable``.
    """

    def __init__(self, url: str, timeout: float) -> None:
        self._url = read_cluster_url(url)
        self._timeout = timeout
        options = connection_options(self.url_of(self._url.nodes[0]), timeout)
        self._map = SlotMap(self._url.nodes, options)
        self._servers: dict[str, SharedRedis] = {}
        self._outages: dict[str, _Outage] = {}
        self._loading = threading.Lock()
        self._starting = threading.Lock()
        self._watcher: threading.Thread | None = None
        self._closed = threading.Event()

    def shard_of(self, key: str) -> str:
        """Returns the shard that has a key, or ``NO_SHARD``."""
        shard = self._map.primary_of(key)
        if shard is None and NO_SHARD not in self._outages:
            in_thread(self._load, key)
            shard = self._map.primary_of(key)
        return shard or NO_SHARD

    def url_of(self, shard: str) -> str:
        return composed(lambda url: read_cluster_url(url).of_node(shard), self._url.url)

    def refresh(self) -> None:
        """Reads the slot map again. If no node answers, the map stays as it is."""
        with suppress(redis.RedisError):
            in_thread(self._map.refresh, next(iter(self._outages.copy()), None))

    def on_primary(
        self, key: str, work: Callable[[SharedRedis], _T], *, may_repeat: Callable[[], bool]
    ) -> _T:
        """Calls ``work`` with the connection to the primary that has a key, and returns the result.

        If the key has moved, ``work`` is called again with the new primary, provided that
        ``may_repeat`` returns True.
        """
        for _ in range(_MAX_REDIRECTIONS):
            try:
                return self._call(self.shard_of(key), key, work)
            except _Redirected:
                if not may_repeat():
                    raise
        return self._call(self.shard_of(key), key, work)

    def execute(self, commands: Sequence[Command[Any]], redirections: int = 0) -> None:
        """Executes the commands, in one round trip for each shard.

        A command's ``place`` is a key in the same hash slot as the keys that it uses, and decides
        its shard. If a shard fails, the commands for the other shards still get their replies
        before the error is raised. ``redirections`` counts the MOVED replies followed so far.
        """
        by_shard: dict[str, list[Command[Any]]] = defaultdict(list)
        for command in commands:
            by_shard[self.shard_of(command.place)].append(command)
        errors = []
        for shard, own in by_shard.items():
            try:
                self._execute_on(shard, own, redirections)
            except ShardUnavailable as error:
                errors.append(error)
        if errors:
            raise errors[0]

    def close(self) -> None:
        """Closes the connections. A connection that is in use is closed when its call ends."""
        self._closed.set()
        for server in self._servers.copy().values():
            server.client.connection_pool.disconnect(inuse_connections=False)

    def _execute_on(self, shard: str, commands: list[Command[Any]], redirections: int) -> None:
        # After a redirection, only the commands without a reply are sent again. That is not
        # possible if some had a reply from an earlier execution, because those look answered even
        # if they were redirected.
        were_new = len(unanswered(commands)) == len(commands)
        try:
            self._call(shard, commands[0].place, lambda server: server.execute(*commands))
        except _Redirected:
            if redirections == _MAX_REDIRECTIONS or not were_new:
                raise
            self.execute(unanswered(commands), redirections + 1)

    def _call(self, shard: str, key: str, work: Callable[[SharedRedis], _T]) -> _T:
        """Calls ``work`` with a shard's connection, or fails at once if that shard is down.

        A MOVED reply corrects the slot map, and a missing answer begins an outage.
        """
        outage = self._outages.get(shard)
        if outage or shard == NO_SHARD:
            self._watch()
            outage = outage or _Outage(key, "no primary has the slot", False)
            raise ShardUnavailable(shard, outage.problem).lasting_if(outage.lasting)
        try:
            return work(self._server(shard))
        except LedgerUnavailable as error:
            cause, problem = error.__cause__, error.problem
            if isinstance(cause, MovedError):
                self._map.follow(cause)
                raise _Redirected(shard, problem) from cause
            if isinstance(cause, _SILENT):
                self._outages[shard] = _Outage(key, problem, error.lasting)
                self._watch()
            failure = ShardUnavailable(
                shard, problem, not_durable=error.not_durable, out_of_memory=error.out_of_memory
            )
            raise failure.lasting_if(error.lasting) from cause
        finally:
            if self._closed.is_set():
                self.close()

    def _server(self, shard: str) -> SharedRedis:
        return self._servers.get(shard) or self._servers.setdefault(
            shard, SharedRedis(self.url_of(shard), self._timeout)
        )

    def _load(self, key: str) -> None:
        """Reads the slot map to find a key's primary, unless another thread has just done so."""
        with self._loading:
            if self._map.primary_of(key) or NO_SHARD in self._outages:
                return
            outage = _Outage(key, "no primary has the slot", False)
            try:
                self._map.refresh()
            except redis.RedisError as error:
                problem = f"no cluster answers at {', '.join(self._url.nodes)}: {_kind(error)}"
                outage = _Outage(key, problem, isinstance(error, redis.AuthenticationError))
            if not self._map.primary_of(key):
                self._outages[NO_SHARD] = outage

    def _watch(self) -> None:
        """Starts the thread that checks for the end of outages, unless it is running.

        The thread ends when no outage is left, and does not survive a fork.
        """
        with self._starting:
            if not (self._watcher and self._watcher.is_alive()):
                self._watcher = threading.Thread(target=self._recover, name="shards", daemon=True)
                self._watcher.start()

    def _recover(self) -> None:
        while self._outages and not self._closed.is_set():
            self.refresh()
            for shard, outage in self._outages.copy().items():
                if self._is_over(shard, outage.key):
                    del self._outages[shard]
            self._closed.wait(_LOOK_EVERY if self._outages else 0)
        if self._closed.is_set():
            self.close()

    def _is_over(self, shard: str, key: str) -> bool:
        """Whether an outage has ended: its key has another primary, or the old one answers."""
        if (self._map.primary_of(key) or NO_SHARD) != shard:
            return True
        if shard == NO_SHARD:
            return False
        try:
            self._server(shard).client.exists(key)
        except redis.RedisError as error:
            return not isinstance(error, _SILENT)
        return True


class ClusteredRedis(SharedRedis):
    """A connection to both the main Redis (``redis.url``) and the cluster that has the ledger."""

    def __init__(
        self, url: str, cluster_url: str, timeout: float = 2.0, *, errors: str = "replace"
    ) -> None:
        super().__init__(url, timeout, errors=errors)
        self.cluster = Cluster(cluster_url, timeout)

    def execute(self, *commands: Command[Any]) -> None:
        """Sends the commands with a ``place`` to the cluster, then the rest to the main Redis."""
        if placed := [each for each in commands if each.place]:
            self.cluster.execute(placed)
        if len(placed) < len(commands):
            super().execute(*(each for each in commands if not each.place))

    def close(self) -> None:
        self.cluster.close()
        super().close()


def connect(settings: RedisSettings, *, errors: str = "replace") -> SharedRedis:
    """Returns the connection for everything in Redis, including the ledger.

    ``errors`` says what happens to bytes that are not UTF-8, as in ``bytes.decode``.
    """
    if settings.cluster_url:
        return ClusteredRedis(settings.url, settings.cluster_url, settings.timeout, errors=errors)
    return SharedRedis(settings.url, settings.timeout, errors=errors)


def unanswered(commands: Iterable[Command[Any]]) -> list[Command[Any]]:
    """Returns the commands that have no reply yet."""
    return [each for each in commands if not hasattr(each, "reply")]


def _kind(error: redis.RedisError) -> str:
    """Names the error, with the system's reason, such as a certificate that is not trusted."""
    if isinstance(error, redis.ResponseError) and not isinstance(error, ClusterDownError):
        return "cluster-enabled is off, or CLUSTER is denied"
    reason = getattr(error.__context__, "strerror", None)
    return type(error).__name__ + (f": {reason}" if reason else "")
