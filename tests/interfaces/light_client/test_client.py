"""What ``notify_client.Client`` does only with the real API: keys, rates and callbacks."""

import re

import pytest
from notify_client import Accepted, Client, InvalidRequest, NotAllowed, verify_callback

from tests.support.deployment import ROOT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("light-client")]

NUMBER = "+491701234567"


def connect(site, name="shop", **options):
    return Client(site.api_url, (site.directory / name).read_text(), **options)


def test_errors_name_their_cause(site):
    with connect(site) as client, pytest.raises(InvalidRequest) as raised:
        client.send("sms", NUMBER)
    assert raised.value.fields == {"body": "is required for sms"}
    with Client(site.api_url, "wrong") as client, pytest.raises(NotAllowed, match="API key"):
        client.send("sms", NUMBER, body="Hello")


def test_a_suppressed_recipient_gets_nothing(site):
    with connect(site) as client:
        client.suppress("sms", "+491701234500")
        id = client.send("sms", "+491701234500", body="Hello").id
        eventually(lambda: client.status(id).reason == "suppressed", "the suppression")


def test_a_batch_beyond_the_rate_is_completed_by_retries(site):
    with connect(site, "slow") as client:
        batch = [{"channel": "sms", "recipient": "+491701234501", "body": f"{n}"} for n in range(4)]
        assert [type(each) for each in client.send_many(batch)] == [Accepted] * 4
    eventually(lambda: len(site.sandbox.received("+491701234501")) == 4, "four messages")


@pytest.mark.essential
def test_a_real_callback_is_verified(site):
    with connect(site, "billing") as client:
        id = client.send("sms", NUMBER, body="Paid", labels={"invoice": "7"}).id
    eventually(lambda: site.sandbox.received("/hook/billing"), "the callback")
    post = site.sandbox.received("/hook/billing")[0]
    event = verify_callback(
        post.body.encode(), post.headers, (site.directory / "secret").read_text()
    )
    assert (event.id, event.state, event.labels) == (id, "sent", {"invoice": "7"})


def test_the_programs_in_the_guide_run(environment, site):
    guide = (ROOT / "ops/guides/python.md").read_text(encoding="utf-8").partition("\n## Django")[0]
    programs = re.findall(r"(?ms)^```python \S+\n(.*?)^```", guide)
    assert len(programs) == 3
    for program in programs:
        names = {}
        exec(program, names)
        assert not names.get("refused")
        if "client" in names:
            names["client"].close()
    eventually(lambda: site.sandbox.received("+491701234568"), "the batch's second message")
