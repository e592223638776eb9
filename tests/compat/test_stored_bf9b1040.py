"""What 0.10.0 was the first to store: tenants' accounts and wording, ``at_most``, and clicks.

``test_stored_with_tenants.py`` tests the rest of its sample.
"""

import json

import pytest

from tests.support.release_data import given, load, missing

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

RELEASE = "bf9b1040"
SENDERS = {"lakeside": "+491701230131", "hillside": "+491701230132"}
STOPPED = "+491701230133"


@pytest.fixture
def site(request):
    """All waits are over, including the five minutes for which a 429 has paused SMS."""
    with load(request, RELEASE, "sqlite", now=given(RELEASE)["due"] + 300) as loaded:
        loaded.deployment.api()
        yield loaded


def post(site, id, **fields):
    answer = site.call("POST", "/v1/notifications", "clinic", json={"id": id, **fields})
    assert answer.status_code == 202, answer.text


def test_accounts_wording_a_declined_sequence_and_a_click_are_shown_as_before(site):
    groups = json.loads(site.read("expected.json")).values()
    shown = {asked: each for group in groups for asked, each in group.items()}
    routes = [asked for asked in shown if asked.startswith("clinic ")]
    assert len(routes) == 6
    for route in routes:
        answer = site.call("GET", f"/v1{route.split()[1]}", "clinic")
        assert not [*missing(shown[route], answer.json(), route)]


def test_waiting_messages_use_their_tenants_account_and_wording(site):
    site.publish(*(e for e in site.messages() if "clinic:" in e["headers"].get("notify-id", "")))
    site.start_worker()
    for tenant, sender in SENDERS.items():
        site.until_state(f"clinic:queued-{tenant}", "sent")
        assert site.arrived(f"clinic:queued-{tenant}").sender == sender
    site.until_state("clinic:recall:sms", "sent")
    assert site.arrived("clinic:recall:sms").body.strip() == "Dr. Sørensen expects you in May."


def test_a_stop_to_a_tenants_number_holds_for_that_tenant_only(site):
    site.start_worker()
    for tenant, state in {"lakeside": "failed", "hillside": "failed", "acme": "sent"}.items():
        post(site, f"new-{tenant}", channel="sms", recipient=STOPPED, body="Hi", tenant=tenant)
        site.until_state(f"clinic:new-{tenant}", state)
    assert [each.id for each in site.deployment.sandbox.received(STOPPED)] == ["clinic:new-acme"]


def test_a_run_still_counts_towards_its_workflows_limit(site):
    site.start_worker()
    for what, state in {"gauze": "skipped", "masks": "routed"}.items():
        run = {"channel": "person", "recipient": "u-val", "template": "stock"}
        post(site, f"new-{what}", **run, variables={"what": what})
        site.until_state(f"clinic:new-{what}", state)
