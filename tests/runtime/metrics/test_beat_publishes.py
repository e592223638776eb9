"""A beat counts what it publishes."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest

from notify.config import PROCESSES
from notify.runtime.telemetry.metrics import PUBLISH_OUTCOMES
from notify.stores.broker.topology import work_queue
from tests.support.cli.running import shell_of
from tests.support.deployment import Deployment
from tests.support.monitoring.scrapes import samples, until_shown, value
from tests.support.ports import first_of, port_of
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PHONE = "+491701234567"


def soon() -> str:
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=2)
    return at.isoformat()


def remove_queue(deployment: Deployment, channel: str, priority: str) -> None:
    connection = connect(deployment.vhost_url, connect_timeout=5, read_timeout=30)
    try:
        connection.channel().queue_delete(work_queue(channel, priority))
    finally:
        drop(connection)


def test_each_publish_is_counted_once_by_its_answer(
    deploy: Callable[..., Deployment],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    first = first_of(len(PROCESSES))
    deployment, port = deploy(metrics=first), port_of(first, "beat")
    shell = shell_of(deployment, monkeypatch, capsys)
    deployment.until_logged(deployment.start("beat"), '"event":"ready"')
    until_shown(port)

    def count(outcome: str) -> float | None:
        return value(samples(port), "notify_publishes_total", outcome=outcome)

    assert [count(outcome) for outcome in PUBLISH_OUTCOMES] == [0] * len(PUBLISH_OUTCOMES)
    content = ("--body", "Hello", "--at", soon())
    assert shell("schedule", "add", "one", "sms", PHONE, *content).code == 0
    eventually(lambda: count("confirmed") == 1, "it counted", 40)
    remove_queue(deployment, "sms", "urgent")
    lost = ("--body", "Hello", "--at", soon(), "--priority", "urgent")
    assert shell("schedule", "add", "lost", "sms", PHONE, *lost).code == 0
    eventually(lambda: count("unroutable"), "what no queue took", 40)
    assert count("confirmed") == 1
    others = set(PUBLISH_OUTCOMES) - {"confirmed", "unroutable"}
    assert {count(outcome) for outcome in others} == {0}
