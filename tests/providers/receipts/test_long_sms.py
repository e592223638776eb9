"""A long SMS through Vonage, from the provider's response to the last part's receipt."""

import json

import pytest
import requests

from notify.config import load_settings
from notify.config.receipts import ReceiptScope
from notify.testing.sandbox import Answer
from tests.support.deployment import sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def test_every_part_must_arrive_and_a_failed_one_causes_no_failover(deploy, sandbox, tmp_path):
    key = tmp_path / "key"
    key.write_text("k" * 32)
    providers = "".join(
        f'[[providers]]\nname = "{name}"\ntype = "profile"\nprofile = "vonage"\n'
        f'values = {{ api = "{sandbox.http_url}/hook/{name}", key = "k", sender = "Notify" }}\n'
        f'secrets.api_secret_file = "{key}"\n'
        for name in ("first", "second")
    )
    site = deploy(providers={"sms": providers})
    site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
    site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = str(key)
    url = load_settings(environ=site.environ).receipts.address(ReceiptScope("sms", "first")).url
    parts = [{"status": "0", "message-id": part} for part in "ab"]
    accepted = json.dumps({"message-count": "2", "messages": parts})
    sandbox.script("/hook/first/sms/json", then=Answer(body=accepted))
    site.worker()
    site.archiver()
    site.api()

    def state_after(id, part, status, code):
        event = {"client-ref": id, "messageId": part, "status": status, "err-code": code}
        assert requests.post(url, json=event, timeout=30).status_code == 200

        def shown():
            story = json.loads(site.cli("status", id, "--json").stdout)
            return any(each["part"] == part for each in story["receipts"])

        eventually(shown, f"the receipt of part {part}")
        return json.loads(site.cli("status", id, "--json").stdout)["state"]

    # Code 8 is a fault in the network, which would cause a failover if it were in a response.
    ends = [("whole", "delivered", "0", "delivered"), ("half", "failed", "8", "undelivered")]
    for id, status, code, state in ends:
        site.send(sms(id=id))
        site.until_sent(id)
        assert state_after(id, "a", "delivered", "0") == "sent"
        assert state_after(id, "b", status, code) == state
    assert [each.recipient for each in sandbox.received()] == ["/hook/first/sms/json"] * 2

    # Vonage refuses the second part. The first part's receipt does not make the SMS delivered.
    parts[1] = {"status": "9"}
    partly = json.dumps({"message-count": "2", "messages": parts})
    sandbox.script("/hook/first/sms/json", then=Answer(body=partly))
    site.send(sms(id="partly"))
    assert site.until_settled("partly").attempts[0]["code"] == "partly_accepted"
    assert state_after("partly", "a", "delivered", "0") == "failed"
    assert [each.recipient for each in sandbox.received()] == ["/hook/first/sms/json"] * 3
