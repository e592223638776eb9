"""A worker whose queue is paused: stopped, cut off, and resumed."""

import time
from urllib.parse import urlsplit

import pytest
import requests

from notify.stores.broker.topology import work_queue
from tests.support.celery_cli import cut
from tests.support.deployment import Deployment, Process, sms
from tests.support.plugins.budgets import check_budget
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

QUEUE = work_queue("sms", "normal")


def paused(deployment: Deployment) -> Process:
    """A worker that has nobody to send with, and a backlog."""
    worker = deployment.worker()
    deployment.cli("providers", "disable", "sms", "texts")
    deployment.until_logged(worker, '"mode":"disabled"')
    deployment.send(*[sms(recipient=f"+4917000000{n:02}") for n in range(20)])
    deployment.until_logged(worker, '"event":"paused"')
    deployment.until_depth(QUEUE, 20)
    return worker


@pytest.mark.budgeted
def test_it_stops_within_seconds(deployment: Deployment) -> None:
    worker = paused(deployment)
    stopped = time.monotonic()
    assert worker.stop() == 0
    check_budget(time.monotonic() - stopped, 8)
    assert deployment.ready() == 20


def test_after_a_lost_connection_it_stays_paused_and_then_takes_as_many_as_before(
    deployment: Deployment,
) -> None:
    worker = paused(deployment)
    cut(deployment)
    deployment.until_logged(worker, "Connection to broker lost")
    eventually(lambda: connections(deployment), "a new connection")
    time.sleep(3)
    assert deployment.ready() == 20
    deployment.cli("providers", "enable", "sms", "texts")
    deployment.sandbox.wait_for(20, 30)
    assert prefetch(deployment) == 4


def test_many_pauses_do_not_reach_a_messages_delivery_limit(deploy):
    deployment = deploy(delivery_limit=3)
    deployment.cli("providers", "disable", "sms", "texts")
    deployment.send(message := sms())
    for _ in range(5):
        worker = deployment.worker()
        deployment.until_logged(worker, '"event":"paused"')
        assert worker.stop() == 0
        deployment.until_depth(QUEUE, 1)
    deployment.cli("providers", "enable", "sms", "texts")
    deployment.worker()
    deployment.until_sent(message.id)
    assert len(deployment.sandbox.received()) == 1


def api(deployment: Deployment, path: str) -> str:
    vhost = urlsplit(deployment.vhost_url).path.strip("/")
    return f"{deployment.servers.management_url}/api/{path.format(vhost)}"


def connections(deployment: Deployment) -> list[str]:
    found = requests.get(api(deployment, "vhosts/{}/connections"), timeout=10).json()
    return [each["name"] for each in found]


def prefetch(deployment: Deployment) -> int:
    def known() -> int:
        every = requests.get(api(deployment, "consumers/{}"), timeout=10).json()
        return sum(each["prefetch_count"] for each in every if each["queue"]["name"] == QUEUE)

    return eventually(known, "a consumer")
