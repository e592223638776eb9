"""What every client of Redis promises: bounded waits, no repeats, and each its own answers."""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
import redis

from notify.errors import LedgerUnavailable
from notify.local.servers import PrivateServers
from notify.stores.redis.connection import Command, Script, SharedRedis, open_redis, translated
from tests.stores.redis.interrupting import check_interrupted, run
from tests.support.plugins.budgets import check_budget
from tests.support.providers.peers import Peer, make_certificate, reading, server_side
from tests.support.redis.relay import Relay
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis

ADD_ONE = Script("return redis.call('INCR', KEYS[1])")


@pytest.fixture
def key() -> str:
    return f"t{uuid4().hex[:8]}"


@pytest.fixture
def shared(redis_url: str) -> Iterator[SharedRedis]:
    with closing(SharedRedis(redis_url, 2.0)) as opened:
        yield opened


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(100) as threads:
        yield threads


def run_alone(shared: SharedRedis, *words: Any) -> Any:
    command: Command[Any] = Command(*words)
    shared.execute_alone(command)
    return command.reply


def failed(future: Future[Any]) -> str:
    with pytest.raises(LedgerUnavailable) as raised:
        future.result(20)
    return str(raised.value)


def test_many_threads_all_get_their_own(
    shared: SharedRedis, key: str, pool: ThreadPoolExecutor
) -> None:
    echo = Script("redis.call('INCR', KEYS[1]) return ARGV[1]")

    def work(thread: int) -> bool:
        return all(shared.run(echo, [key], [f"{thread}-{n}"]) == f"{thread}-{n}" for n in range(30))

    assert all(pool.map(work, range(100)))
    assert run(shared, "GET", key) == "3000"


def test_more_threads_than_the_library_foresees_can_have_a_connection(
    shared: SharedRedis, key: str, pool: ThreadPoolExecutor
) -> None:
    with ThreadPoolExecutor(150) as threads:
        blocked = [threads.submit(run_alone, shared, "BLPOP", f"{key}{n}", 1) for n in range(150)]
        assert [each.result(20) for each in blocked] == [None] * 150


def test_an_answer_that_comes_late_is_nobody_elses(redis_url: str) -> None:
    with Relay(redis_url) as relay, closing(SharedRedis(relay.url, 0.5)) as shared:
        assert run(shared, "ECHO", "before") == "before"
        relay.answering.clear()
        with pytest.raises(LedgerUnavailable, match=r"^Redis: TimeoutError$"):
            run(shared, "ECHO", "late")
        relay.answering.set()
        assert [run(shared, "ECHO", str(n)) for n in range(20)] == [str(n) for n in range(20)]


def test_nor_is_that_to_a_command_that_was_interrupted(redis_url: str, key: str) -> None:
    with closing(SharedRedis(redis_url, 30.0)) as shared:
        check_interrupted(shared, key)


@contextmanager
def frozen(own: PrivateServers) -> Iterator[None]:
    os.kill(own.redis_pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(own.redis_pid, signal.SIGCONT)


@pytest.mark.budgeted
@pytest.mark.promise
def test_a_frozen_server_holds_nobody_and_nothing_is_repeated(
    restartable_redis: PrivateServers, redis_url: str, key: str, pool: ThreadPoolExecutor
) -> None:
    with closing(SharedRedis(redis_url, 0.5)) as shared:
        assert run(shared, "INCR", key) == 1
        with frozen(restartable_redis):
            started = time.monotonic()
            asked = [pool.submit(run, shared, "INCR", key) for _ in range(50)]
            assert {failed(each) for each in asked} == {"Redis: TimeoutError"}
            check_budget(time.monotonic() - started, 5)
        # The one over the connection that there was had been sent.
        eventually(lambda: run(shared, "GET", key) == "2", "the first", 5)
        assert run(shared, "INCR", key) == 3


def test_a_connection_that_is_lost_fails_what_was_under_way_and_nothing_else(
    shared: SharedRedis, key: str, raw: redis.Redis, pool: ThreadPoolExecutor
) -> None:
    blocked = pool.submit(run_alone, shared, "BLPOP", key, 0)

    def find() -> Any:
        return next((each for each in raw.client_list() if each["cmd"] == "blpop"), None)

    found = eventually(find, "a blocked client")
    raw.client_kill(found["addr"])
    assert failed(blocked).startswith("Redis: ConnectionError at ")
    assert run(shared, "INCR", key) == 1


def test_a_connection_that_ended_while_it_was_idle_costs_no_command(
    shared: SharedRedis, raw: redis.Redis
) -> None:
    id = run(shared, "CLIENT ID")
    raw.client_kill_filter(_id=id)
    eventually(lambda: id not in {int(each["id"]) for each in raw.client_list()}, "its end")
    assert run(shared, "ECHO", "fine") == "fine"


@pytest.mark.parametrize("scripted", [False, True])
def test_a_server_that_became_a_replica_is_left(
    restartable_redis: PrivateServers,
    shared: SharedRedis,
    key: str,
    raw: redis.Redis,
    scripted: bool,
) -> None:
    """It ends no connection, and the name may lead to another one by now."""

    def add_one() -> Any:
        return shared.run(ADD_ONE, [key]) if scripted else run(shared, "INCR", key)

    assert add_one() == 1
    before = run(shared, "CLIENT ID")
    raw.execute_command("REPLICAOF", "127.0.0.1", "1")
    try:
        with pytest.raises(LedgerUnavailable, match=r"READONLY|ReadOnly"):
            add_one()
    finally:
        raw.execute_command("REPLICAOF", "NO", "ONE")
    assert add_one() == 2
    assert run(shared, "CLIENT ID") != before


def test_a_server_that_is_not_there() -> None:
    with closing(SharedRedis("redis://127.0.0.1:1/0", 1.0)) as shared:
        for _ in range(2):
            with pytest.raises(
                LedgerUnavailable,
                match=r"^Redis: ConnectionError at 127.0.0.1:1: Connection refused$",
            ):
                run(shared, "PING")


_FORKING = """
import os, sys, threading
from notify.stores.redis.connection import Command
from notify.stores.redis.connection import SharedRedis
shared = SharedRedis(sys.argv[1], 5.0)
def run(*words):
    command = Command(*words)
    shared.execute(command)
    return command.reply
print(run("CLIENT ID"), flush=True)
# Another thread waits for an answer meanwhile, and has the turn.
threading.Thread(target=run, args=("BLPOP", "nothing", 2)).start()
while not shared.client.info("clients")["blocked_clients"]:
    pass
child = os.fork()
for _ in range(20):
    assert run("ECHO", os.getpid()) == str(os.getpid())
if child:
    os.waitpid(child, 0)
print(run("CLIENT ID"), flush=True)
"""


def test_a_forked_process_makes_its_own_connection(redis_url: str) -> None:
    arguments = [sys.executable, "-c", _FORKING, redis_url]
    done = subprocess.run(arguments, capture_output=True, text=True, timeout=60, check=True)
    before, in_the_child, afterwards = done.stdout.split()
    assert before == afterwards != in_the_child


def test_it_can_be_used_after_it_was_closed(shared: SharedRedis) -> None:
    run(shared, "PING")
    shared.close()
    shared.close()
    assert run(shared, "ECHO", "fine") == "fine"


def test_what_cannot_be_sent_harms_nobody(shared: SharedRedis, pool: ThreadPoolExecutor) -> None:
    """Nor those whose commands would have gone with it."""

    def work(n: int) -> bool:
        if n % 10:
            return bool(run(shared, "ECHO", n) == str(n))
        with pytest.raises(UnicodeEncodeError):
            run(shared, "ECHO", "\udcff")
        return True

    assert all(pool.map(work, range(500)))


@pytest.mark.parametrize("value", [None, True])
def test_what_is_no_value_of_redis_is_refused_before_it_is_sent(
    value: object, shared: SharedRedis
) -> None:
    with pytest.raises(LedgerUnavailable, match="Redis: DataError"), translated(shared.client):
        shared.client.set("x", value)  # type: ignore[arg-type]


def test_what_is_no_text_breaks_nothing(shared: SharedRedis) -> None:
    assert run(shared, "ECHO", b"\xff\xfe") == "\ufffd\ufffd"


def test_what_is_no_text_can_be_read_and_written_back(redis_url: str) -> None:
    """Somebody else's names: whoever finds one must be able to ask for it, and remove it."""
    name = f"t{uuid4().hex[:8]}".encode() + b"\xff"
    with open_redis(redis_url, 2.0, errors="surrogateescape") as client:
        client.set(name, b"\xfe")
        (found,) = client.keys(name[:-1] + b"*")
        assert found == name.decode(errors="surrogateescape")
        assert client.get(found) == "\udcfe"
        assert client.delete(found) == 1


def greeting(then: Callable[[socket.socket], None]) -> Callable[[socket.socket], None]:
    """Lets the library greet as it likes, until the first PING."""

    def serve(connection: socket.socket) -> None:
        while (heard := connection.recv(65536)) and b"PING" not in heard:
            connection.sendall(b"+OK\r\n" * heard.count(b"*"))
        then(connection)

    return serve


def cut_off(connection: socket.socket) -> None:
    connection.sendall(b"$10\r\nabc")


def another_protocol(connection: socket.socket) -> None:
    connection.sendall(b"HTTP/1.1 400\r\n\r\n")


@pytest.mark.budgeted
@pytest.mark.parametrize(
    ("then", "error"),
    [
        (reading, "TimeoutError"),
        (cut_off, "ConnectionError"),
        (another_protocol, "InvalidResponse"),
    ],
)
def test_a_server_that_does_not_answer_as_redis_does(
    then: Callable[[socket.socket], None], error: str
) -> None:
    with (
        Peer(greeting(then)) as peer,
        closing(SharedRedis(f"redis://127.0.0.1:{peer.port}", 0.3)) as shared,
    ):
        started = time.monotonic()
        with pytest.raises(LedgerUnavailable, match=f"^Redis: {error}( at [0-9.:]+)?$"):
            run(shared, "PING")
        check_budget(time.monotonic() - started, 3)


def test_who_reads_nothing_does_not_hold_the_sender() -> None:
    done = threading.Event()

    def deaf(_: socket.socket) -> None:
        done.wait(20)

    with (
        Peer(greeting(deaf)) as peer,
        closing(SharedRedis(f"redis://127.0.0.1:{peer.port}", 0.3)) as shared,
    ):
        with pytest.raises(LedgerUnavailable, match=r"^Redis: TimeoutError$"):
            shared.execute(Command("PING"), Command("ECHO", "x" * 50_000_000))
        done.set()


def test_tls_works_and_keeps_to_the_time(redis_url: str, tmp_path: Path) -> None:
    silent = threading.Event()
    address = urlsplit(redis_url)

    def relay(connection: socket.socket) -> None:
        with (
            suppress(OSError),
            socket.create_connection((address.hostname, address.port)) as server,
        ):
            while heard := connection.recv(65536):
                server.sendall(heard)
                answer = server.recv(65536)
                if not silent.is_set():
                    connection.sendall(answer)

    certificate = make_certificate(tmp_path)
    with Peer(relay, server_side(*certificate)) as peer:
        login = address.netloc.rpartition("@")[0]
        url = f"rediss://{login}@127.0.0.1:{peer.port}/0?ssl_ca_certs={certificate[0]}"
        with closing(SharedRedis(url, 0.5)) as shared:
            assert run(shared, "ECHO", "fine") == "fine"
            silent.set()
            with pytest.raises(LedgerUnavailable, match=r"^Redis: TimeoutError$"):
                run(shared, "PING")
