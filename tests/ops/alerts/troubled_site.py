"""A single host's six processes with light traffic, and what its operator sees and does."""

import json
import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import requests

from notify.local.servers import PrivateServers
from tests.ops.alerts.timeline import Phase
from tests.support.archive.postgres import PostgresServer
from tests.support.deployment import Deployment, Process
from tests.support.monitoring.scrapes import until_shown

PROCESSES = ("worker-urgent", "worker-normal", "archiver", "beat", "exporter", "api")
RECIPIENT = "+491701234567"
_ROOM = "size=2g"
# These describe the machine that runs the test.
_OF_THIS_MACHINE = {"providers-real", "rabbitmq-room", "rabbitmq-feature-flags", "units"}


@contextmanager
def own_disk(folder: Path) -> Iterator[Path]:
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", _ROOM, "none", folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


@contextmanager
def full(disk: Path) -> Iterator[None]:
    """Shrinks an ``own_disk``, and fills the rest."""
    assert disk.is_mount()
    size = shutil.disk_usage(disk).used + 2**22
    subprocess.run(["mount", "-o", f"remount,size={size}", disk], check=True)
    try:
        with suppress(OSError):
            (disk / "filler").write_bytes(bytes(size))
        yield
    finally:
        subprocess.run(["mount", "-o", f"remount,{_ROOM}", disk], check=True)
        (disk / "filler").unlink()


class TroubledSite:
    def __init__(
        self, deployment: Deployment, servers: PrivateServers, postgres: PostgresServer | None
    ) -> None:
        self.deployment, self.servers, self.postgres = deployment, servers, postgres
        self.archive = deployment.directory / "disk" / "archive.sqlite3"
        metrics = deployment.settings.metrics
        self.ports = {name: metrics.port(name.removeprefix("worker-")) for name in PROCESSES}
        self.is_idle = False
        self.last_healthy: Phase | None = None
        self._running: dict[str, Process] = {}

    @contextmanager
    def running(self) -> Iterator[None]:
        deployment, over = self.deployment, threading.Event()
        deployment.environ["NOTIFY_API_LISTEN"] = urlsplit(deployment.api_url).netloc
        traffic = threading.Thread(target=self._send, args=[deployment.api_key("shop"), over])
        self.command("suppression add sms +491700000999")
        self.command(f"schedule add daily sms {RECIPIENT} --body Hello --every 1d")
        self._start(*PROCESSES)
        traffic.start()
        try:
            yield
        finally:
            over.set()
            traffic.join()

    @contextmanager
    def stopped(self, *names: str, may_not_start: bool = False) -> Iterator[None]:
        for name in names:
            self._running.pop(name).stop()
        yield
        self._start(*names, wait=not may_not_start)

    def command(self, line: str) -> None:
        ran = self.deployment.run(*line.split())
        assert ran.returncode == 0, f"{line}: {ran.stdout}{ran.stderr}"

    def findings(self) -> list[dict[str, str]]:
        """The doctor's warnings and critical findings, in its order."""
        self.restart_failed()
        return [
            each
            for each in json.loads(self.deployment.cli("doctor", "--json").stdout)["findings"]
            if each["severity"] in ("warning", "critical") and each["check"] not in _OF_THIS_MACHINE
        ]

    def follow_advice(self, findings: list[dict[str, str]]) -> list[str]:
        """Runs the first command that the findings print, if any, and returns it."""
        printed = "\n".join(each["what"] for each in findings)
        for line in (first := re.findall(r": notify ([^;\n]+)", printed)[:1]):
            self.command(line)
        return first

    def _start(self, *names: str, wait: bool = True) -> None:
        self._running |= {name: self.deployment.start(*name.split("-")) for name in names}
        for name in names if wait else ():
            until_shown(self.ports[name])

    def restart_failed(self) -> None:
        """As systemd would."""
        for name, process in self._running.items():
            if process.popen.poll() is not None:
                self._running[name] = self.deployment.start(*name.split("-"))

    def _send(self, key: str, over: threading.Event) -> None:
        url = f"{self.deployment.api_url}/v1/notifications"
        text = {"channel": "sms", "recipient": RECIPIENT, "body": "Hello"}
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"Bearer {key}"
            while not over.wait(0.5):
                for priority in () if self.is_idle else ("urgent", "normal"):
                    with suppress(requests.RequestException):
                        session.post(url, json=text | {"priority": priority}, timeout=0.5)
