"""A tenant's events reach its endpoints, as the Standard Webhooks library sees it."""

import json
from datetime import UTC, datetime, timedelta

import notify_client
import pytest
import requests

from notify import Notification
from notify.core.directory.endpoints import MAX_EVENT_BYTES
from notify.core.placeholders import address_of
from notify.intake import SendRequest, build
from notify.intake.events import as_event
from notify.lookup.deliveries import list_deliveries
from notify.operations.tenants import endpoint_resending
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.web.api_client import problem
from tests.support.workflows.endpoints_site import CALLBACK_SECRET, Customer, verifies

pytestmark = [pytest.mark.broker, pytest.mark.redis]
HOUR = timedelta(hours=1)


def post(site, customer, app="shop", **fields):
    return site.apps[app].call("POST", f"tenants/{customer.id}/events", {"type": "a.b"} | fields)


def listed(site, customer, state, name="main"):
    """Waits until the newest delivery has this state, and returns it."""

    def newest():
        found = next(site.light.endpoints.deliveries(customer.id, name), None)
        return found if found and found.state == state else None

    return eventually(newest, f"a delivery is {state}", 60)


@pytest.mark.promise
@pytest.mark.essential
def test_each_endpoint_that_wants_an_event_gets_it_once_with_its_own_secret(site, customer):
    wanting = {"all": [], "star": ["*"], "group": ["invoice.*"], "exact": ["x", "invoice.paid"]}
    others = {"other": ["invoice.sent"], "prefix": ["invoice"], "case": ["Invoice.*"], "off": []}
    secrets = {n: customer.add(n, events=e).secret for n, e in (wanting | others).items()}
    customer.endpoints.update(customer.id, "off", enabled=False)
    stranger = Customer(site)
    stranger.add()
    data, id = {"to": 'Zoë "<b>" {{ x }} {id} 🎉', "lines": [1, None, 2.5]}, f"paid-{customer.id}"

    first, second = (site.light.send_event(customer.id, "invoice.paid", data, id=id) for _ in "12")
    assert (first.duplicate, second.duplicate, second.id) == (False, True, first.id)
    site.until_state(first.id, "routed")
    for name in wanting:
        (request,) = customer.requests(name)
        assert [each for each, secret in secrets.items() if verifies(request, secret)] == [name]
        assert request.headers["webhook-id"] == f"{first.id}:{name}"
        body = json.loads(request.body)
        assert abs(datetime.fromisoformat(body.pop("timestamp")) - datetime.now(UTC)) < HOUR
        assert body == {"type": "invoice.paid", "data": data}
    site.until_archived(first.id, "routed")
    assert site.light.status(first.id).explanation.startswith(f"routed: deliveries: {len(wanting)}")
    assert [
        *(each for name in others for each in customer.accepted(name)),
        *stranger.accepted(),
    ] == []


def test_many_events_at_once_each_reach_each_endpoint_once(site, customer):
    names = "one", "two", "three"
    for name in names:
        customer.add(name)
    events = [build(SendRequest(**as_event(customer.id, "a", {"n": n}))) for n in range(40)]
    assert not any(each.error for each in site.client.send_many(events))
    for name in names:
        arrived = sorted(each.id for each in customer.requests(name, len(events)))
        assert arrived == sorted(f"{each.id}:{name}" for each in events)


def test_an_event_that_the_ledger_may_have_forgotten_is_not_sent(site, customer):
    customer.add()
    id = customer.send(created_at=datetime.now(UTC) - timedelta(days=60))
    assert site.until_archived(id, "failed").reason == "expired"


def test_a_second_copy_from_python_reaches_nobody_again(site, customer):
    customer.add()
    id = customer.send(id=f"twice-{customer.id}")
    site.until_state(f"{id}:main", "sent")
    customer.add("later")
    customer.send(id=id)
    last = customer.send()
    site.until_state(f"{last}:main", "sent")
    assert [each.id for each in customer.accepted()] == [f"{id}:main", f"{last}:main"]
    assert [each.id for each in customer.requests("later")] == [f"{last}:later"]


def test_an_event_that_matches_nothing_has_a_record_that_says_so(site, customer):
    customer.add(events=["other"])
    id = site.light.send_event(customer.id, "invoice.paid").id
    site.until_archived(id, "skipped")
    status = site.light.status(id)
    assert (status.state, status.reason, status.tenant) == ("skipped", "no_endpoint", customer.id)


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"type": ""}, "type"),
        ({"type": "a b"}, "type"),
        ({"type": "invoice.*"}, "type"),
        ({"data": [1]}, "data"),
        ({"id": "x" * 90}, "id"),
        ({"labels": {"notify.tenant": "other"}}, "labels"),
        ({"url": "https://example.com"}, "url"),
        ({"data": {"text": "x" * MAX_EVENT_BYTES}}, "bytes"),
    ],
)
def test_a_wrong_event_is_refused(site, customer, fields, named):
    response = post(site, customer, **fields)
    assert response.status_code in (413, 422)
    assert named in response.text


def test_the_largest_event_can_be_delivered(site, customer):
    customer.add("e" * 40)
    text = "x" * (MAX_EVENT_BYTES - 1000)
    assert post(site, customer, id=customer.id.ljust(75, "i"), data={"text": text}).ok
    assert json.loads(customer.requests("e" * 40)[0].body)["data"] == {"text": text}


def test_who_may_send_an_event(site, customer):
    customer.add()
    assert problem(post(site, customer, "old"))[0] == 403
    assert problem(post(site, customer, "texts"))[0] == 403
    assert post(site, customer, "trial").status_code == 202
    unknown = site.apps["shop"].call("POST", "tenants/nobody/events", {"type": "a"})
    assert (unknown.status_code, "tenant" in unknown.text) == (422, True)
    last = post(site, customer).json()["id"]
    assert [each.id for each in customer.requests()] == [f"{last}:main"]


@pytest.mark.parametrize("endpoint", ["", "main"])
@pytest.mark.parametrize("with_tenant", [False, True])
def test_the_scope_send_cannot_have_anything_signed(site, customer, endpoint, with_tenant):
    customer.add()
    forged = {"channel": "webhook", "recipient": address_of(customer.id, endpoint)}
    forged |= {"data": {"type": "a", "data": {}}, "tenant": customer.id if with_tenant else None}
    response = site.apps["old"].call("POST", "notifications", forged)
    if response.ok:
        site.until_state(response.json()["id"], "failed")
    else:
        assert response.status_code in (403, 422)
    assert customer.accepted() == []


def test_a_chat_gets_one_post_as_text(site, customer):
    url = customer.url("hooks/key")
    assert (
        customer.endpoints.create(customer.id, url, id="chat", profile="mattermost").secret is None
    )
    for data in ({"text": "Paid @channel", "invoice": 7}, {"invoice": 7}, {"text": "Paid\0"}):
        site.until_state(f"{customer.send(data=data)}:chat", "sent")
    posts = customer.accepted("hooks/key")
    assert "webhook-signature" not in posts[0].headers
    texts = [json.loads(each.body)["text"] for each in posts]
    assert texts == ["Paid @\u200bchannel", 'invoice.paid: {"invoice": 7}', "Paid"]


def test_a_chat_gets_no_resend_of_a_post_that_may_have_arrived(site, customer):
    url, since = customer.url("hooks/key"), datetime.now(UTC)
    customer.endpoints.create(customer.id, url, id="chat", profile="mattermost")
    site.sandbox.script(customer.path("hooks/key"), then=Answer(status=504))
    id = f"{customer.send()}:chat"
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter", 60)
    customer.endpoints.update(customer.id, "chat", enabled=True)
    assert site.light.endpoints.resend(customer.id, "chat", since=since) == 0


def test_the_page_and_the_status_of_an_event_list_its_deliveries(site, customer):
    for name in ("main", "moved"):
        customer.add(name)
    site.sandbox.script(customer.path("moved"), Answer(status=301))
    id = customer.send()
    for each, state in ((id, "routed"), (f"{id}:main", "sent"), (f"{id}:moved", "failed")):
        site.until_archived(each, state)
    shown = site.deployment.cli("status", id).stdout
    assert f"{id}:main: sent" in shown
    assert f"{id}:moved: failed" in shown
    assert "unnecessary" not in shown
    page = requests.get(f"{site.deployment.console_url}/notifications/{id}", timeout=60).text
    assert ("The event" in page, "Runs published" in page) == (True, False)


@pytest.mark.parametrize("since", ["2027-03-01T09:00:00", "2027-03-01", 1800000000])
def test_a_resend_needs_a_time_with_an_offset(site, customer, since):
    customer.add()
    with pytest.raises(notify_client.InvalidRequest) as raised:
        site.light.endpoints.resend(customer.id, "main", since=since)
    assert list(raised.value.fields) == ["since"]


@pytest.mark.parametrize(
    ("since", "resent"), [("0001-01-01T00:00:00+14:00", 1), ("9999-12-31T23:59:59-12:00", 0)]
)
def test_a_resend_takes_a_time_at_either_end_of_the_calendar(site, customer, since, resent):
    customer.add()
    site.sandbox.script(customer.path(), Answer(status=301))
    site.light.send_event(customer.id, "invoice.paid")
    failed = listed(site, customer, "failed")
    eventually(lambda: site.stores.dead_letters.get(failed.id), "the dead letter")
    assert site.light.endpoints.resend(customer.id, "main", since=since) == resent


def test_the_webhook_id_is_the_same_on_each_attempt_and_resend(site, customer):
    secret, since = customer.add().secret, datetime.now(UTC)
    site.sandbox.script(customer.path(), Answer(status=500), Answer(status=301))
    id = site.light.send_event(customer.id, "invoice.paid").id
    failed = listed(site, customer, "failed")
    assert (failed.event, failed.type, failed.code) == (id, "invoice.paid", 301)
    assert failed.failed_attempts == 2
    eventually(lambda: site.stores.dead_letters.get(failed.id), "the dead letter")

    assert site.light.endpoints.resend(customer.id, "main", since=since + HOUR) == 0
    assert site.light.endpoints.resend(customer.id, "main", since=since) == 1
    assert verifies(customer.requests()[0], secret)
    assert listed(site, customer, "sent").code == 200
    assert site.light.endpoints.resend(customer.id, "main", since=since) == 0
    attempts = site.sandbox.received(customer.path())
    assert [each.id for each in attempts] == [failed.id] * 3
    assert json.loads(attempts[2].body) == json.loads(attempts[0].body)


def test_a_delivery_that_is_sent_while_the_list_is_read_has_its_code(site, customer, monkeypatch):
    customer.add()
    since = datetime.now(UTC)
    site.sandbox.script(customer.path(), Answer(status=301))
    site.light.send_event(customer.id, "invoice.paid")
    id, stores = listed(site, customer, "failed").id, site.stores
    eventually(lambda: stores.dead_letters.get(id), "the dead letter")
    read_ledger = stores.ledger.records

    def resend_first(ids):
        assert site.light.endpoints.resend(customer.id, "main", since=since) == 1
        eventually(lambda: stores.records.get(id)[-1].state == "sent", "it is archived")
        eventually(lambda: all(each.id != id for each in stores.stream), "it leaves the stream")
        return read_ledger(ids)

    monkeypatch.setattr(stores.ledger, "records", resend_first)
    (delivery,), _ = list_deliveries(stores.endpoints.get(customer.id, "main"), stores, limit=5)
    assert (delivery.state, delivery.code) == ("sent", 200)
    assert [each.code for each in delivery.attempts] == [301, 200]


@pytest.mark.parametrize(("status", "reason"), [(410, "endpoint_gone"), (500, "endpoint_failing")])
def test_a_dead_endpoint_is_disabled_for_its_tenant_alone(site, customer, status, reason):
    other, since = Customer(site), datetime.now(UTC)
    customer.add()
    other.endpoints.create(other.id, customer.url(), id="main")
    site.sandbox.script(customer.path(), then=Answer(status=status))
    id = site.light.send_event(customer.id, "invoice.paid").id

    def reported():
        return [each for each in site.accepted("/hook/shop") if customer.id in each.body]

    (callback,) = eventually(reported, "the callback", 60)
    event = notify_client.verify_callback(callback.body.encode(), callback.headers, CALLBACK_SECRET)
    assert (event.state, event.reason) == ("endpoint_disabled", reason)
    assert (event.tenant, event.endpoint) == (customer.id, "main")
    disabled = site.light.endpoints.get(customer.id, "main")
    assert (disabled.enabled, disabled.disabled_reason) == (False, reason)
    listed(site, customer, "failed")
    eventually(lambda: site.stores.dead_letters.get(f"{id}:main"), "the dead letter")
    with pytest.raises(notify_client.InvalidRequest, match="enable it first"):
        site.light.endpoints.resend(customer.id, "main", since=since)

    site.sandbox.script(customer.path())
    plain = Notification(channel="webhook", recipient=customer.url(), body="Hello")
    ids = {f"{other.send()}:main", site.client.send(plain)}
    assert {each.id for each in customer.requests(count=2)} == ids
    assert site.light.endpoints.update(customer.id, "main", enabled=True).enabled
    assert site.light.endpoints.resend(customer.id, "main", since=since) == 1
    assert customer.requests(count=3)[2].id == f"{id}:main"
    assert len(reported()) == 1


def test_without_a_callback_the_operator_learns_of_a_disabled_endpoint(site, customer):
    customer.add()
    site.sandbox.script(customer.path(), then=Answer(status=410))
    customer.send()

    def reports():
        return [each for each in site.accepted("ops@example.com") if customer.id in each.body]

    (report,) = eventually(reports, "the report", 60)
    assert f"notify endpoints set {customer.id} main --enable" in report.body
    assert customer.path() not in report.body


def test_a_hold_of_one_endpoint_spares_another_with_the_same_url(site, customer):
    other = Customer(site)
    customer.add()
    other.endpoints.create(other.id, customer.url(), id="main")
    site.sandbox.script(customer.path(), Answer(status=429, retry_after="600"))
    site.until_state(f"{customer.send()}:main", "waiting")
    id = other.send()
    assert [each.id for each in customer.requests()] == [f"{id}:main"]


def test_a_hold_ends_with_its_url(site, customer):
    customer.add()
    site.sandbox.script(customer.path(), Answer(status=429, retry_after="3000"))
    site.until_state(f"{customer.send()}:main", "waiting")
    customer.endpoints.update(customer.id, "main", url=customer.url("new"))
    id = f"{customer.send()}:main"
    site.until_state(id, "sent")
    assert id in [each.id for each in customer.accepted("new")]
    # The delay queues of the tests are short, so a postponed one would arrive too.
    logs = "".join(each.text() for each in site.deployment.processes).splitlines()
    assert [each for each in logs if id in each and "receiver held" in each] == []


def test_cancelling_an_event_stops_its_retries(site, customer):
    customer.add()
    site.sandbox.script(customer.path(), Answer(status=429, retry_after="3000"))
    id = site.light.send_event(customer.id, "invoice.paid").id
    site.until_state(id, "routed")
    site.until_state(f"{id}:main", "waiting")
    site.light.cancel(id)
    assert site.light.status(f"{id}:main").state == "cancelled"


def test_an_operators_suppression_of_the_url_applies(site, customer):
    customer.add()
    assert site.deployment.cli("suppression", "add", "webhook", customer.url()).returncode == 0
    id = customer.send()
    assert site.until_archived(f"{id}:main", "failed").reason == "endpoint_disabled"
    assert site.sandbox.received(customer.path()) == []


def test_a_test_event_goes_to_one_endpoint_whatever_it_wants(site, customer):
    secret = customer.add(events=["invoice.*"]).secret
    customer.add("other")
    id = site.light.endpoints.test(customer.id, "main").id
    (request,) = customer.requests()
    assert (request.id, json.loads(request.body)["type"]) == (id, "endpoint.test")
    assert verifies(request, secret)
    assert listed(site, customer, "sent").id == id
    assert customer.accepted("other") == []


def test_no_store_or_log_has_a_url_or_a_secret(site, customer):
    secret = site.light.endpoints.create(customer.id, customer.url(), id="main").secret
    refusals = Answer(status=500), Answer(status=301, headers={"Location": customer.url("moved")})
    site.sandbox.script(customer.path(), *refusals)
    id = f"{site.light.send_event(customer.id, 'invoice.paid').id}:main"
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter")
    redis, directory = site.stores.redis.client, site.deployment.directory
    readers = {
        "hash": redis.hgetall,
        "string": redis.get,
        "stream": redis.xrange,
        "zset": lambda key: redis.zrange(key, 0, -1),
    }
    texts = [
        f"{key} {readers.get(redis.type(key), str)(key)}"
        for key in redis.scan_iter(f"{site.settings.redis.prefix}:*", count=10_000)
    ]
    files = [*directory.glob("*.log"), *directory.glob("archive.sqlite3*")]
    texts += [each.read_text(errors="replace") for each in files]
    texts.append(site.deployment.cli("dead", "show", id, "--reveal", "--json").stdout)
    page = requests.get(f"{site.deployment.console_url}/tenants/{customer.id}", timeout=60)
    assert id in texts[-1]
    assert "Endpoint main" in page.text
    for private in (secret[6:30], customer.path().split("/")[2]):
        assert [each[:200] for each in (*texts, page.text) if private in each] == []


@pytest.mark.promise
@pytest.mark.parametrize("by", ["id", "label", "id that Redis has forgotten"])
def test_a_resend_skips_a_cancelled_event(site, customer, monkeypatch, by):
    customer.add()
    since, ids = datetime.now(UTC), []
    for order in ("wrong", "right"):
        site.sandbox.script(customer.path(), Answer(status=301))
        labels = {order: customer.id}
        ids.append(site.light.send_event(customer.id, "invoice.paid", labels=labels).id)
        site.until_archived(f"{ids[-1]}:main", "failed")
    if "forgotten" in by:
        site.until_archived(ids[0], "routed")
        site.forget(ids[0], f"{ids[0]}:main")
    if by == "label":
        site.light.cancel_labelled("wrong", customer.id)
    else:
        site.light.cancel(ids[0])

    # The cancelled one fills the first page.
    monkeypatch.setattr(endpoint_resending, "MAX_RESENT", 1)
    (endpoint,) = site.stores.endpoints.of_tenant(customer.id)
    assert endpoint_resending.resend(endpoint, since, site.stores, by="test").resent == 1
    assert site.light.endpoints.resend(customer.id, "main", since=since) == 0
    assert [each.id for each in customer.requests()] == [f"{ids[1]}:main"]
