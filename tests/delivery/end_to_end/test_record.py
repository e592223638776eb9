"""From a worker's result to ``notify find`` and ``notify status``."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import redis

from notify import Notification
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.stores.archive import RecordStore
from notify.testing.sandbox import Answer, Sandbox
from tests.support.archive.records import sent
from tests.support.deployment import Deployment
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ADA, BOB, EVE = "+491701234561", "+491701234562", "+491701234563"


def facts(deployment: Deployment, *arguments: str) -> Any:
    return json.loads(deployment.cli(*arguments, "--json").stdout)


@pytest.mark.essential
def test_what_was_sent_refused_or_held_up_is_found(
    deployment: Deployment, sandbox: Sandbox
) -> None:
    def found(*words: str) -> dict[str, str]:
        listed = facts(deployment, "find", *words)["notifications"]
        return {each["id"]: each["state"] for each in listed}

    sandbox.script(ADA, Answer(status=500), Answer())
    sandbox.script(BOB, Answer(status=400))
    sandbox.script(EVE, *[Answer(status=500)] * 50)
    beat = heartbeat("sms", "normal", datetime.now(UTC), 60)
    deployment.publish_raw(beat)
    deployment.archiver()
    worker = deployment.worker()
    for id, to in {"ada": ADA, "bob": BOB, "eve": EVE}.items():
        labels = {"order": "7 é"}
        deployment.send(
            Notification(id=id, channel="sms", recipient=to, body="Psst", labels=labels)
        )
    expected = {"ada": "sent", "bob": "failed", "eve": "waiting"}
    eventually(lambda: found("order=7 é") == expected, "all three records")
    deployment.until_sent(beat.notification.id)
    worker.stop()

    provider_id = deployment.until_sent("ada").provider_id
    for typed in (ADA, "+49 (170) 123-4561", "00491701234561", ADA[1:], " ada ", provider_id):
        assert found(typed) == {"ada": "sent"}, typed
    assert found("order=7 é", "--state", "failed") == {"bob": "failed"}
    for typed in (beat.notification.id, "a@example.org", "x=", "x=%\0\udcff"):
        assert found(typed) == {}, typed
    for typed in ("https://[", "%", "\0\udcff"):
        assert deployment.cli("find", typed).returncode == 2, typed
    assert "too short" in deployment.cli("find", "+49 1").stderr
    table = deployment.cli("find", ADA).stdout
    assert "+49***61" in table
    assert "kept for 7 days" in table
    assert {id: facts(deployment, "status", id)["state"] for id in expected} == expected

    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        assert server.delete(f"{deployment.settings.redis.prefix}:n:ada")
    status = deployment.cli("status", "ada").stdout
    assert status.startswith("ada: sent\n")
    assert "attempt 1 through texts failed temporarily" in status
    assert f"sent through texts\n      the provider's id for it is {provider_id}" in status
    for private in (ADA, "Psst"):
        assert private not in table + status + str(facts(deployment, "status", "ada"))


def test_no_length_of_time_makes_sent_delivered(deployment: Deployment) -> None:
    secret = deployment.directory / "receipts-secret"
    secret.write_text("s" * 32, encoding="utf-8")
    deployment.environ["NOTIFY_RECEIPTS_URL"] = "https://notify.example.com/receipts"
    deployment.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = str(secret)
    with closing(RecordStore(deployment.settings.archive.url)) as records:
        records.create()
        records.add([sent(provider="texts", sent_at=datetime.now(UTC) - timedelta(days=3.5))])
    assert facts(deployment, "status", "n-1")["headline"] == "sent, no receipt for 3 days"
