"""The operators' pages say what has happened, and their actions do what they say."""

import re
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from notify_client import Client
from playwright.sync_api import expect

from notify import Endpoints, Schedules, Tenants
from notify.errors import InvalidInput
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Answer
from tests.interfaces.console.operating import archive, press, says
from tests.support.deployment import PROVIDERS, sms
from tests.support.waiting import eventually
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import check_page
from tests.support.workflows.endpoints_site import KEY
from tests.support.workflows.people_site import people_site, write_workflow
from tests.support.workflows.sequences_site import write_sequence
from tests.support.workflows.waiting_places import quiet_now

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

CODE = {"code": "7"}


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    providers = {name: f"{text}breaker.enabled = false\n" for name, text in PROVIDERS.items()}
    providers["sms"] += providers["sms"].replace('"texts"', '"standby"')
    with people_site(tmp_path_factory.mktemp("truth"), servers, providers=providers) as site:
        deployment = site.deployment
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        write_workflow(site.config, "news", 'steps = [{ send = ["email"] }]')
        site.reload()
        scopes = ["send", "read", "topics", "broadcast", "endpoints", "schedules"]
        site.app = Client(deployment.api_url, create_key(site.config, name="app", scopes=scopes)[1])
        site.cli = deployment.cli
        deployment.api(console=True)
        site.worker = site.start_worker()
        deployment.archiver()
        deployment.start("beat")
        with Schedules(site.settings) as site.schedules:
            yield site


@pytest.fixture
def page(browser, site):
    with watched_page(browser, site.deployment.console_url) as opened:
        yield opened


@contextmanager
def email_disabled(site):
    def switch(command, mode):
        line = f'"provider":"mails","breaker":"closed","mode":"{mode}"'
        before = site.worker.text().count(line)
        site.cli("providers", command, "email", "mails")
        eventually(lambda: site.worker.text().count(line) > before, "the worker knows it")

    switch("disable", "disabled")
    try:
        yield
    finally:
        switch("enable", "enabled")


def attention(page):
    return page.get_by_role("region", name="Needs attention")


def test_the_overview_counts_what_endpoints_accepted_and_names_the_disabled_ones(site, page):
    Tenants.on(site.stores, by="test").put("acme")
    endpoints = Endpoints.on(site.stores, by="test")
    for name in ("good", "gone"):
        endpoints.create("acme", f"{site.sandbox.http_url}/hook/{name}", id=name)
    site.sandbox.script("/hook/gone", then=Answer(status=410))
    events = [site.app.send_event("acme", "invoice.paid", {}).id for _ in range(3)]
    for id in events:
        site.until_archived(f"{id}:good", "sent")
        site.until_archived(id, "routed")
    page.goto("/overview")
    chart = page.locator("section", has=page.get_by_role("link", name="Webhook", exact=True))
    expect(chart).to_contain_text(re.compile(r"\b3 sent"))
    expect(attention(page)).to_contain_text("1 endpoint disabled")
    press(page, "1 endpoint disabled")
    says(page, "Disabled endpoints", "gone", "no longer exists")
    check_page(page, "tenants-disabled")
    press(page, "acme")
    says(page, *(id[:10] for id in events))
    check_page(page, "tenant-deliveries")

    press(page, "Enable and resend")
    page.get_by_label("Since").fill(f"{datetime.now(UTC) + timedelta(days=2):%Y-%m-%d}")
    press(page, "Yes")
    says(page, "in the future")
    assert not endpoints.get("acme", "gone").enabled

    site.until_archived(endpoints.test("acme", "good"), "sent")
    usage = "usage", "--per", "tenant", "--csv"
    eventually(lambda: re.search(r"(?m)^,webhook,1\b", site.cli(*usage).stdout), "the test's usage")
    assert re.search(r"(?m)^acme,webhook,3\b", site.cli(*usage).stdout)


def test_a_failing_provider_needs_attention_and_is_not_offered_as_a_standby(site, page):
    page.goto("/overview")
    expect(attention(page)).not_to_contain_text("SMS texts")
    messages = [sms(recipient=f"+49170999000{n}") for n in range(8)]
    for each in messages:
        site.sandbox.script(each.recipient, Answer(status=401))
    site.deployment.send(*messages)
    expect(attention(page)).to_contain_text("SMS texts")
    expect(page.get_by_role("region", name="Doctor")).not_to_contain_text("healthy")
    page.click("#refresh button")
    check_page(page, "overview-attention")
    page.goto("/providers/sms/standby/pause")
    says(page, "only texts left, which is failing")
    site.cli("providers", "enable", "sms", "texts")


def test_changing_a_pause_keeps_its_end_and_cuts_no_word(site, page):
    site.cli("providers", "disable", "sms", "standby")
    page.goto("/providers/sms/standby/pause")
    says(page, "It is disabled by", "Keep it until somebody enables it")
    check_page(page, "provider-change")
    page.fill(
        "#why", "Vendor incident INC-4711: HTTP 500 on every request, ticket is open with them"
    )
    press(page, "Change the pause")
    state = site.stores.limits.states("sms", ["standby"])["standby"]
    assert (state.mode, state.until) == ("disabled", None)
    assert state.by.endswith("on every request,…)")
    site.cli("providers", "enable", "sms", "standby")


@pytest.mark.promise
def test_pausing_a_schedule_stops_the_occurrence_that_waits(site, page):
    ada = site.someone(quiet=[quiet_now()])
    values = {"channel": "person", "recipient": ada.id, "template": "news", "variables": CODE}
    site.schedules.add("daily", values | {"every": "24h"})
    site.cli("schedule", "fire", "daily", "--yes")
    (occurrence,) = site.schedules.get("daily").position.history
    site.until_state(occurrence.id, "waiting")
    page.goto("/schedules/daily")
    says(page, "waiting", "u***@example.com")
    check_page(page, "schedule-waiting")
    press(page, "Pause")
    says(page, "What was waiting is cancelled")
    site.people.put(ada.id, email=ada.email)
    site.until_archived(occurrence.id, "cancelled")
    assert site.accepted(ada.email) == []


def test_pausing_stops_each_waiting_occurrence_for_a_topic(site):
    ada = site.someone(quiet=[quiet_now()])
    site.app.topics.add("hourly", [ada.id])
    values = {"channel": "person", "topic": "hourly", "template": "news", "variables": CODE}
    site.schedules.add("hourly", values | {"every": "1h"})
    for _ in range(2):
        site.cli("schedule", "fire", "hourly", "--yes")
    ids = [each.id for each in site.schedules.get("hourly").position.history]
    for id in ids:
        site.until_archived(id, "routed")
    site.schedules.pause("hourly")
    assert [bool(site.stores.ledger.cancellation(f"id {id}")) for id in ids] == [True, True]


def test_a_one_off_that_has_fired_is_not_sent_again_by_resuming_it(site, page, tmp_path):
    (path := tmp_path / "bills.csv").write_text("recipient\n+491709990400\n+491709990401\n")
    values = {"channel": "sms", "file": str(path), "body": "Hi", "spread": "1h"}
    site.schedules.add("bills", values | {"at": datetime.now(UTC) + timedelta(seconds=2)})
    eventually(lambda: site.accepted("+491709990400"), "the first row")
    page.goto("/schedules/bills")
    press(page, "Pause")
    says(page, "What was waiting is cancelled", "It has already fired")
    assert page.get_by_role("button", name="Resume").count() == 0
    with pytest.raises(InvalidInput, match="has already fired"):
        site.schedules.resume("bills")


def test_pausing_leaves_a_schedule_s_dead_letters_to_be_replayed(site):
    number = "+491709990100"
    site.sandbox.script(number, *[Answer(status=400)])
    site.schedules.add(
        "weekly", {"channel": "sms", "recipient": number, "body": "Hi", "every": "7d"}
    )
    site.cli("schedule", "fire", "weekly", "--yes")
    site.until_archived(site.schedules.get("weekly").position.history[0].id, "failed")
    site.cli("schedule", "pause", "weekly")
    site.cli("dead", "replay", "--schedule", "weekly", "--yes")
    eventually(lambda: site.accepted(number), "the replay")


@pytest.mark.parametrize("has_expired", [False, True])
def test_a_paused_notification_is_sent_when_it_is_resumed_after_its_time(site, page, has_expired):
    at = datetime.now(UTC) + timedelta(seconds=3)
    expiry = {"expires_at": at + timedelta(seconds=1 if has_expired else 600)}
    message = sms(recipient=f"+49170999020{has_expired:d}", **expiry)
    site.schedules.pause(site.schedules.send_at(message, at))
    eventually(lambda: datetime.now(UTC) > at + timedelta(seconds=1), "its time")
    page.goto(f"/schedules/{message.id}")
    if has_expired:
        says(page, "has expired while it was paused")
        assert page.get_by_role("button", name="Resume").count() == 0
    else:
        press(page, "Resume")
        eventually(lambda: site.accepted(message.recipient), "it arrives")


def test_cancelling_an_application_says_that_its_schedules_go_on(site, page):
    site.app.schedules.put(
        "daily", channel="sms", recipient="+491709990300", body="Hi", every="24h"
    )
    page.goto("/applications/app/cancel")
    says(page, "Its recurring schedules (1) are not affected")
    check_page(page, "application-cancel")


def test_a_broadcast_names_what_stalls_it_and_whom_it_missed(site, page):
    site.app.topics.add("all", [site.someone().id, "not-stored"])
    with email_disabled(site):
        id = site.app.broadcast("news", CODE, topics=["all"]).id
        eventually(lambda: site.app.broadcast_status(id).results["missed"], "the missed run")
        eventually(lambda: site.app.broadcast_status(id).results["pending"], "the waiting run")
        page.goto(f"/notifications/{id}")
        says(page, "wait for a provider (mails", "not-stored")
        expect(page.get_by_role("link", name="Cancel it…")).to_be_visible()
        check_page(page, "broadcast-stalled")
    site.until_archived(id := site.app.broadcast("news", CODE, topics=["al"]).id, "routed")
    page.goto(f"/notifications/{id}")
    says(page, "has found nobody")


def test_ending_a_sequence_names_the_step_whose_message_waits(site, page):
    name = write_sequence(
        site.config, 'one workflow = "news"', 'two workflow = "news"; after = "1d"'
    )
    with email_disabled(site):
        id = site.app.start_sequence(name, site.someone().id, CODE).id
        site.until_archived(f"{id}:one", "routed")
        page.goto(f"/sequences/{id}/end?action=cancel")
        says(page, "one, two")


def test_the_list_of_batches_shows_a_finished_replay(site, page):
    archive(site.deployment, "old", range(2))
    site.cli("dead", "replay", "--batch", "old", "--name", "again", "--yes")
    page.goto("/batches")
    expect(page.locator("tr", has_text="again")).to_contain_text("finished")
