"""A status says what an operator must do while a notification cannot be sent."""

import json
from datetime import UTC, datetime, timedelta

import pytest
import requests

from notify.stores import Stores
from notify.stores.broker.management import Management
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture
def post(deployment):
    key = deployment.api_key("shop", "--priority", "normal", "--priority", "urgent")
    deployment.api()

    def send(id, **fields):
        text = {"channel": "sms", "recipient": "+491701234567", "body": "Hello", "id": id}
        url, headers = f"{deployment.api_url}/v1/notifications", {"Authorization": f"Bearer {key}"}
        requests.post(url, json=text | fields, headers=headers, timeout=30).raise_for_status()

    return send


def test_a_status_names_each_standstill_while_it_lasts(deployment, post, monkeypatch):
    def advice(id):
        found = json.loads(deployment.cli("status", id, "--json").stdout)["advice"]
        return found["runbook"] if found["calls_for_action"] else found["text"]

    post("queued")
    post("later", send_at=(datetime.now(UTC) + timedelta(days=1)).isoformat())
    assert "no worker consumes its queue" in deployment.cli("status", "queued").stdout
    assert "no worker consumes" in deployment.cli("find", "shop:queued", "--json").stdout
    assert "start the beat" in deployment.cli("status", "later").stdout
    deployment.start("beat")
    eventually(lambda: advice("later").startswith("nothing"), "a beat")

    with monkeypatch.context() as patched:
        patched.setattr("notify.stores.broker.queues.QueueDepth.counts", lambda *_: None)
        patched.setattr(Management, "queues", lambda _: {})
        assert advice("queued") == "queue-missing"

    assert "left no trace" not in deployment.cli("status", "unknown").stdout
    with Stores(deployment.settings) as stores:
        stores.ledger.restore.hold()
    post("code", priority="urgent")
    assert [*map(advice, ("queued", "later", "code"))] == [*["redis-restore"] * 2, "process-down"]
    assert "left no trace" in deployment.cli("status", "unknown").stdout
