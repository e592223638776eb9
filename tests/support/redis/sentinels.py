"""A Redis with two replicas, and three sentinels who watch it. All of them want passwords."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import redis

from notify.local.servers.ports import LOOPBACK, choose
from notify.local.servers.programs import find_redis, probe_redis
from tests.support.waiting import eventually

PASSWORD, SENTINEL_PASSWORD = "hunter2/@:,", "other?&=,"
SERVERS, SENTINELS = ("first", "second", "third"), ("ann", "bob", "eve")
_SERVER = """
port {port}
bind 127.0.0.1
dir {directory}
appendonly yes
requirepass {password}
masterauth {password}
repl-diskless-sync-delay 0
"""
_SENTINEL = """
port {port}
bind 127.0.0.1
dir {directory}
requirepass {sentinel_password}
sentinel sentinel-pass {sentinel_password}
sentinel monitor main 127.0.0.1 {master} 2
sentinel auth-pass main {password}
sentinel down-after-milliseconds main 2000
sentinel failover-timeout main 6000
sentinel parallel-syncs main 2
"""


_TLS = """
port 0
tls-port {port}
tls-replication yes
tls-auth-clients no
tls-cert-file {certificate}
tls-key-file {key}
tls-ca-cert-file {certificate}
"""


class Watched:
    """Runs while entered. ``url`` names the sentinels.

    With a ``certificate`` and its key all of them speak TLS, and nothing else.
    """

    def __init__(self, directory: Path, certificate: tuple[Path, Path] | None = None) -> None:
        self._directory = directory
        self._certificate = certificate
        self._ports = choose([*SERVERS, *SENTINELS])
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._exit = ExitStack()
        places = ",".join(f"{LOOPBACK}:{self._ports[name]}" for name in SENTINELS)
        login, sentinel_login = quote(PASSWORD, safe=""), quote(SENTINEL_PASSWORD, safe="")
        self.url = (
            f"redis+sentinel://default:{login}@{places}/main/0?sentinel_password={sentinel_login}"
        )
        if certificate:
            self.url = f"{self.url.replace('redis', 'rediss', 1)}&ssl_ca_certs={certificate[0]}"

    def __enter__(self) -> "Watched":
        with ExitStack() as stack:
            master = self._ports[SERVERS[0]]
            for name in SERVERS:
                follow = f"replicaof {LOOPBACK} {master}\n" if name != SERVERS[0] else ""
                stack.enter_context(self._running(name, _SERVER + follow))
            eventually(lambda: self._replicas(master) == 2, "two replicas", 30)
            for name in SENTINELS:
                stack.enter_context(self._running(name, _SENTINEL, "--sentinel"))
            eventually(self._all_know_each_other, "three sentinels", 30)
            self._exit = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._exit.close()

    @property
    def servers(self) -> list[int]:
        """Their ports."""
        return [self._ports[name] for name in SERVERS]

    def master(self) -> int:
        """The port of whom the sentinels call the master."""
        for name in SENTINELS:
            with closing(self._client(self._ports[name], SENTINEL_PASSWORD)) as sentinel:
                address: Any = sentinel.sentinel_get_master_addr_by_name("main")
                return int(address[1])
        raise AssertionError("no sentinel")

    def client(self, port: int) -> redis.Redis:
        """Of one server."""
        return self._client(port, PASSWORD)

    @contextmanager
    def outdated_sentinel(self, master: int) -> Iterator[str]:
        """Yields ``url`` with another first sentinel, which has missed all failovers."""
        self._ports |= choose(["outdated"])
        with self._running("outdated", _SENTINEL.replace("{master}", str(master)), "--sentinel"):
            port = self._ports["outdated"]
            eventually(lambda: probe_redis(LOOPBACK, port, SENTINEL_PASSWORD), "a sentinel", 30)
            yield self.url.replace(f":{self._ports[SENTINELS[0]]},", f":{port},")

    def begin_slow_failover(self) -> int:
        """Has the first sentinel promote a replica, and returns that. The former master runs on.

        The failover does not end for minutes, because the other replica refuses to follow.
        """
        _, promoted, other = self.servers
        with closing(self.client(other)) as replica:
            replica.config_set("replica-priority", 0)
            replica.execute_command("ACL", "SETUSER", "default", "-replicaof", "-slaveof")
        with closing(self._client(self._ports[SENTINELS[0]], SENTINEL_PASSWORD)) as sentinel:

            def knows_the_replicas() -> bool:
                replicas: Any = sentinel.sentinel_slaves("main")
                return sorted(each["slave-priority"] for each in replicas) == [0, 100]

            eventually(knows_the_replicas, "the replicas' priorities", 30)
            sentinel.sentinel_set("main", "failover-timeout", 600_000)
            sentinel.sentinel_failover("main")
        eventually(lambda: self.master() == promoted, "the promotion", 30)
        return promoted

    def kill(self, port: int) -> None:
        self._processes[port].kill()

    @contextmanager
    def frozen(self, port: int) -> Iterator[None]:
        os.kill(self._processes[port].pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self._processes[port].pid, signal.SIGCONT)

    def until_another(self, than: int) -> int:
        """Waits for another master."""

        def find() -> int | None:
            found = self.master()
            return found if found != than else None

        return eventually(find, "another master", 30)

    @contextmanager
    def _running(self, name: str, config: str, *options: str) -> Iterator[None]:
        executable = find_redis()
        assert executable, "redis-server is not installed"
        directory, port = self._directory / name, self._ports[name]
        directory.mkdir(parents=True)
        path = directory / "redis.conf"
        certificate, key = self._certificate or ("", "")
        if certificate:
            config = config.replace("port {port}\n", _TLS, 1)
        path.write_text(
            config.format(
                certificate=certificate,
                key=key,
                port=port,
                directory=directory,
                master=self._ports[SERVERS[0]],
                password=PASSWORD,
                sentinel_password=SENTINEL_PASSWORD,
            )
        )
        command: Sequence[Any] = [executable, path, *options]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        self._processes[port] = process
        try:
            yield
        finally:
            process.kill()
            process.wait()

    def _client(self, port: int, password: str) -> redis.Redis:
        return redis.Redis(
            LOOPBACK,
            port,
            password=password,
            decode_responses=True,
            socket_timeout=5,
            ssl=self._certificate is not None,
            ssl_ca_certs=str(self._certificate[0]) if self._certificate else None,
        )

    def _replicas(self, port: int) -> int:
        try:
            with closing(self.client(port)) as client:
                return int(client.info("replication")["connected_slaves"])
        except redis.RedisError:
            return 0

    def _all_know_each_other(self) -> bool:
        try:
            for name in SENTINELS:
                with closing(self._client(self._ports[name], SENTINEL_PASSWORD)) as sentinel:
                    state: Any = sentinel.sentinel_master("main")
                if (state["num-other-sentinels"], state["num-slaves"]) != (2, 2):
                    return False
        except redis.RedisError:
            return False
        return True
