"""RabbitMQ runs, but a queue has stopped, as after a full disk."""

import json
from contextlib import closing
from datetime import datetime

import pytest

from notify import Client, Notification, QueueDown, QueueFull
from notify.lookup.queues import down_queues
from notify.stores.broker.management import Management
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

    shop = Application(deployment.api_url, deployment.api_key("http"))
    site, email = Site(deployment), {"channel": "email", "recipient": address(), "subject": "Hi"}
    assert shop.send("before", **email).status_code == 202
    with stopped_queue(restartable, vhost.name, QUEUE):
        # A channel that has used the queue before keeps the message, and confirms nothing.
        assert problem(shop.send("during", **email))[1] in ("unconfirmed", "broker-unavailable")
        assert problem(shop.send("during", **email)) == (503, "broker-unavailable")
        assert site.submit(mail(), address(), address()).startswith("451 4.3.0")
        assert shop.send().status_code == 202, "other queues are not concerned"
        with Client(deployment.settings) as client:
            with pytest.raises(QueueFull, match=f"the queue {QUEUE} is down") as refusal:
                client.send(Notification(id="single", body="Hi", **email))
            assert (type(refusal.value), refusal.value.id) == (QueueDown, "single")
            sms = Notification(id="sms", channel="sms", recipient="+491701234567", body="Hi")
            many = client.send_many([Notification(id="email", body="Hi", **email), sms])
            assert {e.id: type(e.error) for e in many} == {"email": QueueDown, "sms": type(None)}
        # RabbitMQ 4 lists this queue as running.
        assert "restart RabbitMQ" in deployment.cli("status", "http:before").stdout
        for command in ("queues", "doctor"):
            assert f"the queue {QUEUE} is down" in deployment.cli(command).stdout

        worker = deployment.start("worker", "email", "normal")
        eventually(lambda: len(connections()) >= 5, "five connections", 60)
        assert connections()[4] - connections()[3] > 1.5
    deployment.until_sent("http:before")
    for command in ("queues", "doctor"):
        assert f"{QUEUE} is down" not in deployment.cli(command).stdout


def test_it_is_not_taken_for_a_missing_worker_if_it_stops_under_one(restartable, vhost, deployment):
    def down():
        return down_queues(api, deployment.settings, api.queues())

    deployment.worker("email")
    with closing(Management(deployment.settings.broker)) as api:
        eventually(lambda: api.queues()[QUEUE].consumers, "the worker in RabbitMQ's statistics", 30)
        assert down() == [], "the other channels only lack their workers"
        with stopped_queue(restartable, vhost.name, QUEUE):
            assert f"the queue {QUEUE} is down" in deployment.cli("queues").stdout
            eventually(lambda: down() == [QUEUE], "the exporter's view of the outage")
