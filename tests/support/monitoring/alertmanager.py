"""A real Alertmanager with the shipped routes and inhibition rules, which groups for one second."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import requests

from notify.local.servers.ports import choose
from tests.support.monitoring.promtool import RULES, condition_of, program
from tests.support.waiting import eventually


class Alertmanager:
    def __init__(self, address: str) -> None:
        self.address = address
        self._alerts = f"http://{address}/api/v2/alerts"

    def add(self, alerts: list[dict[str, Any]]) -> None:
        requests.post(self._alerts, json=alerts, timeout=30).raise_for_status()

    def pages(self, *matchers: str) -> tuple[set[str], set[str]]:
        """The conditions that are routed to the pager: those sent, and those muted."""
        answer = requests.get(self._alerts, {"receiver": "page", "filter": matchers}, timeout=30)
        answer.raise_for_status()
        sent: set[str] = set()
        muted: set[str] = set()
        for alert in answer.json():
            (muted if alert["status"]["inhibitedBy"] else sent).add(condition_of(alert["labels"]))
        return sent, muted

    def until(self, sent: set[str], muted: set[str], *matchers: str) -> None:
        """Waits until exactly ``sent`` page, while at least ``muted`` are muted."""

        def reached() -> bool:
            paging, inhibited = self.pages(*matchers)
            return paging == sent and inhibited >= muted

        eventually(reached, f"pages {sent}, muted {muted}; at first {self.pages(*matchers)}", 60)

    def until_posted(self, count: int) -> None:
        """Waits until it has made so many requests to webhooks."""
        line = f'alertmanager_notification_requests_total{{integration="webhook"}} {count}\n'
        url = f"http://{self.address}/metrics"
        eventually(lambda: line in requests.get(url, timeout=30).text, line)

    def ready(self) -> bool:
        with suppress(requests.RequestException):
            return requests.get(self._alerts, timeout=30).ok
        return False


@contextmanager
def running_alertmanager(
    directory: Path, receivers: str, config: str = ""
) -> Iterator[Alertmanager]:
    """It posts to /page and /ticket below the URL ``receivers``, or as its own ``config`` says."""
    directory.mkdir()
    config = config or RULES.with_name("alertmanager.yml").read_text(encoding="utf-8")
    config = re.sub(r"(group_wait|group_interval): \w+", r"\1: 1s", config)
    (directory / "config.yml").write_text(config.replace("http://127.0.0.1:5001", receivers))
    manager = Alertmanager(f"127.0.0.1:{choose(['alertmanager'])['alertmanager']}")
    command = [
        program("prometheus-alertmanager"),
        f"--config.file={directory / 'config.yml'}",
        f"--storage.path={directory}",
        f"--web.listen-address={manager.address}",
        "--cluster.listen-address=",
    ]
    with (directory / "log").open("wb") as log, subprocess.Popen(command, stderr=log) as process:
        try:
            eventually(manager.ready, f"Alertmanager; {directory / 'log'}", 60)
            yield manager
        finally:
            process.kill()
