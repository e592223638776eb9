"""Fixtures for all tests: virtual hosts, archives, the sandbox and deployments."""

import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from hypothesis import settings

# Failed assertions in helpers show their values too. This must precede the helpers' imports.
# ruff: noqa: E402
pytest.register_assert_rewrite("tests")

from notify.core.time.clock import SITE_CLOCK, SiteClock
from notify.local.second_terminal import forget_earlier_run
from notify.runtime.loop.runner import EventLoop
from notify.stores.broker.topology import Topology
from notify.testing.sandbox import Sandbox
from tests.support.archive.postgres import PostgresServer
from tests.support.deployment import Deployment, new_archive
from tests.support.looping import closing_transfers
from tests.support.rabbitmq.vhost_pool import Loan, VhostPool
from tests.support.rabbitmq.vhosts import Vhost, new_vhost

pytest_plugins = [
    "tests.support.plugins.budgets",
    "tests.support.plugins.caches",
    "tests.support.plugins.capabilities",
    "tests.support.plugins.collecting",
    "tests.support.plugins.costs",
    "tests.support.plugins.garbage",
    "tests.support.plugins.hangs",
    "tests.support.plugins.proofs",
    "tests.support.plugins.retries",
    "tests.support.plugins.scheduling",
    "tests.support.plugins.selecting",
    "tests.support.plugins.servers",
    "tests.support.plugins.tls_leak",
    "tests.support.plugins.unit",
]
_POOL = pytest.StashKey[VhostPool]()

# A shell ignores SIGINT and SIGQUIT for what it starts in the background, and nohup ignores SIGHUP.
# Our processes would inherit that, but no handler. With an empty one, pytest still survives these.
signal.signal(signal.SIGINT, signal.default_int_handler)
for _number in (signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM):
    if signal.getsignal(_number) is signal.SIG_IGN:
        signal.signal(_number, lambda *_: None)
# In a terminal that has loaded var/up/env, the tests would otherwise use the servers of ops/up.
forget_earlier_run()
# Containers often forbid bytecode: then every process of every test compiles all of Notify anew.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
# How long an example takes says how busy the machine is.
settings.register_profile("notify", deadline=None)
settings.load_profile("notify")


def pytest_configure(config: pytest.Config) -> None:
    """Linux shares the processors among sessions (autogroup), and each server has one. In a single
    session, all of xdist's processes together would get no more than one server."""
    if hasattr(config, "workerinput"):
        os.setsid()


@pytest.fixture
def loop() -> Iterator[EventLoop]:
    """A worker's event loop; ``support/looping.py`` runs functions on it."""
    with closing(EventLoop()) as running, closing_transfers(running):
        yield running


@pytest.fixture(autouse=True)
def logging_as_before() -> Iterator[None]:
    """A command that a test calls in this process sets up logging, also for the tests after it."""
    root = logging.getLogger()
    levels = {
        logger: logger.level
        for logger in [root, *root.manager.loggerDict.values()]
        if isinstance(logger, logging.Logger)
    }
    handlers = list(root.handlers)
    yield
    root.handlers[:] = [each for each in root.handlers if each in handlers]
    for logger, level in levels.items():
        if logger.level != level:  # setting one level visits every logger
            logger.setLevel(level)


@pytest.fixture
def vhost(request: pytest.FixtureRequest) -> Iterator[Vhost]:
    """A new virtual host, which is on the private node if the test uses ``restartable``."""
    if "restartable" in request.fixturenames:
        node, servers = request.getfixturevalue("private_broker")
        opening = new_vhost(servers, node)
    else:
        opening = new_vhost(request.getfixturevalue("servers"))
    with opening as opened:
        yield opened


@pytest.fixture(scope="session")
def _vhost_pool(pytestconfig: pytest.Config) -> Iterator[VhostPool]:
    with closing(VhostPool()) as pytestconfig.stash[_POOL]:
        yield pytestconfig.stash[_POOL]


def pytest_runtest_setup(item: pytest.Item) -> None:
    if pool := item.config.stash.get(_POOL, None):
        pool.delete_idle()


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    with closing(PostgresServer(cheap_logins=True)) as started:
        yield started


@pytest.fixture(params=["sqlite", "postgresql"])
def empty_url(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """A database of each kind without any table."""
    if request.param == "sqlite":
        yield f"sqlite:///{tmp_path}/new/directory/archive.sqlite3"
        return
    with request.getfixturevalue("postgres").database(empty=True) as url:
        yield url


@pytest.fixture(params=["sqlite", "postgresql"])
def archive_url(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """An archive of each kind of database; its tables are there already."""
    if request.param == "sqlite":
        yield new_archive(tmp_path)
        return
    with request.getfixturevalue("postgres").database() as url:
        yield url


@pytest.fixture
def sandbox() -> Iterator[Sandbox]:
    with Sandbox() as running:
        yield running


@pytest.fixture
def deploy(
    request: pytest.FixtureRequest, tmp_path: Path, sandbox: Sandbox, cluster_url: str | None
) -> Iterator[Callable[..., Deployment]]:
    """Makes a deployment with options for its configuration.

    A test's deployments share a virtual host. It comes from the pool, unless the test also uses
    ``vhost`` or ``restartable``.
    """
    if {"vhost", "restartable"}.isdisjoint(request.fixturenames):
        vhost, pool = None, request.getfixturevalue("_vhost_pool")
    else:
        vhost, pool = request.getfixturevalue("vhost"), None
    servers = vhost.servers if vhost else request.getfixturevalue("servers")
    made: list[Deployment] = []
    loan = None

    def borrow(topology: Topology) -> Loan:
        nonlocal vhost, loan
        loan = resources.enter_context(pool.lend(servers, topology))
        vhost = loan.vhost
        return loan

    def make(**options: Any) -> Deployment:
        deployment = Deployment(
            directory=tmp_path / f"deployment-{len(made)}",
            sandbox=sandbox,
            servers=options.pop("servers", servers),
            vhost_url=vhost.url if vhost else servers.broker_urls[0],
            borrow_vhost=None if vhost else borrow,
            prefix=f"t{uuid4().hex[:8]}",
            cluster_url=options.pop("cluster_url", cluster_url),
            options=options,
        )
        made.append(deployment)
        if loan:
            loan.record_declared()
        return deployment

    with ExitStack() as resources:
        yield make
        for deployment in made:
            deployment.close()


@pytest.fixture
def deployment(deploy: Callable[..., Deployment]) -> Deployment:
    return deploy()


@pytest.fixture(autouse=True)
def _clock_not_measured() -> None:
    """After an earlier test's measurement, the site's clock would ignore a patched time."""
    vars(SITE_CLOCK).update(vars(SiteClock()))


@pytest.fixture(autouse=True)
def _umask_as_before() -> Iterator[None]:
    """A command that a test calls in this process narrows the umask."""
    before = os.umask(0o022)
    os.umask(before)
    yield
    os.umask(before)


@pytest.fixture(autouse=True)
def _no_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """A developer's own NOTIFY_ variables must not reach a test, but for the servers."""
    kept = ("NOTIFY_BROKER_URLS", "NOTIFY_MANAGEMENT_URL", "NOTIFY_REDIS_URL")
    for name in list(os.environ):
        if name.startswith("NOTIFY_") and name not in (*kept, "NOTIFY_RABBITMQ_SERVER"):
            monkeypatch.delenv(name)
