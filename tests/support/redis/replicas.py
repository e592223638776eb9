"""Private Redis servers: a primary and its replicas."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import redis

from notify.local.servers.ports import choose
from notify.local.servers.programs import find_redis
from tests.support.waiting import eventually


@dataclass
class Server:
    """A bare Redis server."""

    port: int
    process: subprocess.Popen[bytes]
    client: redis.Redis

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{self.port}/0"

    def replicas(self) -> int:
        return int(self.client.info("replication")["connected_slaves"])

    def replica_states(self) -> list[str]:
        info = self.client.info("replication")
        return [info[f"slave{number}"]["state"] for number in range(info["connected_slaves"])]

    @contextmanager
    def frozen(self) -> Iterator[None]:
        os.kill(self.process.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.process.pid, signal.SIGCONT)


@contextmanager
def server(directory: Path, *options: str) -> Iterator[Server]:
    port = choose(["redis"])["redis"]
    directory.mkdir()
    executable = find_redis()
    assert executable, "redis-server is not installed"
    arguments = ["--port", str(port), "--bind", "127.0.0.1", "--dir", str(directory), *options]
    process = subprocess.Popen([executable, *arguments], stdout=subprocess.DEVNULL)
    client = redis.Redis(port=port, decode_responses=True)
    try:
        eventually(lambda: answers(client), "an answer")
        yield Server(port, process, client)
    finally:
        client.close()
        process.kill()
        process.wait()


def answers(client: redis.Redis) -> bool:
    try:
        return bool(client.ping())
    except redis.RedisError:
        return False


Start = Callable[..., Server]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    with ExitStack() as stack:

        def starting(name: str, *options: str) -> Server:
            return stack.enter_context(server(tmp_path / name, *options))

        yield starting


@pytest.fixture
def primary(start: Start) -> Server:
    return start("primary", "--appendonly", "yes", "--repl-diskless-sync-delay", "0")


def replica_of(primary: Server, start: Start) -> Server:
    found = start("replica", "--replicaof", "127.0.0.1", str(primary.port))
    eventually(lambda: primary.replica_states() == ["online"], "an online replica", 30)
    eventually(lambda: found.client.info("replication")["master_link_status"] == "up", "a link")
    return found
