"""A Redis like a managed one: a primary and a replica behind one address, and no files."""

import secrets
import shutil
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Self

from notify.errors import Unavailable
from notify.local.servers.ports import choose
from notify.local.servers.private import lock_directory
from notify.local.servers.process import POLL_SECONDS, START_SECONDS, ServerProcess
from notify.local.servers.programs import Identity, find_executables, redis_program
from notify.stores.redis.connection import online_replicas, open_redis, translated

# We keep the first two, under secret names. Notify gets "unknown command" for all of them.
_KEPT: Final = ("CONFIG", "REPLICAOF")
_REMOVED: Final = ("SLAVEOF", "BGREWRITEAOF", "BGSAVE", "SAVE", "DEBUG", "SHUTDOWN")
_TIMEOUT: Final = 30.0
_SPLIT_SECONDS: Final = 1.0


class ManagedRedis:
    """Runs while entered. Methods raise ``Unavailable``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory.absolute()
        self._address = Identity.new()
        self._spare = replace(self._address, ports=choose(["redis"]))
        self._secret = secrets.token_hex(8)
        self._resources = ExitStack()
        self._started = 0
        self.url = self._address.redis_url

    def __enter__(self) -> Self:
        shutil.rmtree(self._directory, ignore_errors=True)
        try:
            self._lock = self._resources.enter_context(lock_directory(self._directory))
            self._primary = self._start(self._address)
            self.add_replica()
        except BaseException:
            self._resources.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def add_replica(self) -> None:
        """Starts an empty replica, and returns when it confirms writes."""
        primary = f"replicaof {self._address.address} {self._address.ports['redis']}"
        self._replica = self._start(self._spare, primary, f"masterauth {self._address.password}")
        deadline = time.monotonic() + START_SECONDS
        with closing(open_redis(self.url, _TIMEOUT)) as client, translated(client):
            while not (online_replicas(client.info("replication")) and client.wait(1, 100)):
                if time.monotonic() > deadline:
                    raise Unavailable(f"the replica does not follow; see {self._directory}")
                time.sleep(POLL_SECONDS)

    def fail_over(self) -> None:
        """Promotes the replica, and gives it the address of the primary, which is killed.

        In between, the former primary takes writes for a moment, which are then lost.
        """
        self._tell_replica("REPLICAOF", "NO", "ONE")
        time.sleep(_SPLIT_SECONDS)
        self._primary.stop(kill=True)
        self._tell_replica("CONFIG", "SET", "port", self._address.ports["redis"])
        self._primary = self._replica

    def _tell_replica(self, command: str, *arguments: Any) -> None:
        client: Any = open_redis(self._spare.redis_url, _TIMEOUT)
        with closing(client), translated(client):
            client.execute_command(command + self._secret, *arguments)

    def _start(self, identity: Identity, *settings: str) -> ServerProcess:
        executable = find_executables(rabbitmq=False, redis=True).redis
        assert executable is not None
        self._started += 1
        lines = (
            "appendonly no",
            "repl-diskless-sync-delay 0",
            *(f"rename-command {name} {name}{self._secret}" for name in _KEPT),
            *(f'rename-command {name} ""' for name in _REMOVED),
            *settings,
        )
        program = redis_program(executable, self._directory / str(self._started), identity, lines)
        server = ServerProcess(program, self._lock)
        self._resources.callback(server.stop, kill=True)
        server.start()
        server.wait_until_ready()
        return server
