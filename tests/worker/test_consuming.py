"""What a running worker is to RabbitMQ, what it logs, and that it goes on consuming."""

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

import pytest
import requests

from notify.local.servers import PrivateServers, Servers
from notify.stores.broker.topology import work_queue
from notify.testing.sandbox import Answer
from tests.support.deployment import Deployment, sms
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.node import alarm
from tests.support.rabbitmq.vhosts import Vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]
QUEUE = work_queue("sms", "normal")
BODY = "Your code is 493-201"


def test_it_consumes_its_queues_each_with_a_window_of_its_own(
    deploy: Callable[..., Deployment], servers: Servers, vhost: Vhost
) -> None:
    """What batches send has half as many threads; the delay machinery of Celery is nowhere."""
    deployment = deploy(concurrency=4)
    deployment.sandbox.script("*", then=Answer(delay=3))
    deployment.worker()
    api = f"{servers.management_url}/api"

    def listing(resource: str) -> Any:
        return requests.get(f"{api}/{resource}/{quote(vhost.name)}", timeout=10).json()

    def consumers() -> dict[str, Any]:
        return {c["queue"]["name"]: c for c in listing("consumers")}

    def work() -> dict[str, Any]:
        found = consumers().items()
        return {n: c for n, c in found if n.startswith("notify.") and "probe" not in n}

    eventually(lambda: len(work()) > 1, "consumers")
    windows = {name: each["prefetch_count"] for name, each in work().items()}
    assert windows == {QUEUE: 4, work_queue("sms", "bulk"): 2}
    assert all(each["ack_required"] and not each["exclusive"] for each in work().values())
    for channel in requests.get(f"{api}/vhosts/{quote(vhost.name)}/channels", timeout=10).json():
        # From 4.0 there is no such thing.
        assert channel.get("global_prefetch_count", 0) == 0
    deployment.send(*[sms(recipient=f"+4917000{n:05}") for n in range(8)])
    deployment.sandbox.wait_for(4, 20)
    assert deployment.ready() == 4
    names = [item["name"] for kind in ("queues", "exchanges") for item in listing(kind)]
    assert QUEUE in names
    assert not [name for name in names if name.startswith("celery_delayed")]


def test_one_line_is_logged_for_each_event_without_content(deployment: Deployment) -> None:
    deployment.sandbox.script("+491701111111", Answer(status=503))
    deployment.sandbox.script("+491702222222", then=Answer(status=400))
    worker = deployment.worker()
    fine, refused = sms(BODY, "+491701111111"), sms(BODY, "+491702222222")
    deployment.send(fine, refused)
    deployment.until_sent(fine.id)
    deployment.until_settled(refused.id)
    lines = [json.loads(line) for line in worker.text().splitlines()]
    events = {
        notification.id: [
            {k: v for k, v in line.items() if k not in ("time", "logger", "ms")}
            for line in lines
            if line.get("id") == notification.id
        ]
        for notification in (fine, refused)
    }
    common = {"level": "INFO", "channel": "sms", "priority": "normal", "generation": 1}
    common |= {"provider": "texts"}
    first = common | {"id": fine.id, "recipient": "+49***11"}
    failed = {"outcome": "temporary", "reason": "provider_busy", "code": "503", "retry_in": 1}
    assert events[fine.id] == [
        first | failed | {"event": "retry", "attempt": 1},
        first | {"event": "sent", "attempt": 2, "outcome": "sent", "code": "200"},
    ]
    dead = {"outcome": "permanent", "reason": "refused", "code": "400", "dead_reason": "refused"}
    other = common | {"id": refused.id, "recipient": "+49***22"}
    assert events[refused.id] == [other | dead | {"event": "dead", "attempt": 1}]
    assert all(text not in worker.text() for text in (BODY, "493-201", "1111111", "2222222"))


@pytest.mark.slow
def test_an_alarm_stops_neither_deliveries_nor_what_must_be_tried_again(
    deployment: Deployment, restartable: PrivateServers
) -> None:
    """While RabbitMQ takes nothing, the backlog is delivered: else the alarm would never end."""
    backlog = [sms(recipient=f"+4917000{n:05}") for n in range(20)]
    retry = sms(recipient="+491709999999")
    deployment.sandbox.script(retry.recipient, Answer(status=503))
    deployment.send(*backlog[:10], retry, *backlog[10:])
    with alarm(restartable):
        worker = deployment.worker()
        received = deployment.sandbox.wait_for(20, 30)
        assert {item.id for item in received} == {n.id for n in backlog}
        deployment.until_logged(worker, "step not durable yet")
        record = deployment.ledger.record(retry.id)
        assert record is not None
        assert (record.state, record.unpublished) == ("waiting", True)
        for notification in backlog:
            deployment.until_sent(notification.id)
        assert worker.popen.poll() is None
    deployment.until_sent(retry.id)
    assert len(deployment.sandbox.received(retry.recipient)) == 2
    eventually(lambda: deployment.ready() == 0, "an empty queue")
    assert worker.popen.poll() is None


@pytest.mark.slow
def test_it_consumes_again_when_its_queue_was_deleted(deployment: Deployment) -> None:
    worker = deployment.worker()
    before, after = sms(), sms()
    deployment.send(before)
    deployment.until_sent(before.id)
    connection = connect(deployment.vhost_url, connect_timeout=5, read_timeout=5)
    connection.connection.channel().queue_delete(QUEUE)
    drop(connection)
    declared = deployment.cli("queues", "declare")
    assert declared.returncode == 0, declared.stderr
    deployment.send(after)
    deployment.until_sent(after.id)
    assert worker.popen.poll() is None
    diff = deployment.cli("queues", "diff")
    assert diff.returncode == 0, diff.stdout


# Celery ignores errors in its first read from a connection, including a consumer's cancellation.
DELETE_BEFORE_FIRST_READ = f"""
from celery.worker import loops
read = loops._quick_drain
def delete_and_read(connection):
    loops._quick_drain = read
    with connection.clone() as other:
        other.default_channel.queue_delete("{QUEUE}")
    read(connection)
loops._quick_drain = delete_and_read
"""


def test_it_notices_a_deletion_just_after_it_began_to_consume(deployment, tmp_path) -> None:
    (tmp_path / "sitecustomize.py").write_text(DELETE_BEFORE_FIRST_READ)
    deployment.environ["PYTHONPATH"] = str(tmp_path)
    worker = deployment.start("worker", "sms", "normal")
    deployment.until_logged(worker, "queue was missing")
    eventually(lambda: deployment.cli("queues", "diff").returncode == 0, "the new queue")
    deployment.send(after := sms())
    deployment.until_sent(after.id)
