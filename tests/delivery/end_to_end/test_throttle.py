"""What a recipient's throttle holds back, and how an operator sees it."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.deployment import sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]


def test_urgent_passes_what_the_throttle_holds_and_lookups_show_the_hold(deploy, sandbox):
    deployment = deploy(throttle='[throttle]\nper_recipient = [{ messages = 1, per = "10m" }]')
    ids = []
    for priority in ("normal", "urgent"):
        worker = deployment.worker(priority=priority)
        sent, held = (sms(f"Text {n}", priority=priority) for n in range(2))
        deployment.send(sent)
        deployment.until_sent(sent.id)
        deployment.send(held)
        eventually(lambda id=held.id: deployment.ledger.throttled.get(id), "the hold")
        worker.stop()  # or it would renew the hold during the lookups
        ids.append(held.id)
    assert len(sandbox.received()) == 2

    status = json.loads(deployment.cli("status", ids[0], "--json").stdout)
    until = datetime.fromisoformat(status["held_until"])
    assert timedelta(minutes=5) < until - datetime.now(UTC) < timedelta(minutes=11)
    assert status["state"] == "queued"
    assert status["headline"] == f"held by its recipient's throttle until {until:%F %T} UTC"
    assert "[throttle]" in status["advice"]["text"]

    found = json.loads(deployment.cli("find", "+49 170 1234567", "--json").stdout)["unrecorded"]
    assert {each["id"] for each in found if each["held_until"]} == set(ids)
    listing = deployment.cli("find", "+491701234567").stdout
    assert ids[0] in listing
    assert f"{until:%F %T}" in listing

    assert deployment.cli("privacy", "erase", "+491701234567", "--yes").returncode == 0
    assert [deployment.ledger.throttled.get(id) for id in ids] == [None, None]
