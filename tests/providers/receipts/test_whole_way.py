"""From a gateway's receipt to the application's callback, with real processes."""

import json
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import uuid4

import pytest
import requests

from notify.archiver.callbacks import CallbackRelay
from notify.config import BrokerSettings, load_settings
from notify.config.receipts import ReceiptScope
from notify.core.deadletter import from_envelope
from notify.core.lifecycle.callbacks import callback_for
from notify.core.lifecycle.receipts import encode_receipt
from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.errors import BrokerUnavailable, StoreUnavailable
from notify.local.servers import Servers
from notify.providers.webhooks.standard_webhooks import rejection_reason
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.archive import RecordStore
from notify.stores.broker import Publisher
from notify.stores.broker.topology import RECEIPTS
from notify.testing.sandbox import Answer, Sandbox
from tests.support.archive.records import sent
from tests.support.deployment import Deployment, new_archive, sms
from tests.support.providers.receipt_values import receipt
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

KEY = "k" * 44


def add_callback(site: Deployment, name: str, more: str = "") -> None:
    url = f"{site.sandbox.http_url}/hook/{name}"
    with (site.directory / "config/callbacks.toml").open("a") as file:
        file.write(f'[{name}]\nurl = "{url}"\nsecret_file = "{site.directory}/key"\n{more}\n')
    site.settings = load_settings(environ=site.environ)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, servers: Servers) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp("settling")
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        (directory / "key").write_text(KEY)
        site.environ |= {
            "NOTIFY_RECEIPTS_URL": f"{site.api_url}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": f"{directory}/key",
            "NOTIFY_WEBHOOK_ALLOW": "",
        }
        add_callback(site, "shop")
        site.until_logged(site.start("worker", "normal"), '"event":"ready"')
        site.archiver()
        site.api()
        yield site


def events(site: Deployment, id: str, count: int = 1) -> list[dict[str, Any]]:
    """Waits until the application has taken so many events about an id, each rightly signed."""

    def taken() -> list[dict[str, Any]]:
        found = []
        for each in site.sandbox.received():
            if each.channel == "webhook" and each.accepted and f'"{id}' in each.body:
                signed = {n: each.headers[f"webhook-{n}"] for n in ("id", "timestamp", "signature")}
                body = each.body.encode()
                assert not rejection_reason(
                    KEY, **signed, body=body, now=time.time(), tolerance=600
                )
                found.append(json.loads(body)["data"])
        return found if len(found) >= count else []

    return sorted(eventually(taken, f"callbacks of {id}"), key=lambda data: data["sequence"])


def texts(site: Deployment, id: str) -> int:
    return sum(each.id == id for each in site.sandbox.received())


def test_a_text_is_delivered_and_reported_without_recipient_and_content(site: Deployment) -> None:
    with closing(Publisher(site.settings.broker)) as publisher:
        publisher.publish(RECEIPTS, replace(encode_receipt(receipt()), body=b"\xffjunk"))
    number = "+491701230001"
    site.sandbox.script(number, Answer(receipts="contradicting"))
    send = ("send", "sms", number, "--body", "Secret", "--id", "order-7", "--label", "team=a")
    assert "callback: is not a name" in site.cli(*send, "--callback", "shpo").stderr
    assert site.cli(*send, "--callback", "shop").returncode == 0
    (event,) = events(site, "order-7")
    assert event == {
        "id": "order-7",
        "state": "delivered",
        "sequence": 15,
        "at": event["at"],
        "channel": "sms",
        "provider": "texts",
        "reason": None,
        "code": None,
        "generation": 1,
        "labels": {"team": "a"},
    }
    eventually(lambda: "contradicts" in site.cli("status", "order-7").stdout, "the conflict")
    assert "callback to shop: delivered" in site.cli("status", "order-7").stdout
    assert "delivered" in site.cli("find", number).stdout
    assert site.cli("privacy", "erase", number, "--yes").returncode == 0
    with site.store.reading() as connection:
        for table in ("receipts", "callbacks"):
            assert not connection.exec_driver_sql(
                f"SELECT * FROM {table} WHERE id = 'order-7'"
            ).all()


def test_an_unknown_that_has_arrived_is_never_replayed(site: Deployment) -> None:
    site.sandbox.script("+491701230002", Answer(reset="after", receipts="delivered"))
    site.send(sms(recipient="+491701230002", id="arrived", callback="shop"))
    assert [each["state"] for each in events(site, "arrived", 2)] == ["unknown", "delivered"]
    assert site.until_sent("arrived").provider == "texts"
    assert "UTC  sent through" not in site.cli("status", "arrived").stdout
    assert [row.state for row in site.store.get("arrived")] == ["delivered"]
    refused = site.cli("dead", "replay", "arrived", "--unknown", "--yes")
    assert "delivered since" in refused.stdout + refused.stderr
    assert texts(site, "arrived") == 1


def test_an_unknown_that_has_not_arrived_is_replayed_without_a_risk(site: Deployment) -> None:
    site.sandbox.script("+491701230003", Answer(reset="after", receipts="undelivered"))
    site.send(sms(recipient="+491701230003", id="lost", callback="shop"))
    events(site, "lost", 2)
    assert site.cli("dead", "replay", "lost", "--yes").returncode == 0
    reported = [(each["state"], each["sequence"]) for each in events(site, "lost", 3)]
    assert reported == [("unknown", 13), ("undelivered", 16), ("delivered", 25)]
    assert texts(site, "lost") == 2


def test_a_dead_number_gets_nothing_more(site: Deployment) -> None:
    site.sandbox.script("+491701230004", Answer(receipts="dead-number"))
    site.send(sms(recipient="+491701230004"))
    eventually(lambda: "+49***04" in site.cli("suppression", "list").stdout, "the suppression")
    rows = site.directory / "rows.csv"
    rows.write_text("id,channel,recipient,body\nagain,sms,+491701230004,Hello\n")
    assert site.cli("send", "--file", str(rows), "--callback", "shop").returncode == 0
    assert [(e["state"], e["reason"]) for e in events(site, "again")] == [("failed", "suppressed")]


def report(site: Deployment, id: str, status: str) -> None:
    address = site.settings.receipts.address(ReceiptScope("sms", "texts", id, "1"))
    assert requests.post(address.url, json={"status": status}, timeout=30).status_code == 200


def test_an_unknown_status_is_shown_and_a_later_receipt_still_counts(site: Deployment) -> None:
    site.sandbox.script("+491701230005", Answer(receipts="none"))
    site.send(sms(recipient="+491701230005", id="beamed", callback="shop"))
    site.until_sent("beamed")
    report(site, "beamed", "teleported")
    eventually(lambda: "teleported" in site.cli("status", "beamed").stdout, "the unknown status")
    site.until_logged(site.processes[1], '"status":"teleported"')
    report(site, "beamed", "delivered")
    assert [each["state"] for each in events(site, "beamed")] == ["delivered"]


def test_a_reload_adds_and_moves_a_callback_and_missed_ones_are_replayed(site: Deployment) -> None:
    def reload(changed: str) -> None:
        for process in site.processes[:2]:
            process.popen.send_signal(signal.SIGHUP)
        worker, archiver = site.processes[:2]
        site.until_logged(archiver, f'"changed":["{changed}"]')
        again = "configuration read again"
        eventually(lambda: worker.text().count(again) == archiver.text().count(again), "a reload")

    add_callback(site, "crm", 'events = ["sent"]')
    site.sandbox.script("/hook/crm", then=Answer(status=301))
    reload("callbacks.crm")
    assert site.cli("callback", "test", "crm").returncode == 1
    site.send(sms(id="missed", callback="crm"))
    missed = ("--label", "callback=crm")
    eventually(lambda: "status:" in site.cli("dead", "list", *missed).stdout, "a dead callback")

    file = site.directory / "config/callbacks.toml"
    file.write_text(file.read_text().replace("/hook/crm", "/hook/moved"))
    reload("callbacks.crm.url")
    assert "crm has taken it" in site.cli("callback", "test", "crm").stdout
    assert events(site, "test-")[0]["labels"] == {"test": "true"}
    assert site.cli("dead", "replay", *missed, "--yes").returncode == 0
    assert [each["state"] for each in events(site, "missed")] == ["sent"]


def test_a_callback_that_a_worker_had_no_provider_for_is_replayed(site: Deployment) -> None:
    envelope = Envelope(
        notification=callback_for(sent("early", callback="shop")), first_queued=datetime.now(UTC)
    )
    problem = "recipient: no provider is configured for it"
    site.store.add([from_envelope(envelope, Reason.INVALID, problem, (), datetime.now(UTC))])
    assert site.cli("dead", "replay", "--reason", "invalid", "--yes").returncode == 0
    assert [each["state"] for each in events(site, "early")] == ["sent"]


@pytest.mark.essential
def test_callbacks_wait_for_rabbitmq_and_one_published_twice_arrives_once(
    site: Deployment, tmp_path: Path
) -> None:
    metrics, callbacks = ArchiverMetrics(), site.settings.callbacks
    with (
        closing(RecordStore(new_archive(tmp_path))) as records,
        closing(
            Publisher(BrokerSettings(urls=("amqp://127.0.0.1:1",), confirm_timeout=0.2))
        ) as away,
        closing(Publisher(site.settings.broker)) as publisher,
    ):
        records.add([sent(id, callback=id, state=State.DELIVERED) for id in ("shop", "nobody")])
        with pytest.raises(BrokerUnavailable):
            CallbackRelay(records, away, metrics).publish(callbacks)
        relay = CallbackRelay(records, publisher, metrics)
        crash = patch.object(records, "writing", side_effect=StoreUnavailable)
        with crash, pytest.raises(StoreUnavailable):
            relay.publish(callbacks)
        site.until_sent(records.callbacks("shop")[0].id)
        relay.publish(callbacks)
        assert records.callbacks("shop")[0].published_at
        assert not records.callbacks("nobody")[0].published_at
        relay.watch(callbacks)
    assert metrics.registry.get_sample_value("notify_callbacks_oldest_waiting_seconds")
    site.until_logged(site.processes[0], "duplicate")
    assert len(events(site, "shop")) == 1
