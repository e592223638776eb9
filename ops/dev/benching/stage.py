"""Everything that a benchmark needs, started once: servers, the gateway, the mail server."""

import platform
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import redis
import requests

from benching.brokers import purge
from benching.checkouts import HERE, Checkout
from benching.gateway import Gateway
from benching.mailsink import MailSink
from benching.meters import family
from benching.ours import CHANNELS, Ours
from benching.saying import say
from benching.sizes import Sizes
from benching.waiting import until
from notify.core.notification import PRIORITIES
from notify.local.servers import PrivateServers, Servers
from notify.local.servers.ports import choose, reserve
from notify.local.servers.programs import USUAL_STATISTICS_MS
from notify.stores.redis.connection import online_replicas

VHOST: Final = "bench"
PEERS: Final = "peers"
QUEUE: Final = "notify.sms.normal"
# Without a worker there is a backlog, so the API puts most SMS into the second queue.
POSTED_TO: Final = (QUEUE, "notify.sms.bulk")
MAILS: Final = "notify.email.normal"
# Processes count on from their first port; a second of a kind is 20 further on.
_PORTS: Final = 40


@dataclass
class Stage:
    """Where it is measured, and how much."""

    sizes: Sizes
    checkout: Checkout
    folder: Path
    servers: Servers
    private: PrivateServers
    gateway: Gateway
    sink: MailSink
    _made: int = field(default=0, init=False)

    def vhost(self, name: str = VHOST) -> str:
        return self.servers.broker_urls[0].rpartition("/")[0] + f"/{name}"

    @cached_property
    def url(self) -> str:
        """The virtual host of ours, with all that is declared in it."""
        self.ours(concurrency=1).declare()
        return self.vhost()

    @cached_property
    def peers_url(self) -> str:
        """The same queues in a virtual host where peers may declare more."""
        ours = self.ours(concurrency=1)
        ours.environ["NOTIFY_BROKER_URLS"] = self.vhost(PEERS)
        ours.declare()
        return self.vhost(PEERS)

    def ours(self, *, concurrency: int | None, checkout: Checkout | None = None) -> Ours:
        """Notify with a configuration of its own. Another ``checkout`` also uses these servers."""
        self._made += 1
        with ExitStack() as held:
            first_port = reserve(0, _PORTS, held)
        environ = self.servers.environment() | {
            "NOTIFY_BROKER_URLS": self.vhost(),
            "NOTIFY_SANDBOX_HTTP": self.gateway.url(),
            "NOTIFY_SANDBOX_SMTP_PORT": str(self.sink.port),
            "NOTIFY_METRICS_FIRST_PORT": str(first_port),
        }
        folder = self.folder / f"ours-{self._made}"
        return Ours(checkout or self.checkout, folder, environ, concurrency=concurrency)

    def reset(self) -> None:
        """Removes what an earlier scenario has left, even if it failed."""
        purge(self.url, *(f"notify.{name}.{each}" for name in CHANNELS for each in PRIORITIES))
        self.redis.flushall()

    @contextmanager
    def replica(self) -> Iterator[None]:
        """Runs a replica of Redis, which workers find and wait for by themselves."""
        primary = urlsplit(self.servers.redis_url)
        self.redis.config_set("repl-diskless-sync-delay", 0)
        with (
            PrivateServers(self.new_file("replica"), rabbitmq=False, fresh=True) as second,
            redis.Redis.from_url(second.redis_url) as replica,
        ):
            replica.config_set("masterauth", primary.password or "")
            replica.replicaof(primary.hostname, primary.port)
            until(lambda: online_replicas(self.redis.info("replication")), "the replica", 30)
            yield
        until(lambda: not online_replicas(self.redis.info("replication")), "its end", 30)

    def new_file(self, name: str) -> Path:
        self._made += 1
        return self.folder / f"{self._made}-{name}"

    @cached_property
    def redis(self) -> Any:
        return redis.Redis.from_url(self.servers.redis_url, socket_timeout=120)

    @property
    def broker_pids(self) -> list[int]:
        return family([self.private.broker_pid])

    @property
    def redis_pids(self) -> list[int]:
        return family([self.private.redis_pid])

    def machine(self) -> dict[str, str]:
        """What it was measured on."""
        broker = requests.get(f"{self.servers.management_url}/api/overview", timeout=10).json()
        models = [
            line.partition(":")[2].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ]
        return {
            "processors": f"{len(models)} x {models[0] if models else platform.machine()}",
            "system": platform.platform(),
            "python": platform.python_version(),
            "rabbitmq": str(broker["rabbitmq_version"]),
            "redis": str(self.redis.info("server")["redis_version"]),
        }


@contextmanager
def stage(sizes: Sizes, checkout: Checkout = HERE) -> Iterator[Stage]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="notify-bench-")))
        # The mail server's user must get to its file.
        folder.chmod(0o755)
        ports = choose(["gateway", "mail"])
        private = PrivateServers(
            folder / "servers", progress=say, fresh=True, statistics_ms=USUAL_STATISTICS_MS
        )
        yield Stage(
            sizes=sizes,
            checkout=checkout,
            folder=folder,
            private=private,
            servers=stack.enter_context(private),
            gateway=stack.enter_context(Gateway(folder / "gateway", ports["gateway"])),
            sink=stack.enter_context(MailSink(folder / "mail", ports["mail"])),
        )
