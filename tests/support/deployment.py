"""A small deployment of its own for one test: virtual host, keys, archive, processes."""

import io
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing, redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache, cached_property
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

import pytest
import requests

from notify.cli import main
from notify.client import Client
from notify.config import BrokerSettings, Settings, load_settings
from notify.core.message import Envelope, encode
from notify.core.notification import Notification
from notify.local.servers import Servers
from notify.local.servers.ports import choose
from notify.stores import provision
from notify.stores.archive import DeadLetterStore
from notify.stores.broker import Publisher
from notify.stores.broker.management import Management
from notify.stores.broker.topology import Topology, direct_to_queue, work_queue
from notify.stores.ledger import Ledger, LedgerEntry
from notify.stores.redis import cluster
from notify.testing.sandbox import Sandbox
from tests.support.forking import Fork, run_python
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.vhost_pool import Loan
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[2]

MAIN = """
[broker]
retry_delays = {retry_delays}
heartbeat = {heartbeat}
confirm_timeout = "5s"
delivery_limit = {delivery_limit}
connect_timeout = "2s"
[redis]
prefix = "{prefix}"
timeout = "1s"
[log]
format = "json"
[metrics]
first_port = {metrics}
"""
CHANNEL = """
[queues.urgent]
concurrency = {concurrency}
[queues.normal]
concurrency = {concurrency}
{nice}
[retry]
first = "1s"
cap = "4s"
jitter = 0
[retry.give_up_after]
urgent = "{give_up_after}"
normal = "{give_up_after}"
[send]
deadline = "{deadline}"
unknown = "{unknown}"
{throttle}
"""
PROVIDERS = {
    "sms": (
        '[[providers]]\nname = "texts"\ntype = "profile"\n'
        'profile = "generic-http"\nvalues.url = "${NOTIFY_SANDBOX_HTTP}/sms"\n'
        "takes_idempotency_key = true\n"
    ),
    "email": (
        '[[providers]]\nname = "mails"\ntype = "smtp"\nhost = "127.0.0.1"\n'
        'port = "${NOTIFY_SANDBOX_SMTP_PORT}"\nsecurity = "none"\nsender = "notify@example.com"\n'
    ),
    "webhook": (
        '[[providers]]\nname = "hooks"\ntype = "profile"\n'
        'profile = "plain"\nallow = "${NOTIFY_WEBHOOK_ALLOW}"\n'
    ),
}


@cache
def _empty_archive() -> bytes:
    with TemporaryDirectory() as directory:
        with closing(DeadLetterStore(f"sqlite:///{directory}/archive")) as store:
            store.create()
        return Path(directory, "archive").read_bytes()


def new_archive(directory: Path) -> str:
    """The URL of an archive in SQLite: a copy of one whose tables were made once."""
    path = directory / "archive.sqlite3"
    path.touch(0o640)
    path.write_bytes(_empty_archive())
    return f"sqlite:///{path}"


class Process:
    """A ``notify`` process whose log is kept: a fork (``forking.py``), or a new interpreter.

    That runs the code in ``root``.
    """

    def __init__(
        self,
        arguments: Iterable[str],
        environ: Mapping[str, str],
        log: Path,
        *,
        fork: bool = True,
        python: str | Path = sys.executable,
        root: Path = ROOT,
        module: str = "notify",
    ) -> None:
        self.log = log
        self.popen: Fork | subprocess.Popen[bytes]
        program = ["-m", module, *arguments]
        if fork:
            self.popen = Fork(program, environ, stdout=log, stderr=log)
            return
        with log.open("ab") as output:
            self.popen = subprocess.Popen(
                [python, *program], env=environ, stdout=output, stderr=output, cwd=root
            )

    def text(self) -> str:
        return self.log.read_text(encoding="utf-8")

    def stop(self, seconds: float = 30.0) -> int:
        """SIGTERM, as systemd sends it; the exit code."""
        self.popen.send_signal(signal.SIGTERM)
        return self.popen.wait(seconds)

    def kill(self) -> None:
        self.popen.kill()
        self.popen.wait()


@dataclass
class Deployment:
    """What a test needs to publish, run processes, and look at what became of it."""

    directory: Path
    sandbox: Sandbox
    servers: Servers
    vhost_url: str
    prefix: str
    options: dict[str, Any] = field(default_factory=dict)
    cluster_url: str | None = None
    processes: list[Process] = field(default_factory=list)
    fork: bool = True
    """False makes each process a new interpreter, for tests of its imports or its memory."""
    borrow_vhost: Callable[[Topology], Loan] | None = None
    """Provides the virtual host in place of ``vhost_url``, once the topology is known."""

    def __post_init__(self) -> None:
        values: dict[str, Any] = {
            "retry_delays": [1, 2, 4],
            "delivery_limit": 10,
            "heartbeat": 10,
            "concurrency": 4,
            "give_up_after": "60s",
            "deadline": "5s",
            "unknown": "archive",
            "throttle": "",
            # On a busy machine, a nice worker would get next to no time beside the test itself.
            "nice": "nice = 0",
            "metrics": 0,
            "prefix": self.prefix,
        } | self.options
        providers = PROVIDERS | values.pop("providers", {})
        config = self.directory / "config"
        (config / "channels").mkdir(parents=True)
        (config / "notify.toml").write_text(MAIN.format(**values))
        for name, provider in providers.items():
            if provider:  # None: without that channel
                text = CHANNEL.format(**values) + provider
                if self.options.get("real_mail_server"):
                    text = text.replace("${NOTIFY_SANDBOX_SMTP_PORT}", str(self.sandbox.smtp_port))
                (config / "channels" / f"{name}.toml").write_text(text)
        self.environ = dict(os.environ) | self.servers.environment() | self._own(config)
        if self.cluster_url:
            self.environ["NOTIFY_REDIS_CLUSTER_URL"] = self.cluster_url
        self.settings: Settings = load_settings(environ=self.environ)
        loan = self.borrow_vhost and self.borrow_vhost(provision.wanted(self.settings))
        if loan:
            self.vhost_url = self.environ["NOTIFY_BROKER_URLS"] = loan.vhost.url
            self.settings = load_settings(environ=self.environ)
        if loan and loan.declared:
            self._record_topology()
        else:
            self.declare()
        redis = self.settings.redis
        self.ledger = Ledger(cluster.connect(redis), prefix=redis.prefix)
        self.store = DeadLetterStore(self.settings.archive.url)

    def declare(self) -> None:
        """Declares the topology. On a busy machine a new queue can take longer than a confirm."""
        patient = self.settings.broker.model_copy(update={"confirm_timeout": 60.0})
        provision.declare_all(self.settings.model_copy(update={"broker": patient}))

    def _record_topology(self) -> None:
        """Does only Redis's part of a declaration, for a topology that the pool has verified."""
        with patch.object(provision, "declare"), patch.object(Management, "set_policy"):
            self.declare()

    def _own(self, config: Path) -> dict[str, str]:
        # Nothing fails over to a sandbox, so with this option its mail server counts as a real one.
        smtp_port = 1 if self.options.get("real_mail_server") else self.sandbox.smtp_port
        return {
            "NOTIFY_CONFIG": str(config),
            "NOTIFY_BROKER_URLS": self.vhost_url,
            "NOTIFY_ARCHIVE_URL": new_archive(self.directory),
            "NOTIFY_SANDBOX_HTTP": self.sandbox.http_url,
            "NOTIFY_SANDBOX_SMTP_PORT": str(smtp_port),
            "NOTIFY_WEBHOOK_ALLOW": "127.0.0.0/8,::1/128",
        }

    def start(self, *arguments: str) -> Process:
        log = self.directory / f"{'-'.join(arguments).replace('/', '')}-{len(self.processes)}.log"
        process = Process(arguments, self.environ, log, fork=self.fork)
        self.processes.append(process)
        return process

    def worker(self, channel: str = "sms", priority: str = "normal") -> Process:
        """A worker that consumes already."""
        process = self.start("worker", channel, priority)
        self.until_logged(process, '"event":"ready"')
        return process

    def archiver(self) -> Process:
        process = self.start("archiver")
        self.until_logged(process, "archiver consuming")
        return process

    @cached_property
    def api_url(self) -> str:
        return f"http://127.0.0.1:{choose(['port'])['port']}"

    @cached_property
    def console_url(self) -> str:
        return f"http://127.0.0.1:{choose(['port'])['port']}"

    def api(self, *, console: bool = False) -> Process:
        """``notify api``, which answers at ``api_url`` already, and perhaps at ``console_url``."""
        self.environ["NOTIFY_API_LISTEN"] = urlsplit(self.api_url).netloc
        if console:
            self.environ["NOTIFY_CONSOLE_LISTEN"] = urlsplit(self.console_url).netloc
            main = Path(self.environ["NOTIFY_CONFIG"]) / "notify.toml"
            if "[console]" not in (text := main.read_text()):
                main.write_text(f'{text}\n[console]\nlogin = "none"\n')
        process = self.start("api")
        self.until_logged(process, '"event":"ready"')
        return process

    def api_key(self, name: str, *options: str) -> str:
        """A new key, by default for sending and reading. A running API knows it a moment later."""
        scopes = () if "--scope" in options else ("--scope", "send", "--scope", "read")
        created = self.cli("api-key", "create", name, *scopes, *options)
        assert created.returncode == 0, created.stderr
        return created.stdout.strip()

    def until_logged(self, process: Process, text: str, seconds: float = 30.0) -> None:
        def seen() -> bool:
            assert process.popen.poll() is None or text in process.text(), process.text()
            return text in process.text()

        eventually(seen, f"{text!r} in {process.log.name}", seconds)

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """A command that does something and ends. It runs in this process: another would first
        import everything, which costs more than most commands."""
        out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8") for _ in range(2))
        with (
            patch.dict(os.environ, self.environ, clear=True),
            redirect_stdout(out),
            redirect_stderr(err),
            pytest.raises(SystemExit) as left,
        ):
            main(list(arguments))
        printed = []
        for stream in (out, err):
            stream.seek(0)
            printed.append(stream.read())
        code = left.value.code
        assert isinstance(code, int)
        return subprocess.CompletedProcess(arguments, code, *printed)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """A process of its own until its end: for what takes over the process that it runs in."""
        return run_python("-m", "notify", *arguments, environ=self.environ)

    def send(self, *notifications: Notification) -> None:
        with Client(self.settings) as client:
            for notification in notifications:
                client.send(notification)

    def until_settled(self, id: str) -> LedgerEntry:
        def settled() -> LedgerEntry | None:
            record = self.ledger.record(id)
            over = record and record.state != "sending" and not record.unpublished
            return record if over else None

        return eventually(settled, f"{id} settled")

    def until_sent(self, id: str) -> LedgerEntry:
        def sent() -> LedgerEntry | None:
            record = self.ledger.record(id)
            return record if record and record.state == "sent" else None

        return eventually(sent, f"{id} delivered", 40)

    def until_depth(self, queue: str, count: int) -> None:
        eventually(lambda: self.depth(queue) == count, f"{count} messages on {queue}")

    def ready(self, channel: str = "sms", priority: str = "normal") -> int:
        return self.depth(work_queue(channel, priority))

    def depth(self, queue: str) -> int:
        """Ready messages by AMQP, which is exact, where the management API lags."""
        connection = connect(self.vhost_url, connect_timeout=5, read_timeout=5)
        try:
            opened = connection.channel()
            return int(opened.queue_declare(queue, passive=True).message_count)
        finally:
            drop(connection)

    def unacknowledged(self, queue: str) -> int:
        return Management(self.settings.broker).queues()[queue].unacknowledged

    def publish_raw(self, envelope: Envelope, exchange: str = "") -> None:
        """Publishes as Notify's own processes do, without the client's checks: straight to its
        queue, or through ``exchange``."""
        publisher = Publisher(BrokerSettings(urls=(self.vhost_url,)))
        message = encode(envelope, now=datetime.now(UTC))
        publisher.publish(*((exchange, message) if exchange else direct_to_queue(message)))
        publisher.close()

    def publisher_url(self) -> str:
        """That of a user with the rights that ops/rabbitmq/setup gives ``notify-publisher``."""
        setup = (ROOT / "ops/rabbitmq/setup").read_text(encoding="utf-8")
        rights = re.findall(r"^ *give notify-publisher .*? '(.*)' '(.*)' '(.*)'$", setup, re.M)
        return self._user_url("publisher", *rights)

    def worker_url(self) -> str:
        """The same for ``notify-worker``, as whom the installed command line connects."""
        variables = (ROOT / "ops/rabbitmq/setup").read_text(encoding="utf-8").partition("main()")[0]
        script = variables + 'echo "$worker_configure" "$worker_write" "$worker_read"'
        return self._user_url(
            "worker", subprocess.check_output(["bash", "-c", script], text=True).split()
        )

    def _user_url(self, role: str, rights: Iterable[str]) -> str:
        may = dict(zip(("configure", "write", "read"), rights, strict=True))
        parts, name = urlsplit(self.vhost_url), f"{role}-{self.prefix}"
        for path, body in (
            (f"users/{name}", {"password": name, "tags": ""}),
            (f"permissions/{parts.path[1:]}/{name}", may),
        ):
            url = f"{self.servers.management_url}/api/{path}"
            requests.put(url, json=body, timeout=10).raise_for_status()
        return parts._replace(netloc=f"{name}:{name}@{parts.hostname}:{parts.port}").geturl()

    def close(self) -> None:
        for process in self.processes:
            if process.popen.poll() is None:
                process.kill()
        self.ledger.close()
        self.store.close()


def sms(body: str = "Hello", recipient: str = "+491701234567", **values: Any) -> Notification:
    return Notification(channel="sms", recipient=recipient, body=body, **values)
