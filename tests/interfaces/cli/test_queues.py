"""``notify queues declare|diff``, and a worker on a broker that is not as it needs it."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import requests
from amqp import Message

from notify.stores.broker.topology import work_queue
from tests.support.cli.running import Ran
from tests.support.deployment import Deployment
from tests.support.rabbitmq.amqp_client import connect, drop

pytestmark = [pytest.mark.broker, pytest.mark.redis]

NAME = work_queue("sms", "normal")


@contextmanager
def amqp(deployment: Deployment) -> Iterator[Any]:
    connection = connect(deployment.vhost_url, connect_timeout=5, read_timeout=5)
    try:
        yield connection.channel()
    finally:
        drop(connection)


def test_declaring_and_comparing(deployment: Deployment, shell: Callable[..., Ran]) -> None:
    checked = shell("config", "check")
    assert (checked.code, checked.err) == (0, "")

    for _ in range(2):
        declared = shell("queues", "declare")
        assert (declared.code, declared.out) == (
            0,
            "declared 13 exchanges and 20 queues\n",
        )
    same = shell("queues", "diff")
    assert (same.code, same.out) == (
        0,
        "RabbitMQ has the topology that Notify needs\n",
    )

    with amqp(deployment) as channel:
        channel.queue_delete(NAME)
        channel.queue_unbind("notify.sms.urgent", "notify.return", "sms.urgent")
        channel.exchange_delete("notify.delay.urgent.4s")
    diff = shell("queues", "diff", "--json")
    assert diff.code == 1
    assert set(json.loads(diff.out)["differences"]) == {
        f"queue {NAME}: is missing",
        f"binding notify -> {NAME} (sms.normal): is missing",
        f"binding notify.return -> {NAME} (sms.normal): is missing",
        "binding notify.return -> notify.sms.urgent (sms.urgent): is missing",
        "exchange notify.delay.urgent.4s: is missing",
        "binding notify.delay.urgent.4s -> notify.delay.urgent.4s (): is missing",
    }
    assert shell("queues", "declare").code == 0
    assert shell("queues", "diff").code == 0


def test_a_queue_with_other_arguments_is_named_and_left_as_it_is(deployment: Deployment) -> None:
    with amqp(deployment) as channel:
        channel.queue_delete(NAME)
        channel.queue_declare(
            NAME, durable=True, auto_delete=False, arguments={"x-queue-type": "quorum"}
        )
        channel.basic_publish(Message("x", delivery_mode=2), "", NAME)
    declared = deployment.cli("queues", "declare")
    assert declared.returncode == 3
    assert declared.stderr.startswith(f"notify: queue {NAME}: ")
    assert declared.stderr.count("\n") == 1
    worker = deployment.run("worker", "sms", "normal")
    assert worker.returncode == 3
    for line in (
        f"queue {NAME}: argument x-dead-letter-exchange is missing, must be notify.dead",
        f"queue {NAME}: argument x-dead-letter-strategy is missing, must be at-least-once",
        f"queue {NAME}: argument x-overflow is missing, must be reject-publish",
        f"binding notify -> {NAME} (sms.normal): is missing",
    ):
        assert line in worker.stderr
    assert "Traceback" not in declared.stderr + worker.stderr
    assert deployment.ready() == 1


def test_a_missing_policy_keeps_a_worker_from_starting(deployment: Deployment) -> None:
    base = f"{deployment.servers.management_url}/api/policies"
    vhost = deployment.vhost_url.rpartition("/")[2]
    requests.delete(f"{base}/{vhost}/notify-work", timeout=10).raise_for_status()
    line = f"queue {NAME}: policy delivery-limit is not set, must be 10"
    diff = deployment.cli("queues", "diff")
    assert diff.returncode == 1
    assert line in diff.stdout
    worker = deployment.run("worker", "sms", "normal")
    assert worker.returncode == 3
    assert line in worker.stderr
    assert "run: notify queues declare" in worker.stderr


def test_a_virtual_host_that_is_missing_is_named_and_declared(deployment: Deployment) -> None:
    name = f"{deployment.prefix}-none"
    deployment.environ["NOTIFY_BROKER_URLS"] = deployment.vhost_url.rpartition("/")[0] + f"/{name}"
    missing = deployment.cli("queues", "diff")
    assert missing.returncode == 4
    assert f"virtual host '{name}' is missing; run: notify queues declare" in missing.stderr
    try:
        assert deployment.cli("queues", "declare").returncode == 0
        assert deployment.cli("queues", "diff").returncode == 0
    finally:
        api = f"{deployment.servers.management_url}/api/vhosts/{name}"
        requests.delete(api, timeout=10).raise_for_status()
