"""Which queue the API chooses while a sender has a backlog, and what workers make of that."""

import json
from itertools import count
from unittest.mock import patch

import pytest

from notify import load_settings
from notify.intake.fairness import ALLOWANCE, Fairness
from notify.maintenance.doctor import queue_notes
from notify.operations.api_keys import create_key
from notify.stores import Stores, provision
from notify.testing.sandbox import Answer
from tests.support.deployment import sms
from tests.support.rabbitmq.topology import Rabbit
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.families_site import SCOPES
from tests.support.workflows.kind_rows import Event, kinds_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.essential]

SMS = {"channel": "sms", "recipient": "+491701234567", "body": "Hello"}
_numbers = count()


@pytest.fixture(scope="module")
def running(tmp_path_factory, servers):
    with kinds_site(tmp_path_factory.mktemp("fairness"), servers) as site:
        yield site


@pytest.fixture
def site(running):
    """Only its API runs, and its queues are empty."""
    yield running
    for process in running.deployment.processes[1:]:
        process.stop()
    purge(running, *(each.name for each in provision.wanted(running.settings).queues))


def purge(site, *queues):
    with Rabbit(site.deployment.vhost_url).channel() as channel:
        for name in queues:
            channel.queue_purge(name)


def application(site, scopes=SCOPES):
    name, priorities = f"sender{next(_numbers)}", ["normal", "urgent"]
    _, key = create_key(site.config, name=name, scopes=scopes, priorities=priorities)
    made = Application(site.deployment.api_url, key)
    eventually(lambda: made.get("unknown").status_code != 401, "the new key")
    return made


def post(sender, number, **fields):
    response = sender.call("POST", "notifications/batch", {"notifications": [fields] * number})
    assert response.status_code == 202, response.text
    return [each["id"] for each in response.json()["results"]]


def depths(site, channel="sms"):
    return site.deployment.ready(channel), site.deployment.ready(channel, "bulk")


def test_only_the_sender_that_has_a_backlog_is_moved(site):
    busy, other = application(site), application(site)
    post(busy, 500, **SMS)
    post(busy, 499, **SMS)
    last = busy.call("POST", "notifications", SMS).json()["id"]
    assert depths(site) == (ALLOWANCE, 1000 - ALLOWANCE)
    assert busy.get(last).json()["priority"] == "normal"

    post(other, 1, **SMS)
    post(busy, 60, **SMS, priority="urgent")
    assert depths(site) == (ALLOWANCE + 1, 1000 - ALLOWANCE)
    assert site.deployment.ready("sms", "urgent") == 60


def test_nothing_moves_while_the_workers_keep_up(site):
    steady = application(site)
    for _ in range(4):
        post(steady, 40, **SMS)
        assert depths(site) == (40, 0)
        purge(site, "notify.sms.normal")


def test_nothing_moves_behind_a_longer_campaign(site):
    site.deployment.send(*(sms(priority="bulk") for _ in range(100)))
    post(application(site), 300, **SMS)
    assert depths(site) == (200, 200)  # bulk has half the concurrency


def test_another_api_process_knows_whose_the_backlog_in_bulk_is(site):
    name = post(application(site), 500, **SMS)[0].partition(":")[0]
    assert len(Fairness(site.stores).to_move([(f"{name}:", ("sms",))] * 200)) == 200 - ALLOWANCE
    assert not Fairness(site.stores).to_move([("stranger:", ("sms",))] * 200)


def test_a_slow_bulk_queue_gets_only_its_share(site):
    path = site.config / "channels/sms.toml"
    before = path.read_text()
    path.write_text(f"{before}\n[queues.bulk]\nconcurrency = 1\n")
    settings = load_settings(environ=site.deployment.environ)
    path.write_text(before)
    with Stores(settings) as stores:
        assert len(Fairness(stores).to_move([("slow:", ("sms",))] * 500)) == 100


def test_a_setting_switches_it_off(deploy):
    deployment = deploy()
    key = deployment.api_key("shop")
    with patch.dict(deployment.environ, NOTIFY_API_FAIRNESS="false"):
        deployment.api()
    post(Application(deployment.api_url, key), 100, **SMS)
    assert (deployment.ready(), deployment.ready("sms", "bulk")) == (100, 0)


def test_a_tenants_runs_count_where_their_messages_wait_and_those_follow_them(site):
    sender, who = application(site), site.someone()
    run = {"channel": "person", "recipient": who.id, "template": "single-email"}
    for tenant in ("large", "small"):
        assert sender.call("PUT", f"tenants/{tenant}", {}).ok
    site.deployment.worker("person")
    for tenant, number, expected in (
        ("large", ALLOWANCE, (ALLOWANCE, 0)),
        ("large", 20, (ALLOWANCE, 20)),
        ("small", 1, (ALLOWANCE + 1, 20)),
    ):
        post(sender, number, **run, tenant=tenant, variables={"code": "7"})
        eventually(lambda expected=expected: depths(site, "email") == expected, "the emails")


def test_a_moved_events_delivery_and_its_retry_keep_their_queue_and_their_priority(site):
    event = Event(site, "waiting")
    for _ in range(ALLOWANCE):
        event.call("POST", f"tenants/{event.name}/events", {"type": "invoice.paid"})
    event.send()
    assert depths(site, "webhook") == (ALLOWANCE, 1)
    purge(site, "notify.webhook.normal")
    worker = site.deployment.worker("webhook")
    site.until_state(event.leaf, "waiting")
    worker.stop()
    site.deployment.cli("retry", "--yes")
    assert depths(site, "webhook") == (0, 1)
    assert event.status(event.leaf)["priority"] == "normal"


def test_a_recovery_looks_for_moved_notifications_in_the_bulk_queue(site):
    moved = post(application(site), ALLOWANCE + 1, **SMS)[-1]
    with Rabbit(site.deployment.vhost_url).channel() as channel:
        channel.queue_delete("notify.sms.bulk")
    site.deployment.declare()
    repairs = json.loads(site.deployment.cli("recover", "--yes", "--json").stdout)["repairs"]
    assert {"action": "end_lost", "subject": moved, "detail": "plain"} in repairs


def test_the_doctor_names_the_concurrency_that_causes_a_backlog(site):
    def findings():
        found = queue_notes.check(site.settings)
        return [
            e.message
            for e in found
            if e.check.name == "workers-concurrency" and e.severity.name != "FINE"
        ]

    site.sandbox.script("+491709999999", then=Answer(delay=1))
    site.deployment.send(*(sms(recipient="+491709999999") for _ in range(150)))
    assert not findings()
    site.deployment.worker()
    (message,) = eventually(findings, "the finding", 30)
    assert "raise queues.normal.concurrency in channels/sms.toml" in message
