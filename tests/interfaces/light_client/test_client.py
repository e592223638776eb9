"""``notify_client.Client`` against the real API, and ``FakeClient`` against the same tests."""

import re
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest
from notify_client import (
    Accepted,
    Client,
    IdReused,
    InvalidRequest,
    NotAllowed,
    NotFound,
    TooLate,
    verify_callback,
)
from notify_client.testing import FakeClient

from tests.support.deployment import ROOT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("light-client")]

NUMBER = "+491701234567"


def connect(site, name="shop", **options):
    return Client(site.api_url, (site.directory / name).read_text(), **options)


@pytest.fixture(params=["real", "fake"])
def client(request, site):
    with connect(site) if request.param == "real" else FakeClient("shop") as made:
        yield made


def until_sent(client, id):
    if isinstance(client, FakeClient):
        client.set_state(id, "sent")
    eventually(lambda: client.status(id).state == "sent", f"{id} sent")


def test_a_repeat_is_a_duplicate_and_other_content_is_refused(client):
    first = client.send("sms", NUMBER, body="Ready", id="order-1")
    assert first == Accepted(id="shop:order-1", state="queued")
    assert client.send("sms", NUMBER, body="Ready", id=first.id).duplicate
    with pytest.raises(IdReused) as raised:
        client.send("sms", NUMBER, body="Other", id="order-1")
    assert (raised.value.id, raised.value.retryable) == ("order-1", False)


def test_scheduled_notifications_are_listed_soonest_first(client):
    labels, tomorrow = {"run": uuid4().hex}, datetime.now(UTC) + timedelta(days=1)
    times = [tomorrow.replace(microsecond=0) + timedelta(hours=hours) for hours in (2, 0, 1)]
    ids = [client.send("sms", NUMBER, body="Later", send_at=at, labels=labels).id for at in times]
    client.cancel(ids[2])
    listed = client.notifications(state="scheduled", labels=labels, page_size=1)
    assert [(each.id, each.send_at) for each in listed] == [(ids[n], times[n]) for n in (1, 0)]
    assert [each for each in client.notifications(labels=labels) if each.id != ids[2]] == []


def test_only_what_has_not_left_can_be_cancelled(client):
    later = client.send("sms", NUMBER, body="Later", send_at=datetime.now(UTC) + timedelta(days=1))
    assert later.state == "scheduled"
    client.cancel(later.id)
    assert client.status(later.id).state == "cancelled"

    now = client.send("sms", NUMBER, body="Now")
    until_sent(client, now.id)
    with pytest.raises(TooLate):
        client.cancel(now.id)
    with pytest.raises(NotFound):
        client.status("never/sent?x")


def test_a_batch_has_a_result_for_each_notification(client):
    good = {"channel": "sms", "recipient": NUMBER, "body": "Hello"}
    results = client.send_many([good, good | {"colour": "red"}, good | {"data": {1j}}, good])
    assert [type(each) for each in results] == [Accepted, InvalidRequest, InvalidRequest, Accepted]
    assert len({each.id for each in results}) == 4
    assert [type(each) for each in client.send_many([good | {"colour": "red"}])] == [InvalidRequest]
    assert client.send_many([]) == []


def test_lists_have_every_page(client):
    labels, number = {"run": uuid4().hex}, "+491701234599"
    ids = [client.send("sms", number, body=f"{n}", labels=labels).id for n in range(5)]
    for id in ids:
        until_sent(client, id)

    def listed(**filters):
        return sorted(e.id for e in client.notifications(labels=labels, page_size=2, **filters))

    eventually(lambda: listed(state="sent") == sorted(ids), "five records")
    assert listed(state=["failed", "unknown"]) == listed(channel="email") == []
    assert listed(since=datetime.now(UTC) + timedelta(hours=1)) == []
    found = list(client.search("sms", number, page_size=2))
    assert sorted(each.id for each in found) == sorted(ids)
    assert found[0].created_at <= datetime.now(UTC)
    changed, after = client.changes()
    assert {each.id for each in changed} >= set(ids)
    assert not {each.id for each in client.changes(after)[0]} & set(ids)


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
    guide = (ROOT / "ops/guides/python-client.md").read_text(encoding="utf-8")
    programs = re.findall(r"(?ms)^```python \S+\n(.*?)^```", guide)
    assert len(programs) == 3
    for program in programs:
        names = {}
        exec(program, names)
        assert not names.get("refused")
        if "client" in names:
            names["client"].close()
    eventually(lambda: site.sandbox.received("+491701234568"), "the batch's second message")
