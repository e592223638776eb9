"""Reads metrics in this process, with a stand-in for the broker."""

from types import SimpleNamespace
from typing import Any

from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from notify.errors import ManagementUnavailable
from notify.runtime.telemetry.metrics import ProcessMetrics
from tests.support.monitoring.scrapes import Sample


def shown(metrics: ProcessMetrics) -> dict[Sample, float]:
    text = generate_latest(metrics.registry).decode()
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


class Broker:
    """A management API with one queue that has messages."""

    def __init__(self) -> None:
        self.away = False

    def queues(self) -> dict[str, Any]:
        if self.away:
            raise ManagementUnavailable("gone")
        full = {"ready": 3, "unacknowledged": 2, "held_back": 1, "consumers": 0, "is_down": False}
        return {"notify.sms.urgent": SimpleNamespace(**full)}

    def stopped(self, queues) -> set[str]:
        return set()

    def node_alarms(self) -> dict[tuple[str, str], bool]:
        return {("rabbit@a", "disk"): True}
