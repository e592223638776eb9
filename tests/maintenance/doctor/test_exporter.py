"""The exporter's note in Redis shows that it runs, and that Redis accepts writes."""

from uuid import uuid4

import pytest
import redis

from notify.config import Settings
from notify.maintenance.doctor import exporter
from notify.maintenance.exporter.process import record_poll
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.stores import Stores
from notify.stores.exporter_polls import ExporterPolls

pytestmark = pytest.mark.redis


@pytest.fixture
def stores(redis_url):
    settings = Settings.model_validate(
        {"redis": {"url": redis_url, "prefix": f"t{uuid4().hex[:8]}"}}
    )
    with Stores(settings) as opened:
        opened.polls = ExporterPolls(opened.redis, prefix=settings.redis.prefix)
        yield opened


@pytest.mark.parametrize(
    ("age", "uptime", "severity"),
    [(0, 900, "FINE"), (300, 900, "WARNING"), (300, 5, "FINE"), (86400, 90000, "FINE")],
    ids=["running", "stopped", "Redis was down", "removed"],
)
def test_a_stopped_exporter_is_missed_for_a_day(stores, monkeypatch, age, uptime, severity):
    stores.polls.record()
    stores.redis.client.expire(f"{stores.settings.redis.prefix}:exporter-polled", 86400 - age)
    monkeypatch.setattr(redis.Redis, "info", lambda *_: {"uptime_in_seconds": uptime})
    assert exporter.check(stores.settings).severity.name == severity


@pytest.mark.usefixtures("restartable_redis")
@pytest.mark.parametrize(("setting", "refused"), [("min-replicas-to-write", 1), ("maxmemory", 0)])
def test_refused_writes_are_shown_while_they_last(stores, setting, refused):
    client, metrics = stores.redis.client, ExporterMetrics()

    def shown():
        record_poll(stores.polls, metrics)
        return metrics.registry.get_sample_value("notify_redis_writes_refused")

    usual = client.config_get(setting)[setting]
    client.config_set(setting, 1)
    try:
        assert shown() == refused
    finally:
        client.config_set(setting, usual)
    assert shown() == 0
