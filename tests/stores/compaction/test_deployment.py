"""The archiver compacts what it has archived, and commands and the API go on working."""

import json
from datetime import UTC, datetime, timedelta

import pytest
import requests

from notify.archiver.compacting import compact_page
from notify.stores import Stores
from notify.stores.redis.connection import Command
from tests.support.deployment import sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

HOUR, WEEK = 3600, 7 * 86400
TEXT = {"id": "code", "channel": "sms", "recipient": "+491701234567", "body": "1234"}


@pytest.fixture
def stores(deployment):
    with Stores(deployment.settings) as opened:
        yield opened


def is_compacted(stores, id):
    partition = stores.ledger.partitions.of(id)
    stored = partition.own(Command("EXISTS", partition.key(id)))
    stores.redis.execute(stored)
    return not stored.reply and stores.ledger.record(id) is not None


@pytest.mark.promise
def test_a_compacted_notification_has_its_status_and_is_not_sent_again(deployment, stores):
    key = deployment.api_key("shop", "--scope", "send", "--scope", "read")
    headers = {"Authorization": f"Bearer {key}"}
    deployment.api()
    deployment.worker()
    archiver = deployment.archiver()

    def call(method, path="", **body):
        url = f"{deployment.api_url}/v1/notifications{path}"
        return requests.request(method, url, json=body or None, headers=headers, timeout=60)

    accepted = call("POST", **TEXT, labels={"order": "7"})
    assert accepted.status_code == 202
    eventually(lambda: stores.records.get("shop:code"), "the record")
    status = call("GET", "/code").json()
    late = call("DELETE", "/code").status_code
    assert archiver.stop() == 0
    assert not is_compacted(stores, "shop:code")

    deployment.environ["NOTIFY_REDIS_COMPACT_AFTER"] = "0.001"
    deployment.archiver()
    eventually(lambda: is_compacted(stores, "shop:code"), "the tombstone")
    del deployment.environ["NOTIFY_REDIS_COMPACT_AFTER"]

    assert call("GET", "/code").json() == status
    assert call("DELETE", "/code").status_code == late
    assert call("POST", **TEXT, labels={"order": "7"}).json()["id"] == "shop:code"
    assert call("POST", **TEXT | {"body": "5678"}).json()["type"].endswith("id-reused")
    assert "compacted" in deployment.cli("cancel", "--label", "order=7").stdout
    assert deployment.cli("privacy", "erase", TEXT["recipient"], "--yes").returncode == 0
    assert json.loads(deployment.cli("status", "shop:code", "--json").stdout)["state"] == "sent"
    assert "through" not in deployment.cli("status", "shop:code").stdout
    last = sms(id="last", recipient="+491700000002")
    deployment.send(sms("1234", id="shop:code"), last)
    deployment.until_sent(last.id)
    assert [each.id for each in deployment.sandbox.received()] == ["shop:code", "last"]


def test_only_what_the_archive_has_had_for_long_enough_is_compacted(deployment, stores):
    deployment.worker()
    archiver = deployment.archiver()
    times = []
    for id in ("early", "late"):
        deployment.send(sms(id=id))
        times.append(eventually(lambda id=id: stores.records.get(id), id)[0].changed_at)
    assert archiver.stop() == 0
    deployment.send(sms(id="unarchived"))
    deployment.until_sent("unarchived")

    def compacted_at(now):
        while compact_page(
            stores.records, stores.ledger.compaction, after=HOUR, kept=WEEK, now=now
        ):
            pass
        return [id for id in ("early", "late", "unarchived") if is_compacted(stores, id)]

    # The cursor of another archive starts over.
    stores.ledger.compaction.record_cursor("999999")
    assert compacted_at(datetime.now(UTC)) == []
    assert compacted_at(times[0] + timedelta(hours=1)) == ["early"]
    assert compacted_at(times[0] + timedelta(days=1)) == ["early", "late"]
