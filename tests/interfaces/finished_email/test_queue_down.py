"""RabbitMQ runs, but a queue has stopped, as after a full disk."""

import json
from contextlib import closing
from datetime import datetime

import pytest

from notify.broker.management import Management
from tests.interfaces.finished_email.site import Site, address, mail
from tests.support.rabbitmq.node import stopped_queue
from tests.support.waiting import eventually
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

QUEUE = "notify.email.normal"


def test_it_is_an_outage_and_workers_wait_until_it_ends(restartable, vhost, deployment):
    def connections():
        lines = [json.loads(each) for each in worker.text().splitlines() if "Connected to" in each]
        return [datetime.fromisoformat(each["time"]).timestamp() for each in lines]

    with closing(Management(deployment.settings.broker)) as api:
        version = api.version()
    shop = Application(deployment.api_url, deployment.api_key("http"))
    site, email = Site(deployment), {"channel": "email", "recipient": address(), "subject": "Hi"}
    assert shop.send("before", **email).status_code == 202
    with stopped_queue(restartable, vhost.name, QUEUE):
        # A channel that has used the queue before keeps the message, and confirms nothing.
        assert problem(shop.send("during", **email))[1] in ("unconfirmed", "broker-unavailable")
        assert problem(shop.send("during", **email)) == (503, "broker-unavailable")
        assert site.submit(mail(), address(), address()).startswith("451 4.3.0")
        assert shop.send().status_code == 202, "other queues are not concerned"
        # RabbitMQ 4.0 lists a queue that was stopped by hand as running. With any version,
        # test_one_disk.py checks the doctor's and the status's advice after a disk was full.
        if version < (4, 0):
            assert "restart RabbitMQ" in deployment.cli("status", "http:before").stdout
            assert f"the queue {QUEUE} is down" in deployment.cli("queues").stdout

        worker = deployment.start("worker", "email", "normal")
        eventually(lambda: len(connections()) >= 5, "five connections", 60)
        assert connections()[4] - connections()[3] > 1.5
    deployment.until_sent("http:before")
