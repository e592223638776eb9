"""``batch show`` and replays agree with ``status`` about what became of a notification."""

import csv
import json
from datetime import UTC, datetime

import pytest

from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.outcomes import Reason
from notify.stores import Stores
from notify.testing.sandbox import Answer
from tests.batches.replay_unit import command as timer_command
from tests.support.archive.replayable import dead_letter, text
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def facts(deployment, *arguments):
    return json.loads(deployment.cli(*arguments, "--json").stdout)


def receipt(id, state, channel="sms", provider="texts"):
    now = datetime.now(UTC)
    return DeliveryReceipt(
        channel=channel, provider=provider, id=id, state=state, at=now, received_at=now
    )


def test_an_email_without_a_response_is_replayed_only_with_consent(deploy, tmp_path):
    site, path = deploy(unknown="resend", give_up_after="4s"), tmp_path / "mails.csv"
    busy = Answer(smtp_stage="rcpt", smtp_reply="450 4.2.1 try later")
    site.sandbox.script("silent@example.com", Answer(reset="after"), then=busy)
    site.sandbox.script("busy@example.com", then=busy)
    rows = "".join(f"{name},email,{name}@example.com,Hi,Hi\n" for name in ("silent", "busy"))
    path.write_text(f"id,channel,recipient,subject,body\n{rows}")
    site.worker("email")
    site.archiver()
    site.cli("send", "--file", str(path), "--name", "mails")
    eventually(lambda: site.store.get("silent") and site.store.get("busy"), "both dead letters")

    status = facts(site, "status", "silent")
    assert (status["state"], status["archive"][0]["reason"]) == ("unknown", "retries_exhausted")
    assert status["advice"]["command"] == "notify dead replay silent --unknown"
    shown = facts(site, "batch", "show", "mails")
    assert (shown["unknown"], shown["dead"]) == (1, 1)

    for replay in (
        ("dead", "replay", "silent"),
        ("dead", "replay", "--all"),
        ("batch", "retry-failed", "mails"),
    ):
        assert facts(site, *replay)["left_out"] == {"unknown outcome": 1}, replay
    by_timer = facts(site, *timer_command())
    assert (by_timer["sent"], by_timer["left_out"]) == (1, {"unknown outcome": 1})
    assert facts(site, "dead", "replay", "silent", "--unknown")["may_arrive_twice"] == 1
    assert facts(site, "dead", "replay", "silent", "--unknown", "--yes")["sent"] == 1


def test_batch_show_counts_receipts(deployment, tmp_path):
    path, listed = tmp_path / "people.csv", tmp_path / "outcomes.csv"
    rows = "".join(f"n-{n},sms,+4917000000{n:02},Hi\n" for n in range(4))
    path.write_text(f"id,channel,recipient,body\n{rows}")
    deployment.cli("send", "--file", str(path), "--name", "four")
    deployment.worker()
    for number in range(4):
        deployment.until_sent(f"n-{number}")
    with Stores(deployment.settings) as stores:
        stores.records.add(stores.stream)
        states = ReceiptState.DELIVERED, ReceiptState.DELIVERED, ReceiptState.UNDELIVERED
        stores.records.add_receipts([receipt(f"n-{n}", state) for n, state in enumerate(states)])
        # The archive remembers longer than the ledger.
        assert stores.redis.client.delete(f"{deployment.settings.redis.prefix}:n:n-0")

    shown = facts(deployment, "batch", "show", "four", "--outcomes", str(listed))
    counted = {name: shown[name] for name in ("state", "sent", "delivered", "undelivered")}
    assert counted == {"state": "finished", "sent": 4, "delivered": 2, "undelivered": 1}
    assert shown["outcomes"] == {"sent": 4}
    assert [row[2:] for row in csv.reader(listed.read_text().splitlines())][1:] == [
        ["sent", ""]
    ] * 4
    assert facts(deployment, "cancel", "--batch", "four")["counts"] == {"sent": 4}


def test_a_dismissed_letter_is_replayed_only_by_name(deployment):
    dead_letter(deployment, text(1), text(2))
    dead_letter(deployment, text(3), reason=Reason.UNKNOWN_OUTCOME)
    assert facts(deployment, "dead", "dismiss", "n-1", "n-3", "--yes")["letters"] == 2
    assert facts(deployment, *timer_command())["letters"] == 1
    assert facts(deployment, "status", "n-1")["state"] == "failed"
    assert facts(deployment, "dead", "replay", "n-1", "--yes")["sent"] == 1
    with Stores(deployment.settings) as stores:
        stores.records.add_receipts([receipt("n-3", ReceiptState.DELIVERED)])
    states = [deployment.store.get(f"n-{n}")[0].state for n in (1, 2, 3)]
    assert states == ["replayed", "replayed", "delivered"]
