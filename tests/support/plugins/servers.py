"""Real RabbitMQ and Redis servers, started when the first test asks for them.

Starting RabbitMQ takes several seconds of CPU time, so all pytest processes share one node, and
each test has its own virtual host on it. A test that stops or disturbs the node gets a private one.
Redis starts at once, so each pytest process has its own.
"""

import os
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from multiprocessing.connection import Client, Listener
from pathlib import Path

import pytest

from notify.errors import Unavailable
from notify.local.servers import PrivateServers, Servers, programs, servers_from_environment
from notify_drills.shards import PrivateCluster
from tests.support.plugins.scheduling import needs_private_broker

# Several nodes share the machine: each gets one scheduler, which is not bound to a processor.
programs.ERLANG_FLAGS += " +S 1:1 +stbt u"

ON_CLUSTER = bool(os.environ.get("NOTIFY_TEST_CLUSTER"))
"""Set by ``ops/test --cluster``."""

_ADDRESS = pytest.StashKey[str]()
_private_broker: list[tuple[PrivateServers, Servers]] = []
_private_resources = ExitStack()


class SharedBroker:
    """Runs in the main pytest process, which outlives the others, and starts a node on request."""

    def __init__(self) -> None:
        self._resources = ExitStack()
        self._listener = self._resources.enter_context(Listener())
        self.address = self._listener.address
        self._starting = threading.Lock()
        threading.Thread(target=self._serve, name="shared broker", daemon=True).start()

    def _serve(self) -> None:
        started = None
        with suppress(OSError):  # The listener was closed.
            while True:
                with self._listener.accept() as connection, self._starting:
                    started = started or self._start()
                    connection.send(started)

    def _start(self) -> Servers | str:
        """Returns the node's URLs, or the reason why it did not start."""
        directory = self._resources.enter_context(tempfile.TemporaryDirectory(prefix="rabbitmq-"))
        try:
            node = PrivateServers(Path(directory), redis=False, fresh=True)
            started = self._resources.enter_context(node)
        except Unavailable as error:
            return str(error)
        # Linux shares the processors equally among sessions, and this one serves all the others.
        # Only root may raise its share.
        with suppress(OSError):
            Path(f"/proc/{node.broker_pid}/autogroup").write_text("-7")
        return started

    def close(self) -> None:
        with self._starting:
            self._resources.close()


def pytest_configure(config: pytest.Config) -> None:
    config.add_cleanup(_private_resources.close)
    if hasattr(config, "workerinput"):
        config.stash[_ADDRESS] = config.workerinput["shared_broker"]
        return
    broker = SharedBroker()
    config.add_cleanup(broker.close)
    config.stash[_ADDRESS] = broker.address


def pytest_configure_node(node) -> None:
    node.workerinput["shared_broker"] = node.config.stash[_ADDRESS]


def _skip_if_given() -> None:
    if servers_from_environment():
        pytest.skip("the environment names the servers, and tests must not disturb those")


@pytest.fixture(scope="session")
def _own_redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[PrivateServers, str]]:
    owner = PrivateServers(tmp_path_factory.mktemp("redis"), rabbitmq=False, fresh=True)
    with owner as started:
        yield owner, started.redis_url


@pytest.fixture(scope="session")
def redis_url(request: pytest.FixtureRequest) -> str:
    """Redis alone, for tests that need no RabbitMQ."""
    given = servers_from_environment()
    return given.redis_url if given else request.getfixturevalue("_own_redis")[1]


@pytest.fixture(scope="session")
def redis_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PrivateCluster]:
    """Three primaries without replicas. A test that disturbs one must repair it."""
    with PrivateCluster(tmp_path_factory.mktemp("cluster"), replicated=False) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def cluster_url(request: pytest.FixtureRequest) -> str | None:
    """Where the ledgers of ``driver`` and ``deployment`` are, if not at ``redis_url``."""
    return request.getfixturevalue("redis_cluster").url if ON_CLUSTER else None


@pytest.fixture
def restartable_redis(request: pytest.FixtureRequest) -> PrivateServers:
    """Controls the Redis at ``redis_url``, for tests that stop or reconfigure it."""
    _skip_if_given()
    return request.getfixturevalue("_own_redis")[0]


@pytest.fixture(scope="session")
def servers(pytestconfig: pytest.Config, redis_url: str) -> Servers:
    """The shared RabbitMQ node, and this process's Redis."""
    if given := servers_from_environment():
        return given
    with Client(pytestconfig.stash[_ADDRESS]) as connection:
        broker = connection.recv()
    if isinstance(broker, str):
        raise Unavailable(broker)
    return replace(broker, redis_url=redis_url)


@pytest.fixture
def private_broker(
    tmp_path_factory: pytest.TempPathFactory, redis_url: str
) -> tuple[PrivateServers, Servers]:
    """A RabbitMQ node for this process alone: its controls, and its URLs with that of Redis."""
    _skip_if_given()
    if not _private_broker:
        owner = PrivateServers(tmp_path_factory.mktemp("rabbitmq"), redis=False, fresh=True)
        started = _private_resources.enter_context(owner)
        _private_broker.append((owner, replace(started, redis_url=redis_url)))
        _private_resources.callback(_private_broker.clear)
    return _private_broker[0]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(nextitem: pytest.Item | None) -> Iterator[None]:
    """Stops the private node after its last test, because an idle node slows down the others."""
    try:
        return (yield)
    finally:
        if not needs_private_broker(nextitem):
            _private_resources.close()


@pytest.fixture
def restartable(private_broker: tuple[PrivateServers, Servers]) -> PrivateServers:
    """Controls a private RabbitMQ node. The test's ``vhost`` and deployments are on that node."""
    return private_broker[0]
