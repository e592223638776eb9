"""The processes of one machine, and the environment that leads them to their servers."""

import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Self, TypeAlias
from urllib.parse import urlsplit, urlunsplit

from notify.config import WORKERS, Settings
from notify.config.shipped import DEFAULT_DIRECTORY, MAIN_FILE, shipped_config
from notify.errors import Unavailable
from notify.local.forks import NOTIFY, ForkedService
from notify.local.servers import Servers, servers_from_environment
from notify.local.servers.private import BROKER_MANAGEMENT_URL
from notify.local.servers.process import TetheredProcess
from notify.stores import Stores
from notify.stores.broker import consumers
from notify.stores.broker.management import Management
from notify.stores.broker.topology import DEAD, work_queue
from notify.stores.provision import declare_all
from notify.stores.redis.connection import Command, translated
from notify.testing.sandbox import Sandbox

_Process: TypeAlias = TetheredProcess | ForkedService

_START_SECONDS: Final = 90.0
_POLL_SECONDS: Final = 0.2
_WATCH_SECONDS: Final = 0.5
# As RestartSec in the units, but shorter: this machine has nothing else to do.
_RESTART_AFTER: Final = 1.0
ARCHIVE_PASSWORD: Final = ("NOTIFY_ARCHIVE_PASSWORD", "NOTIFY_ARCHIVE_PASSWORD_FILE")
# These describe the user's servers, and would keep a process from using private ones.
_OF_GIVEN_SERVERS: Final = (
    *("NOTIFY_BROKER_PASSWORD", "NOTIFY_BROKER_PASSWORD_FILE", "NOTIFY_MANAGEMENT_PASSWORD_FILE"),
    *("NOTIFY_BROKER_MANAGEMENT_PASSWORD", "NOTIFY_BROKER_MANAGEMENT_PASSWORD_FILE"),
    *("NOTIFY_REDIS_PASSWORD", "NOTIFY_REDIS_PASSWORD_FILE"),
    *("NOTIFY_REDIS_SENTINEL_PASSWORD", "NOTIFY_REDIS_SENTINEL_PASSWORD_FILE"),
    *("NOTIFY_REDIS_CLUSTER_PASSWORD", "NOTIFY_REDIS_CLUSTER_PASSWORD_FILE"),
    *("NOTIFY_REDIS_CLUSTER_URL", "NOTIFY_REDIS_DURABILITY", "NOTIFY_REDIS_REPLICAS"),
)


class Supervisor:
    """Runs commands while entered, and starts again what ends, as systemd would.

    Each start has a log of its own. Nothing outlives this program, even when it is killed.
    """

    def __init__(
        self,
        commands: Mapping[str, Sequence[str]],
        *,
        logs: Path,
        environ: Mapping[str, str],
        announce: Callable[[str], None],
        launch: type[_Process] = TetheredProcess,
    ) -> None:
        self._launch = launch
        self._commands = commands
        self._logs = logs
        self._environ = environ
        self._announce = announce
        self._lock = threading.Lock()
        self._running: dict[str, _Process] = {}
        self._starts = dict.fromkeys(commands, 0)
        self._due: dict[str, float] = {}
        self._paused = False
        self._stopping = threading.Event()
        self._watcher = threading.Thread(target=self._watch, name="supervisor", daemon=True)
        self.ended_by_themselves: list[str] = []

    def __enter__(self) -> Self:
        self._logs.mkdir(parents=True, exist_ok=True)
        for name in self._commands:
            for log in self._logs.glob(f"{name}.*.log"):
                log.unlink()
        try:
            for name in self._commands:
                self._start(name)
        except BaseException:
            self._stop_all()
            raise
        self._watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self, *, kill: bool = False) -> None:
        """Ends all processes without a restart, in order or by SIGKILL. Safe to repeat."""
        self._stopping.set()
        self._watcher.join()
        if kill:
            for process in self._running.values():
                process.kill()
        self._stop_all()

    def kill(self, name: str) -> float:
        """Kills a process and starts a new one at once; returns the time when the old one ended."""
        with self._lock:
            self._running[name].kill()
            gone = time.time()
            self._start(name)
        return gone

    def suspend(self, *names: str, kill: bool = False) -> None:
        """Ends these processes, or all, until ``resume``."""
        with self._lock:
            ending = [self._running.pop(name) for name in names or [*self._running]]
        for process in ending:
            process.kill() if kill else process.ask_to_stop()
        for process in ending:
            process.stop()

    def resume(self, *names: str) -> None:
        """Starts these suspended processes, or all."""
        with self._lock:
            for name in names or self._commands.keys() - self._running.keys():
                self._start(name)

    @contextmanager
    def restarts_paused(self) -> Iterator[None]:
        """A process that ends by itself within this block is started again only after it."""
        self._paused = True
        try:
            yield
        finally:
            self._paused = False

    def _start(self, name: str) -> None:
        self._starts[name] += 1
        self._due.pop(name, None)
        log = self._logs / f"{name}.{self._starts[name]:04d}.log"
        self._running[name] = self._launch(
            self._commands[name], log=log, cwd=Path.cwd(), env=self._environ
        )

    def _watch(self) -> None:
        while not self._stopping.wait(_WATCH_SECONDS):
            with self._lock:
                for name, process in self._running.items():
                    if not process.alive():
                        self._restart_when_due(name, process)

    def _restart_when_due(self, name: str, process: _Process) -> None:
        due = self._due.get(name)
        if due is None:
            self._due[name] = time.monotonic() + _RESTART_AFTER
            self.ended_by_themselves.append(process.log.name)
            self._announce(f"{name}: exited unexpectedly; see {process.log.name}")
        elif time.monotonic() >= due and not self._paused:
            process.abandon()
            self._start(name)

    def _stop_all(self) -> None:
        for process in self._running.values():
            process.ask_to_stop()
        for process in self._running.values():
            process.stop()


def commands() -> dict[str, list[str]]:
    """Every process of a small site by name: two workers, the archiver, the beat."""
    workers = {worker: notify("worker", worker) for worker in WORKERS}
    return workers | {"archiver": notify("archiver"), "beat": notify("beat")}


def notify(*arguments: str) -> list[str]:
    return [*NOTIFY, *arguments]


def api_with_viewer(sandbox: Sandbox) -> list[str]:
    """``notify api``, with a page in its console that shows what this sandbox receives."""
    return notify("api", "--sandbox-viewer", sandbox.http_url)


def environment(servers: Servers, sandbox: Sandbox, data: Path, name: str) -> dict[str, str]:
    """Our own environment, with ``servers``, ``sandbox``, and an archive below ``data``.

    ``name`` becomes the virtual host and the prefix of the keys in Redis: on servers that
    are in use for something else, nothing of theirs is touched.
    """
    urls = (urlunsplit(urlsplit(url)._replace(path=f"/{name}")) for url in servers.broker_urls)
    own = {
        "NOTIFY_BROKER_URLS": ",".join(urls),
        "NOTIFY_REDIS_PREFIX": name,
        "NOTIFY_ARCHIVE_URL": f"sqlite:///{data.absolute() / 'archive.sqlite3'}",
        "NOTIFY_SANDBOX_HTTP": sandbox.http_url,
        "NOTIFY_SANDBOX_SMTP_PORT": str(sandbox.smtp_port),
        # The sandbox is on this machine, where webhooks do not go unless they are told to.
        "NOTIFY_WEBHOOK_ALLOW": "127.0.0.0/8,::1/128",
    }
    # A terminal may have the addresses of another run, which this one must not use.
    foreign = ("NOTIFY_RECEIPTS_", "NOTIFY_API_LISTEN", "NOTIFY_CONSOLE_LISTEN")
    inherited = {key: value for key, value in os.environ.items() if not key.startswith(foreign)}
    inherited |= switched_off(BROKER_MANAGEMENT_URL, *ARCHIVE_PASSWORD)
    if servers != servers_from_environment():
        inherited |= switched_off(*_OF_GIVEN_SERVERS)
    return inherited | servers.environment() | own


def switched_off(*names: str) -> dict[str, str]:
    """Overrides those of our variables that are set. An empty variable counts as unset."""
    return {name: "" for name in names if name in os.environ}


@contextmanager
def own_virtual_host(settings: Settings) -> Iterator[None]:
    """Declares everything in a virtual host that is empty at the start and gone at the end.

    It also deletes the keys that an earlier run has left in Redis, such as suppressions. Only for
    a virtual host and a prefix of our own: the servers may be in use for something else.
    """
    with Stores(settings) as stores, translated(stores.redis.client):
        redis = stores.redis
        for key in redis.client.scan_iter(f"{settings.redis.prefix}:*", count=1000):
            redis.client.unlink(key)
        partitions = stores.ledger.partitions
        for own in partitions.by_shard().values() if partitions.cluster else ():
            for page in partitions.scan(own, "*"):
                partitions.execute(*(e.own(Command("UNLINK", *keys)) for e, keys in page.items()))
    api = Management(settings.broker)
    api.delete_virtual_host()
    declare_all(settings)
    yield
    api.delete_virtual_host()


def count_consumers(settings: Settings) -> dict[str, int]:
    """The consumers of each work queue and of the dead letters. Raises ``BrokerUnavailable``."""
    wanted = [DEAD, *(work_queue(*pair) for pair in settings.queues())]
    return consumers(settings.broker, wanted)


def wait_until_consumed(settings: Settings) -> None:
    """Returns when every queue has its consumer; ``Unavailable`` names those without one."""
    deadline = time.monotonic() + _START_SECONDS
    while time.monotonic() < deadline:
        counts = count_consumers(settings)
        if all(counts.values()):
            return
        time.sleep(_POLL_SECONDS)
    without = ", ".join(name for name, count in counts.items() if not count)
    raise Unavailable(f"no consumer on {without}; see the logs")


def find_config(environ: Mapping[str, str]) -> Path:
    """The configuration to use: ``NOTIFY_CONFIG``, ``./config``, or the shipped one."""
    given = environ.get("NOTIFY_CONFIG")
    if given:
        return Path(given)
    # Many projects have a directory "config" of their own.
    is_ours = any((DEFAULT_DIRECTORY / name).exists() for name in (MAIN_FILE, "channels"))
    return DEFAULT_DIRECTORY if is_ours else shipped_config()
