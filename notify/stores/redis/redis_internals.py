"""Subclasses and helpers that depend on the internals of the library redis-py.

They cover connections, the search for a primary through sentinels or in a cluster, and the encoding
of commands. Each works around a fault or a cost for which redis-py has no option. They are kept in
one module, so that there is one place to check when redis-py is upgraded.
"""

import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import redis
from redis.cluster import ClusterNode, NodesManager
from redis.connection import HiredisRespSerializer, PythonRespSerializer, SSLConnection
from redis.crc import key_slot
from redis.exceptions import (
    ClusterDownError,
    MovedError,
    RedisClusterException,
    SlotNotCoveredError,
)
from redis.sentinel import MasterNotFoundError, Sentinel, SentinelManagedConnection

from notify.core.time.lifetimes import has_expired
from notify.runtime.telemetry.rotation import Rotating
from notify.runtime.telemetry.tls_files import tls_files
from notify.stores.redis.identity import identity_at

# Longer values are written without being copied into one buffer, as in redis-py.
_BUFFER_CUTOFF: Final = 6000
_pack_command: Final = redis.connection.hiredis.pack_command  # type: ignore[attr-defined]
# Without this, redis-py reads its version from the package's metadata for every connection.
_DRIVER: Final = redis.DriverInfo(lib_version=redis.__version__)


class MajoritySentinels(Sentinel):
    """Finds the master by asking a majority of the sentinels, and trusts the latest failover.

    redis-py trusts the first sentinel that answers. A sentinel that is cut off together with the
    old master goes on naming the old master, so a client that reaches both sides would never find
    the new one. redis-py's search is not thread-safe either (github.com/redis/redis-py/pull/4331).
    """

    def __init__(self, addresses: Sequence[tuple[str, int]], **options: Any) -> None:
        """``options`` go to each sentinel's pool, since only a pool takes a connection class."""
        super().__init__([])
        pools = (redis.ConnectionPool(host=host, port=port, **options) for host, port in addresses)
        self.sentinels = [redis.Redis.from_pool(pool) for pool in pools]

    def discover_master(self, service_name: str) -> tuple[str, int]:
        sentinels, silent, states = self.sentinels, [], []
        for sentinel in sentinels:
            try:
                masters: Any = sentinel.sentinel_masters()
            except (redis.ConnectionError, redis.TimeoutError):
                silent.append(sentinel)
                continue
            if state := masters.get(service_name):
                states.append(state)
            if len(states) > len(sentinels) // 2 and self._usable(states, service_name):
                break
        # Move the silent sentinels to the end of the list, to avoid repeating their timeouts.
        self.sentinels = sorted(sentinels, key=lambda each: each in silent)
        if state := self._usable(states, service_name):
            return state["ip"], state["port"]
        raise MasterNotFoundError(service_name)

    def _usable(self, states: Sequence[Any], service_name: str) -> Any:
        """Returns an answer that has the latest epoch and reports the master as up, or None.

        The epoch is a number that rises with every failover. Answers from a failover in progress
        are ignored. The sentinel that leads a failover has the new epoch first, but names the
        former master until all replicas follow the new one. If the former master is back, it would
        accept writes that are lost when it is demoted.
        """
        epoch = max((each["config-epoch"] for each in states), default=0)
        settled = (each for each in states if "failover_in_progress" not in each["flags"])
        latest = (each for each in settled if each["config-epoch"] == epoch)
        return next((each for each in latest if self.check_master_state(each, service_name)), None)


class _DirectSerializer(HiredisRespSerializer):
    """Passes commands straight to hiredis, since redis-py's checks take longer than packing."""

    def pack(self, *args: Any) -> Any:
        if isinstance(args[0], str) and " " not in args[0]:
            try:
                return [_pack_command(args)]
            except TypeError:
                pass
        return super().pack(*args)


class ServerConnection(redis.Connection):
    """A connection that follows changes of the server's address and password.

    It reconnects when it has reached its maximum age, or when its address leads to another primary.
    It logs in with the current password from ``passwords``, which follows the password's file.
    """

    _sock: Any

    def __init__(self, passwords: Rotating[str], **options: Any) -> None:
        options.setdefault("command_packer", _DirectSerializer())
        options.setdefault("driver_info", _DRIVER)
        super().__init__(**options)
        self._passwords = passwords
        self._opened = 0.0

    @property
    def is_superseded(self) -> bool:
        """Whether a newer connection to the same address has reached another primary."""
        # ``identity_at`` returns the process's record of which server answers at an address. Each
        # new connection updates that record from the server's INFO.
        return self._opened < identity_at(self.host, self.port).changed_at

    def connect(self) -> None:
        """Connects, after dropping a socket that is too old or leads to a former primary.

        The pool calls this whenever it lends the connection, so no command is under way.
        """
        if self._sock and (self.is_superseded or self._is_due()):
            self.disconnect()
        super().connect()

    def _is_due(self) -> bool:
        return has_expired(self._opened)

    def connect_check_health(self, *arguments: Any, **options: Any) -> None:
        if self._sock:
            return
        connect = super().connect_check_health

        def log_in(password: str) -> None:
            self.password = str(password) or None
            connect(*arguments, **options)

        self._passwords.call(log_in, lambda error: isinstance(error, redis.AuthenticationError))

    def on_connect_check_health(self, check_health: bool = True) -> None:
        super().on_connect_check_health(check_health)
        with suppress(redis.ResponseError):  # The server may forbid INFO, or have renamed it.
            self.send_command("INFO", check_health=False)
            lines = str(self.read_response()).splitlines()
            identity_at(self.host, self.port).remember(dict(e.partition(":")[::2] for e in lines))
        self._opened = time.monotonic()


class EncryptedServerConnection(ServerConnection, SSLConnection):
    """A ``ServerConnection`` over TLS. redis-py rereads the certificates for each connection."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._files = tls_files(
            ca_certs=self.ca_certs, certfile=self.certfile, keyfile=self.keyfile
        )

    def connect_check_health(self, *arguments: Any, **options: Any) -> None:
        if self._sock:
            return
        connect = super().connect_check_health

        def connect_with(paths: Mapping[str, str]) -> None:
            vars(self).update(paths)
            connect(*arguments, **options)

        # Subclasses of ConnectionError, as for a wrong password, occur after TLS has succeeded.
        self._files.call(connect_with, lambda error: type(error) is redis.ConnectionError)


class MasterConnection(ServerConnection, SentinelManagedConnection):
    """A connection to the master that the sentinels name. It disconnects when a read fails.

    redis-py does that only for its other connections. Without it, the next command would get the
    failed command's late reply (https://github.com/redis/redis-py/pull/4292).
    """

    _extended = 0.0

    def _is_due(self) -> bool:
        """Returns whether the connection is old enough to be replaced.

        While the sentinels name no master, no replacement could be opened, so the connection gets
        another lifetime instead.
        """
        if not has_expired(max(self._opened, self._extended)):
            return False
        try:
            self.connection_pool.get_master_address()
        except MasterNotFoundError:
            self._extended = time.monotonic()
            return False
        return True

    def read_response(
        self,
        disable_decoding: Any = False,
        *,
        disconnect_on_error: bool | None = True,
        **options: Any,
    ) -> Any:
        return super().read_response(
            disable_decoding, disconnect_on_error=disconnect_on_error, **options
        )


class EncryptedMasterConnection(MasterConnection, EncryptedServerConnection):
    """A ``MasterConnection`` over TLS."""


class SlotMap:
    """The map that says which primary of a cluster has which hash slot.

    It wraps redis-py's ``NodesManager``, and is first read from ``nodes``, each "host:port".
    ``RedisCluster`` has the same map, but cannot be created while the first primary is down,
    because it asks that primary for the list of commands. ``NodesManager`` never closes its
    connections, so they are closed here after each use.
    """

    def __init__(self, nodes: Sequence[str], options: Mapping[str, Any]) -> None:
        self._first = [(host, int(port)) for host, _, port in (n.rpartition(":") for n in nodes)]
        self._options = {k: v for k, v in options.items() if k not in ("host", "port", "retry")}
        self._options["connection_pool_class"] = self._pool
        self._pools: dict[tuple[str, int], redis.ConnectionPool] = {}
        self._manager: Any = None
        self._creating = threading.Lock()

    def primary_of(self, key: str) -> str | None:
        """Returns the address of the primary that has a key, without asking any server."""
        if self._manager is None:
            return None
        try:
            return str(self._manager.get_node_from_slot(key_slot(key.encode())).name)
        except SlotNotCoveredError:
            return None

    def refresh(self, suspect: str | None = None) -> None:
        """Reads the map from the first node that answers. The node ``suspect`` is asked last.

        If no node answers, this raises the last node's ``RedisError``.
        """
        try:
            with self._creating:
                if self._manager is None:
                    nodes = [ClusterNode(*each) for each in self._first]
                    self._manager = NodesManager(nodes, from_url=True, **self._options)
                    return
            # The configured host names still work if all nodes have got new IP addresses.
            self._manager.initialize(self._first, False, suspect)
            return
        except RedisClusterException as error:
            cause = error.__cause__
            if isinstance(cause, RedisClusterException):
                cause = cause.__context__
        except IndexError as error:  # No node has a slot yet.
            raise ClusterDownError("") from error
        finally:
            for pool in self._pools.copy().values():
                pool.disconnect(inuse_connections=False)
        # Raising outside the ``except`` block keeps the operating system's error as the context.
        raise cause if isinstance(cause, redis.RedisError) else redis.ConnectionError()

    def follow(self, moved: MovedError) -> None:
        """Corrects the map for the slot that a MOVED reply names."""
        if moved.slot_id in self._manager.slots_cache:
            self._manager.move_slot(moved)

    def _pool(self, **options: Any) -> redis.ConnectionPool:
        node = options["host"], options["port"]
        return self._pools.get(node) or self._pools.setdefault(
            node, redis.ConnectionPool(**options)
        )


def pipelined(client: redis.Redis, commands: Sequence[Sequence[Any]]) -> list[Any]:
    """Sends commands in one round trip, and returns their replies or, if refused, their errors.

    This is cheaper than redis-py's ``Pipeline``, which also prepares retries and metrics.
    """
    if not commands:
        return []
    pool, replies = client.connection_pool, []
    connection = pool.get_connection()
    try:
        connection.send_packed_command(connection.pack_commands(commands))
        for args in commands:
            try:
                replies.append(client.parse_response(connection, args[0]))
            except redis.ResponseError as refusal:
                replies.append(refusal)
    except BaseException:
        connection.disconnect()  # The next command must not get an unread reply.
        raise
    finally:
        pool.release(connection)
    return replies


def write_without_hiredis(client: redis.Redis) -> None:
    """Makes a client that has not connected yet encode its commands in Python.

    hiredis can read bytes that are not UTF-8 as surrogates, but cannot write them back.
    """
    packer = PythonRespSerializer(_BUFFER_CUTOFF, client.get_encoder().encode)
    client.get_connection_kwargs()["command_packer"] = packer
