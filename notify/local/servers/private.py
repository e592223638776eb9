"""The RabbitMQ and Redis to use: private ones that end with their owner, or given ones."""

import errno
import fcntl
import os
import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from notify.errors import Unavailable
from notify.local.servers.process import ServerProcess
from notify.local.servers.programs import (
    IDENTITY_FILE,
    QUICK_STATISTICS_MS,
    Identity,
    epmd_program,
    find_executables,
    rabbitmq_program,
    redis_program,
)

BROKER_URLS = "NOTIFY_BROKER_URLS"
MANAGEMENT_URL = "NOTIFY_MANAGEMENT_URL"
BROKER_MANAGEMENT_URL = "NOTIFY_BROKER_MANAGEMENT_URL"
REDIS_URL = "NOTIFY_REDIS_URL"
MANAGEMENT_PORT = 15672

MIN_FREE_MB = 300
# Longer than the five seconds that servers get to stop after their owner was killed.
LOCK_TIMEOUT = 8.0


@dataclass(frozen=True, kw_only=True)
class Servers:
    """URLs of a RabbitMQ and a Redis; empty for one that is not there."""

    broker_urls: tuple[str, ...]
    management_url: str
    redis_url: str

    def environment(self) -> dict[str, str]:
        """The variables that lead another process to these servers."""
        return {
            BROKER_URLS: ",".join(self.broker_urls),
            MANAGEMENT_URL: self.management_url,
            REDIS_URL: self.redis_url,
        }


class PrivateServers:
    """A RabbitMQ node and a Redis on free loopback ports, as a context manager.

    The ports stay the same over a restart, and from run to run where they are still free.
    ``fresh`` starts from nothing; as the data is then worth nothing afterwards either, such
    servers are killed at the end, not stopped in order (which takes RabbitMQ six seconds).
    ``advanced`` is the text of RabbitMQ's ``advanced.config``, and ``statistics_ms`` the interval
    at which it collects statistics.
    """

    def __init__(
        self,
        directory: Path,
        *,
        progress: Callable[[str], None] = lambda _: None,
        rabbitmq: bool = True,
        redis: bool = True,
        fresh: bool = False,
        advanced: str = "",
        statistics_ms: int = QUICK_STATISTICS_MS,
    ) -> None:
        self.directory = directory.absolute()
        self._progress = progress
        self._wanted = {"rabbitmq": rabbitmq, "redis": redis}
        self._fresh = fresh
        self._advanced = advanced
        self._statistics_ms = statistics_ms
        self._resources = ExitStack()
        self._epmd: ServerProcess | None = None
        self._broker: ServerProcess | None = None
        self._redis: ServerProcess | None = None

    def __enter__(self) -> Servers:
        """Starts the servers. Raises ``Unavailable`` with one line that says what is wrong."""
        try:
            with ExitStack() as starting:
                servers = self._start(starting)
                self._resources = starting.pop_all()
        except OSError as error:
            reason = "the disk is full" if error.errno == errno.ENOSPC else str(error)
            raise Unavailable(f"cannot run servers in {self.directory}: {reason}") from error
        return servers

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    @property
    def pids(self) -> list[int]:
        """The processes that were started; each may have more below it."""
        running = filter(None, (self._epmd, self._broker, self._redis))
        return [server.pid for server in running]

    @property
    def broker_pid(self) -> int:
        return _require(self._broker).pid

    @property
    def redis_pid(self) -> int:
        return _require(self._redis).pid

    def start_broker(self) -> None:
        self._launch(_require(self._broker))

    def stop_broker(self, *, kill: bool = False) -> None:
        _require(self._broker).stop(kill=kill)

    def restart_broker(self, *, kill: bool = False) -> None:
        self.stop_broker(kill=kill)
        self.start_broker()

    def replace_broker(self) -> None:
        """Kills RabbitMQ, and starts it without its data."""
        self.stop_broker(kill=True)
        shutil.rmtree(self.directory / "rabbitmq" / "data")
        self.start_broker()

    def replace_redis(self, snapshot: Path | None) -> None:
        """Kills Redis, and starts it from a snapshot, or empty."""
        self.stop_redis(kill=True)
        folder = self.directory / "redis"
        for each in folder.glob("appendonly*"):
            shutil.rmtree(each) if each.is_dir() else each.unlink()
        if snapshot:
            shutil.copyfile(snapshot, folder / "appendonly.aof")
        self.start_redis()

    def start_redis(self) -> None:
        self._launch(_require(self._redis))

    def stop_redis(self, *, kill: bool = False) -> None:
        _require(self._redis).stop(kill=kill)

    def restart_redis(self, *, kill: bool = False) -> None:
        self.stop_redis(kill=kill)
        self.start_redis()

    def _start(self, resources: ExitStack) -> Servers:
        found = find_executables(**self._wanted)
        lock = resources.enter_context(lock_directory(self.directory))
        rabbitmq, redis = self.directory / "rabbitmq", self.directory / "redis"
        if self._fresh:
            (self.directory / IDENTITY_FILE).unlink(missing_ok=True)
            shutil.rmtree(rabbitmq, ignore_errors=True)
            shutil.rmtree(redis, ignore_errors=True)
        free = shutil.disk_usage(self.directory).free // 1_000_000
        if free < MIN_FREE_MB:
            raise Unavailable(
                f"only {free} MB free in {self.directory}; RabbitMQ and Redis need {MIN_FREE_MB} MB"
            )

        identity = Identity.load_or_create(self.directory)
        if found.rabbitmq and found.epmd:
            self._epmd = ServerProcess(epmd_program(found.epmd, rabbitmq / "epmd", identity), lock)
            node = rabbitmq_program(
                found.rabbitmq, rabbitmq, identity, self._advanced, self._statistics_ms
            )
            self._broker = ServerProcess(node, lock)
        if found.redis:
            self._redis = ServerProcess(redis_program(found.redis, redis, identity), lock)

        resources.callback(self._stop)
        if self._epmd:  # the broker registers with it, so it comes first
            self._epmd.start()
            self._epmd.wait_until_ready()
        self._launch(*filter(None, (self._redis, self._broker)))
        return Servers(
            broker_urls=(identity.broker_url,) if self._broker else (),
            management_url=identity.management_url if self._broker else "",
            redis_url=identity.redis_url if self._redis else "",
        )

    def _launch(self, *servers: ServerProcess) -> None:
        """Starts the servers side by side and waits for them; if one fails, stops them all."""
        started = time.monotonic()
        with ExitStack() as undo:
            for server in servers:
                self._progress(f"{server.name}: starting")
                server.start()
                undo.callback(server.stop)
            for server in servers:
                server.wait_until_ready()
                self._progress(f"{server.name}: ready after {time.monotonic() - started:.1f} s")
            undo.pop_all()

    def _stop(self) -> None:
        """Stops RabbitMQ and Redis side by side; then epmd, which the node needs to its end."""
        running = [server for server in (self._broker, self._redis) if server]
        if not self._fresh:
            self._progress("stopping " + " and ".join(server.name for server in running))
            for server in running:
                server.ask_to_stop()
        for server in filter(None, (*running, self._epmd)):
            server.stop(kill=self._fresh)


def _require(server: ServerProcess | None) -> ServerProcess:
    if server is None:
        raise ValueError("this server was not asked for")
    return server


@contextmanager
def lock_directory(directory: Path) -> Iterator[int]:
    """Locks a data directory, and yields the lock's descriptor for the servers' tethers to share.

    A directory whose owner was killed thus stays locked until its servers are gone, and two
    servers never work on the same files.
    """
    directory.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(directory / "lock", os.O_RDWR | os.O_CREAT, 0o600)
    deadline = time.monotonic() + LOCK_TIMEOUT
    try:
        while True:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > deadline:
                    reason = "its servers are already running for another process"
                    raise Unavailable(f"{directory} is in use: {reason}") from None
            time.sleep(0.1)
        yield descriptor
    finally:
        os.close(descriptor)


def servers_from_environment(environ: Mapping[str, str] | None = None) -> Servers | None:
    """The servers that the environment names, if it names both a broker and a Redis."""
    values = os.environ if environ is None else environ
    urls = tuple(filter(None, map(str.strip, values.get(BROKER_URLS, "").split(","))))
    redis = values.get(REDIS_URL, "").strip()
    if not (urls and redis):
        return None
    management = values.get(MANAGEMENT_URL) or values.get(BROKER_MANAGEMENT_URL, "")
    return Servers(
        broker_urls=urls,
        management_url=management.strip() or _guess_management_url(urls[0]),
        redis_url=redis,
    )


def _guess_management_url(broker_url: str) -> str:
    """The same host and login, on the port where RabbitMQ's management API usually is."""
    login, _, address = urlsplit(broker_url).netloc.rpartition("@")
    host = address if address.endswith("]") else address.rpartition(":")[0] or address
    return f"http://{login or 'guest:guest'}@{host}:{MANAGEMENT_PORT}"
