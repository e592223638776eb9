"""A customer's server was down: what it missed, resending, testing, and its login."""

import json
import re
from base64 import b64encode
from datetime import UTC, datetime, timedelta

import pytest
from notify_client import Client, InvalidRequest

from notify import Endpoints, load_settings
from notify.core.directory.endpoints import MISSED_WINDOW, TEST_EVENT
from notify.core.message import Envelope
from notify.core.placeholders import address_of
from notify.errors import InvalidNotification
from notify.operations.api_keys import create_key
from notify.operations.tenants.endpoint_resending import example_delivery
from notify.stores import retry_copies
from notify.stores.directory.suppressions import SuppressionList
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import endpoints_site, verifies
from tests.support.workflows.light_calls import listed

pytestmark = [pytest.mark.broker, pytest.mark.redis]
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
LOGIN = {"Authorization": "Bearer opensesame"}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """A retry waits for an hour. Only the sandbox is on the allowlist."""
    options = {"retry_delays": [1, 3600], "give_up_after": "1d"}
    with endpoints_site(tmp_path_factory.mktemp("outage"), servers, **options) as site:
        site.retry_after_an_hour("webhook")
        with (site.config / "notify.toml").open("a") as file:
            file.write(f'\n[allowlist]\nrecipients = ["{site.sandbox.http_url}"]\n')
        scopes = ["send", "read", "tenants", "endpoints"]
        _, key = create_key(site.config, name="shop", scopes=scopes, callback="shop")
        site.light = Client(site.deployment.api_url, key)
        site.deployment.api()
        site.start_worker()
        site.deployment.archiver()
        yield site


def command(customer, name, *arguments):
    ran = customer.site.deployment.cli("endpoints", name, customer.id, *arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.strip()


def add_disabled(customer):
    customer.add()
    return customer.endpoints.update(customer.id, "main", enabled=False)


@pytest.mark.promise
@pytest.mark.parametrize("is_forgotten", [False, True])
def test_a_missed_event_goes_to_its_endpoint_alone(site, customer, is_forgotten):
    add_disabled(customer)
    cancelled = site.light.send_event(customer.id, "a").id
    site.until_archived(cancelled, "skipped")
    customer.add("other")
    id = site.light.send_event(customer.id, "a").id
    site.until_archived(id, "routed")
    for each in (cancelled, id):
        assert site.until_archived(f"{each}:main", "failed").callback is None
        if is_forgotten:
            site.forget(each, f"{each}:main")
    site.light.cancel(cancelled)
    command(customer, "set", "main", "--enable")
    assert command(customer, "resend", "main", "--since", LONG_AGO.isoformat()) == "1 resent"
    (late,), (punctual,) = customer.requests(), customer.requests("other")
    assert (late.id, json.loads(late.body)) == (f"{id}:main", json.loads(punctual.body))


@pytest.mark.parametrize(("hours", "is_kept"), [(-1, True), (1, False)])
def test_missed_events_are_kept_for_a_week_after_the_disabling(site, customer, hours, is_kept):
    customer.add()
    then = datetime.now(UTC) - MISSED_WINDOW - timedelta(hours=hours)
    earlier = SuppressionList(
        site.stores.redis, prefix=site.settings.redis.prefix, clock=then.timestamp
    )
    earlier.add(
        "webhook", address_of(customer.id, "main"), reason="disabled", source="notify", by="a"
    )
    id = customer.send()
    site.until_state(id, "skipped")
    assert bool(site.ledger.record(f"{id}:main")) == is_kept


def test_a_missed_delivery_whose_id_is_taken_is_listed_as_a_conflict(site, customer):
    add_disabled(customer)
    taken = customer.send(id=f"{customer.id}:main")
    site.until_archived(taken, "skipped")
    customer.send(id=customer.id)
    assert listed(site.light, customer.id, taken, "failed").reason == "conflict"
    assert [each.state for each in site.stores.records.get(taken)] == ["skipped"]


@pytest.mark.promise
def test_a_hastened_retry_is_sent_once_and_shows_each_attempt(site, customer):
    customer.add()
    site.sandbox.script(customer.path(), then=Answer(status=500, body="down"))
    first, second = (f"{customer.send()}:main" for _ in "12")
    for id in (first, second):
        waiting = listed(site.light, customer.id, id, "waiting")
        assert waiting.next_attempt_at >= waiting.attempts[0].at + timedelta(minutes=59)
    assert site.light.endpoints.resend(customer.id, "main", since=waiting.next_attempt_at) == 0
    site.sandbox.script(customer.path(), Answer(status=404, body="deploying"))
    done = json.loads(command(customer, "resend", "main", "--delivery", first, "--json"))
    assert done == {"resent": 1, "hastened": 1, "more": False}
    listed(site.light, customer.id, first, "waiting", 2)
    assert site.light.endpoints.resend(customer.id, "main", since=LONG_AGO) == 2
    sent = listed(site.light, customer.id, first, "sent", 3)
    shown = [(each.outcome, each.code) for each in sent.attempts]
    assert shown == [("failed", 500), ("failed", 404), ("sent", 200)]
    assert (sent.next_attempt_at, all(each.at for each in sent.attempts)) == (None, True)
    assert '"outcome": "sent"' in command(customer, "deliveries", "main", "--json")

    site.until_state(second, "sent")
    assert site.deployment.cli("retry", "--yes").returncode == 0

    def originals():
        lines = "".join(each.text() for each in site.deployment.processes).splitlines()
        return [e for e in lines if '"duplicate"' in e and (first in e or second in e)]

    eventually(lambda: len(originals()) == 3, "the delayed messages are dropped", 60)
    assert sorted(each.id for each in customer.accepted()) == sorted([first, second])


def test_the_copies_of_retries_are_bounded_and_expire(site, customer, monkeypatch):
    customer.add()
    endpoint, copies = customer.endpoints.stored(customer.id, "main"), site.stores.retry_copies
    monkeypatch.setattr(retry_copies, "MAX_COPIED_BYTES", 3000)
    for n in range(10):
        delivery = example_delivery(endpoint, f"e{n}", None)
        copies.add(Envelope(notification=delivery, first_queued=LONG_AGO), 1 if n else 600)
    assert 0 < sum(len(each.stored) for each in copies.waiting(endpoint.address)) <= 3000
    key = f"{site.settings.redis.prefix}:retry-copies:{customer.id}/main"
    assert 1 < site.stores.redis.client.ttl(key) <= 600


@pytest.mark.promise
@pytest.mark.parametrize(("status", "state"), [(200, "sent"), (500, "failed"), (410, "failed")])
def test_a_test_of_a_disabled_endpoint_is_one_attempt(site, customer, status, state):
    before = add_disabled(customer)
    site.sandbox.script(customer.path(), Answer(status=status))
    id = command(customer, "test", "main")
    assert listed(site.light, customer.id, id, state, 1).code == status
    assert customer.endpoints.get(customer.id, "main") == before
    customer.endpoints.update(customer.id, "main", enabled=True)
    assert site.light.endpoints.resend(customer.id, "main", since=LONG_AGO) == 0
    assert len(site.sandbox.received(customer.path())) == 1


def test_an_event_cannot_imitate_a_test(site, customer):
    add_disabled(customer)
    id = customer.send(TEST_EVENT, id=f"test-{customer.id}:main:_once")
    with pytest.raises(InvalidRequest, match="id"):
        site.light.endpoints.create(customer.id, customer.url(), id="_once")
    assert site.until_archived(f"{id}:main", "failed").reason == "endpoint_disabled"
    assert site.sandbox.received(customer.path()) == []


def test_a_test_obeys_the_allowlist(site, customer):
    add_disabled(customer)
    command(customer, "set", "main", "--url", customer.url().replace("127.0.0.1", "localhost"))
    id = command(customer, "test", "main")
    assert site.until_archived(id, "skipped").reason == "not_on_allowlist"


def test_a_suppressed_url_is_shown_and_stops_resends_and_tests(site, customer):
    add_disabled(customer)
    assert site.deployment.cli("suppression", "add", "webhook", customer.url()).returncode == 0
    site.until_archived(command(customer, "test", "main"), "failed")
    assert site.sandbox.received(customer.path()) == []
    shown = site.light.endpoints.update(customer.id, "main", enabled=True)
    assert (shown.enabled, shown.disabled_reason) == (False, "url_suppressed")
    with pytest.raises(InvalidRequest, match="URL is suppressed"):
        site.light.endpoints.resend(customer.id, "main", since=LONG_AGO)


def test_headers_are_sent_and_never_shown(site, customer):
    basic = f"Basic {b64encode(b'ada:swordfish').decode()}"
    options = "--header", "Authorization: Bearer opensesame", "--header", f"X-Login: {basic}"
    made = command(customer, "add", customer.url(), "--id", "main", "--json", *options)
    customer.endpoints.encrypt_again()
    site.sandbox.script(customer.path(), Answer(status=301, body="not opensesame, nor swordfish"))
    id = f"{customer.send()}:main"
    assert listed(site.light, customer.id, id, "failed").attempts[0].response == "not ***, nor ***"
    (request,) = site.sandbox.received(customer.path())
    assert request.headers["authorization"] == LOGIN["Authorization"]
    assert verifies(request, json.loads(made)["secret"])
    stored = site.stores.redis.client.hvals(f"{site.settings.redis.prefix}:endpoints:{customer.id}")
    assert "opensesame" not in made + stored[0] + "".join(
        e.text() for e in site.deployment.processes
    )
    assert not json.loads(command(customer, "set", "main", "--no-headers", "--json"))[
        "header_names"
    ]


def test_a_chats_url_is_masked_and_survives_being_sent_back(site, customer):
    endpoints, url = site.light.endpoints, customer.url("hooks/key")
    endpoints.create(customer.id, url, id="chat", profile="mattermost")
    (shown,) = endpoints.list(customer.id)
    assert "hooks/key" not in shown.url
    assert endpoints.get(customer.id, "chat") == shown
    assert endpoints.update(customer.id, "chat", url=shown.url) == shown
    assert customer.endpoints.get(customer.id, "chat").url == url


@pytest.mark.parametrize("deleted", ["endpoint", "tenant"])
def test_an_erasure_and_a_deletion_reach_the_copies_of_retries(site, customer, deleted):
    customer.add()
    site.sandbox.script(customer.path(), then=Answer(status=500))
    copies, address = site.stores.retry_copies, address_of(customer.id, "main")
    for name in (customer.id, "other"):
        site.until_state(f"{customer.send(data={'by': f'{name}@example.com'})}:main", "waiting")
    erased = site.deployment.cli("privacy", "erase", f"{customer.id}@example.com", "--yes")
    assert erased.returncode == 0, erased.stderr
    (left,) = copies.waiting(address)
    assert "other@example.com" in left.stored
    if deleted == "tenant":
        customer.tenants.delete(customer.id)
    else:
        customer.endpoints.delete(customer.id, "main")
    copies.add(left.envelope, 600)  # as after an attempt that was in flight
    assert copies.waiting(address) == []


def test_headers_can_be_set_without_the_management_api(site, customer):
    customer.add(headers=LOGIN)
    wrong = re.sub("//.*@", "//nobody:wrong@", site.settings.broker.management_url)
    environ = site.deployment.environ | {"NOTIFY_MANAGEMENT_URL": wrong}
    with Endpoints(load_settings(environ=environ)) as endpoints:
        assert endpoints.rotate(customer.id, "main").header_names == (*LOGIN,)
        assert endpoints.update(customer.id, "main", headers={"A": "b"}).header_names == ("A",)
        assert endpoints.update(customer.id, "main", headers={}).header_names == ()


def test_a_python_program_tests_lists_and_resends(site, customer):
    add_disabled(customer)
    missed, ids = f"{customer.send()}:main", (customer.id, "main")
    site.until_archived(missed, "failed")
    with Endpoints(site.settings) as endpoints:
        tested = site.until_archived(endpoints.test(*ids), "sent").id
        assert [each.id for each in endpoints.deliveries(*ids)] == [tested, missed]
        endpoints.update(*ids, enabled=True)
        with pytest.raises(InvalidNotification, match="offset"):
            endpoints.resend(*ids, since=LONG_AGO.replace(tzinfo=None))
        assert endpoints.resend(*ids, since=LONG_AGO).resent == 1
    assert customer.requests(count=2)[1].id == missed


def test_nothing_advises_a_replay_to_a_deleted_endpoint(site, customer):
    add_disabled(customer)
    id = f"{customer.send()}:main"
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter", 60)
    customer.tenants.delete(customer.id)
    shown = site.deployment.cli("status", id).stdout
    assert "its endpoint was deleted" in shown
    assert "dead replay" not in shown

    site.deployment.cli("dead", "dismiss", id, "--yes")
    shown = site.deployment.cli("status", id).stdout
    assert "an operator has dismissed it" in shown
    assert "dead replay" not in shown


def answer_with(site, customer, status, name="main"):
    headers = {"Location": customer.url("elsewhere")}
    site.sandbox.script(customer.path(name), then=Answer(status=status, headers=headers))


@pytest.mark.parametrize(
    ("declared", "status", "state"),
    [
        ([302], 302, "sent"),
        ([302, 303], 303, "sent"),
        ([302], 200, "sent"),
        ([302], 303, "failed"),
        ([302, 303], 301, "failed"),
        ([302, 303], 307, "failed"),
        ([], 302, "failed"),
    ],
)
def test_a_declared_redirect_is_a_success_and_is_not_followed(
    site, customer, declared, status, state
):
    made = site.light.endpoints.create(
        customer.id, customer.url(), id="main", success_codes=declared
    )
    assert [*made.success_codes] == declared
    answer_with(site, customer, status)
    site.until_archived(f"{customer.send()}:main", state)
    assert len(site.sandbox.received(customer.path())) == 1
    assert not site.sandbox.received(customer.path("elsewhere"))


@pytest.mark.promise
def test_a_resend_leaves_out_what_has_arrived_with_a_declared_redirect(site, customer):
    def failed(status, name="main"):
        answer_with(site, customer, status, name)
        id = f"{customer.send()}:main"
        eventually(lambda: site.stores.dead_letters.get(id), "its dead letter", 60)
        return id

    customer.endpoints.create(customer.id, customer.url("former"), id="main")
    at_former_url = failed(302, "former")
    command(customer, "set", "main", "--url", customer.url())
    arrived, moved = failed(302), failed(301)
    command(customer, "set", "main", "--disable")
    missed = failed(302)
    command(customer, "set", "main", "--success-code", "302", "--enable")
    assert command(customer, "resend", "main", "--since", LONG_AGO.isoformat()) == "3 resent"
    for id in (at_former_url, moved, missed):
        site.until_archived(id, "sent")
    assert command(customer, "resend", "main", "--delivery", arrived) == "1 resent"


def test_success_codes_stay_until_they_are_replaced_or_the_server_changes(site, customer):
    def after(*arguments):
        return json.loads(command(customer, "set", "main", "--json", *arguments))["success_codes"]

    command(customer, "add", customer.url(), "--id", "main", "--success-code", "303")
    assert after("--url", customer.url("other"), "--event", "a") == [303]
    assert after("--no-success-codes") == []
    assert after("--success-code", "303", "--success-code", "302") == [302, 303]
    assert after("--url", customer.url().replace("127.0.0.1", "localhost")) == []


@pytest.mark.parametrize("codes", [[301], [307], [200], [404], ["302"], [302.0], 302, "302"])
def test_only_302_and_303_can_be_declared(customer, codes):
    with pytest.raises(InvalidNotification, match="success_codes: must be a list of the statuses"):
        customer.add(success_codes=codes)
