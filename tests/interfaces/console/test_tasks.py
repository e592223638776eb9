"""Support's everyday tasks in Chromium, each within three clicks of a search."""

import json
import re
from datetime import UTC, datetime, timedelta
from itertools import product
from threading import get_ident

import httpx
import pytest
from notify_client import Client
from playwright.sync_api import expect

from notify import Endpoints, Tenants
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.lookup.find import search as find
from notify.lookup.folding import list_folded
from notify.lookup.status import look_up
from notify.operations.api_keys import create_key
from notify.schedules.schedule import Schedule
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import RecordFilter
from notify.stores.archive.records.broadcast_results import count_results
from notify.testing.sandbox import Answer
from notify.web.console.person_paths import person_path
from tests.interfaces.console.operating import actions, press, says
from tests.support.deployment import PROVIDERS
from tests.support.redis.ledger_values import cancellation
from tests.support.waiting import eventually
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import HOSTILE, check_page
from tests.support.workflows.digests import FILES
from tests.support.workflows.endpoints_site import KEY
from tests.support.workflows.people_site import people_site, sms_then_email, write_workflow
from tests.support.workflows.waiting_places import make_due

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

STAFF = ("ada", "bo", "cy", "di", "ed", "flo")
EMAIL, CODE = 'steps = [{ send = ["email"] }]', {"code": "7"}
LATER = datetime.now(UTC) + timedelta(days=2)


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    """Bo has switched email off, Cy's mail server refuses, and Di has no email address."""
    providers = {name: f"{text}breaker.enabled = false\n" for name, text in PROVIDERS.items()}
    with people_site(tmp_path_factory.mktemp("tasks"), servers, providers=providers) as site:
        deployment = site.deployment
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        del deployment.environ["NOTIFY_RECEIPTS_URL"]
        del deployment.environ["NOTIFY_RECEIPTS_SECRET_FILE"]
        write_workflow(site.config, "announcement", EMAIL)
        write_workflow(site.config, "comment", 'steps = [{ send = ["email", "sms"] }]')
        write_workflow(site.config, "likes", f'digest = {{ wait = "1h" }}\n{EMAIL}', files=FILES)
        write_workflow(site.config, "closure", sms_then_email())
        site.reload()
        scopes = ["send", "read", "topics", "broadcast", "endpoints"]
        site.app, site.crm = (
            Client(deployment.api_url, create_key(site.config, name=name, scopes=scopes)[1])
            for name in ("app", "crm")
        )
        deployment.api(console=True)
        site.start_worker()
        deployment.archiver()
        site.tenants = Tenants.on(site.stores, by="test")
        site.endpoints = Endpoints.on(site.stores, by="test")
        site.tenants.put("t-17", name="Acme Tools")
        for number, name in enumerate(STAFF):
            email = {} if name == "di" else {"email": f"{name}@example.com"}
            site.people.put(name, sms=f"+4917012345{number}0", **email)
        site.people.set_preferences("bo", {"news": {"email": False}})
        refusal = Answer(smtp_stage="rcpt", smtp_reply="550 5.7.1 not wanted")
        site.sandbox.script("cy@example.com", then=refusal)
        send_a_day(site)
        yield site


def send_a_day(site):
    app, acme = site.app, {"tenant": "t-17"}
    app.topics.add("staff", STAFF)
    app.broadcast("announcement", CODE, topics=["staff"], id="launch", **acme)
    app.broadcast("comment", CODE, people=["ada", "bo"], id="c-81", labels={"doc": "7"}, **acme)
    for number in 1, 2:
        own = {"id": f"like-{number}", "labels": {"like": str(number)}}
        item = app.send_to("ed", "likes", {"number": number}, **own, **acme).id
        site.until_archived(item, "routed")
    site.digest = site.stores.digests.membership(item).digest.id
    make_due(site, site.digest)
    site.until_archived(f"{site.digest}:email", "sent")
    counts = {
        "app:launch": {"routed": 4, "sent": 3, "failed": 2, "skipped": 1},
        "app:c-81": {"routed": 2, "sent": 3},
    }
    for id in site.digest, *counts:
        site.until_archived(id, "routed")
    eventually(lambda: {id: app.status(id).descendants for id in counts} == counts, "all ended")


@pytest.fixture
def page(browser, site):
    permissions = ["clipboard-read", "clipboard-write"]
    with watched_page(browser, site.deployment.console_url, permissions=permissions) as opened:
        yield opened


def search(page, text):
    page.goto("/")
    page.get_by_role("searchbox").fill(text)
    press(page, "Find")


def check(page, name):
    if (pause := page.get_by_role("button", name="Pause updates")).count():
        pause.click()
    check_page(page, f"task-{name}")
    shown = page.inner_text("main")
    assert not re.search(r"notify\.\w|router|\w@example", shown), shown


def listed(page, query):
    page.goto(f"/activity?{query}")
    return set(page.locator("tbody .id").all_text_contents())


def until_results(site, id, **results):
    site.until_archived(id, "routed")
    eventually(lambda: count_results(site.stores.database, id) == results, f"{id} has {results}")


def run_to(name, broadcast="app:launch"):
    return run_id(broadcast, person_key(name))


def test_why_did_this_person_get_no_email_about_that_comment(page):
    search(page, "bo@example.com")
    expect(page.locator("tr", has_text="doc=7")).to_contain_text("Email skipped: opted out")
    press(page, "addresses, preferences and runs")
    says(page, "comment doc=7 Broadcast for Acme Tools", "news Email off")
    check(page, "person")
    press(page, "comment")
    expect(page.locator(".tree div")).to_contain_text(
        ["Broadcast", "run to +49***10", "Email skipped", "SMS to +49***10 sent"]
    )
    expect(page.locator("blockquote")).to_contain_text("Email skipped: opted out of news")
    check(page, "run")
    page.get_by_text("Internal details").click()
    says(page, "notify.tenant=t-17", "router")


def test_whom_did_the_announcement_miss(site, page):
    """Of 60 people, 14 get the email after their SMS has failed, and only 8 get nothing."""
    ids = [f"u-{n}" for n in range(60)]
    for n, id in enumerate(ids[3:], 3):
        number = f"+4917055501{n:02}"
        site.people.put(id, sms=number, **{"email": f"user{n}@example.com"} if n > 5 else {})
        if n < 22:
            site.sandbox.script(number, then=Answer(status=400))
    for n in 6, 7:
        refusal = Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 no such user")
        site.sandbox.script(f"user{n}@example.com", then=refusal)
    for id in ids[:3]:
        site.people.put(id, language="en")
    until_results(
        site, site.app.broadcast("closure", CODE, people=ids, id="closed").id, reached=52, missed=8
    )

    page.goto("/")
    page.get_by_role("link", name="Broadcasts").click()
    says(page, "52 of 60 8 missed")
    check(page, "broadcasts")
    press(page, "closure")
    expect(page.locator("main h2")).to_contain_text(
        ["Reached 52 of 60", "What to do", "Who it missed"]
    )
    groups = page.get_by_role("region", name="Who it missed").locator(".cause").all()
    named = sorted(sorted(each.get_by_role("link").all_inner_texts()) for each in groups)
    assert named == [ids[:3], ids[3:6], ids[6:8]]
    says(page, "No address: 3", "Recipient rejected: 2", "u-3 +49***03")
    assert "Cancel" not in page.inner_text("main")
    check(page, "broadcast")
    press(page, "u-6")
    says(page, "missed Recipient rejected", "did not reach you")
    check(page, "missed-run")
    assert listed(page, "result=missed&template=closure") == {
        run_to(id, "app:closed") for id in ids[:8]
    }
    expect(page.locator("tbody .badge")).to_have_text(["missed"] * 8)

    search(page, "u-30")
    says(page, "Person u-30", "reached", "Email not needed The message of an earlier step was sent")
    check(page, "reached-person")
    page.goto("/notifications/app:closed/missed?result=reached")
    press(page, "Next page")
    expect(page.locator("tbody tr")).to_have_count(2)


def test_a_persons_page_leads_with_what_did_not_reach_them(page):
    search(page, "staff")
    says(page, "The topic staff has 6 subscribers")
    check(page, "topic")
    press(page, "c***@example.com")
    says(page, "Person cy", "“announcement” did not reach this person")
    expect(page.locator("main .primary")).to_have_text(["Send again…"])
    check(page, "missed-person")
    press(page, "Reveal name and addresses")
    says(page, "cy@example.com")
    press(page, "Go back")
    page.get_by_role("link", name="Email", exact=True).first.click()
    page.wait_for_url("**/notifications/*")
    says(page, "could not be delivered", "Send again")
    expect(page.locator(".tree a")).to_have_text(["Broadcast", "Workflow run to c***@example.com"])
    page.goto("/actions")
    says(page, f"person {person_key('cy')[:8]}")


def test_a_bare_id_is_found_and_masked_if_it_looks_like_an_address(site, page):
    for id, shown in {
        "007": "007",
        "jo@example.org": "j***@example.org",
        "0170 5550199": "***99",
        HOSTILE: HOSTILE,
    }.items():
        site.people.put(id, language="en")
        search(page, id)
        expect(page.locator("h1")).to_have_text(f"Person {shown}")


def test_a_broadcast_names_the_person_whose_digest_was_skipped(site, page):
    site.people.put("hal", email="hal@example.com")
    id = site.app.broadcast("likes", {"number": 3}, people=["hal"]).id
    site.until_archived(item := run_to("hal", id), "routed")
    site.people.set_preferences("hal", {"news": {"email": False}})
    make_due(site, digest := site.stores.digests.membership(item).digest.id)
    site.until_archived(digest, "skipped")
    until_results(site, id, not_wanted=1)
    page.goto(f"/notifications/{id}")
    says(page, "Reached 0 of 1", "Who was left out on purpose Opted out: 1", "hal h***@example.com")
    assert "Who it missed" not in page.inner_text("main")
    page.goto(f"/notifications/{id}/missed?result=not_wanted&cause=opted_out")
    says(page, "hal h***@example.com Opted out")
    check(page, "missed")


def test_why_did_a_customers_webhooks_stop_and_how_do_they_get_them_now(site, page):
    path = "/hook/private-token"
    site.tenants.put("t-18", name="Globex")
    site.endpoints.create("t-18", url := site.sandbox.http_url + path, id="billing")
    site.sandbox.script(path, Answer(status=401), then=Answer(status=410))

    def fail(count):
        ids = [
            f"{site.app.send_event('t-18', 'invoice.paid', {}).id}:billing" for _ in range(count)
        ]
        eventually(lambda: all(map(site.stores.dead_letters.get, ids)), "their dead letters")
        return ids

    ids = fail(1)
    eventually(lambda: not site.endpoints.get("t-18", "billing").enabled, "it is disabled")
    ids += fail(5)
    eventually(lambda: site.stores.tenant_search.at_url(url, 1), "it is indexed")
    page.goto(f"/notifications/{ids[0]}")
    says(page, "The customer's server denied access")
    assert not re.search(r"provider\b", page.inner_text("#content"), re.I)
    check(page, "delivery")

    site.sandbox.script(path, then=Answer())
    page.goto("/tenants/t-18")
    press(page, "Send a test")
    eventually(lambda: site.accepted(path), "the test arrives")

    search(page, url)
    says(page, "Its endpoint billing has this URL")
    press(page, "Globex")
    says(page, "Disabled on", "responded that the endpoint no longer exists", "HTTP 410", "missed")
    assert "private-token" not in page.content()
    check(page, "tenant")
    press(page, "Enable and resend")
    check(page, "resend")
    press(page, "Yes, enable and resend")
    says(page, "6 deliveries are queued again", "billing enabled")
    eventually(lambda: len(site.accepted(path)) == 7, "all arrive")
    assert {each.headers["webhook-id"] for each in site.accepted(path)[1:]} == set(ids)
    done = [action for action, _ in actions(site.deployment, "t-18 billing")]
    assert done == ["endpoints test", "endpoints set", "endpoints resend"]


def test_an_endpoint_is_enabled_alone_and_gets_one_delivery(site, page):
    site.tenants.put("t-19")
    site.endpoints.create("t-19", f"{site.sandbox.http_url}/hook/one", id="main")
    site.endpoints.update("t-19", "main", enabled=False)
    event = site.app.send_event("t-19", "invoice.paid", {}).id
    site.until_archived(f"{event}:main", "failed")
    search(page, "t-19")
    press(page, "t-19")
    press(page, "Enable and resend")
    page.get_by_label("Since").fill("Friday")
    press(page, "Yes")
    says(page, "must be like")
    press(page, "Go back")
    says(page, "switched it off")
    press(page, "Enable only")
    press(page, "Send now")
    says(page, "1 delivery is queued again")
    eventually(lambda: site.accepted("/hook/one"), "it arrives")
    site.until_archived(f"{event}:main", "sent")
    page.goto(f"/notifications/{event}")
    says(page, "came while its endpoints were disabled", "Resent since: 1")
    explanation = "skipped at first: its endpoints were disabled; resent since: 1"
    assert site.app.status(event).explanation == explanation


def test_no_page_offers_a_resend_that_would_send_nothing(site, page):
    site.tenants.put("t-21")
    site.endpoints.create("t-21", f"{site.sandbox.http_url}/hook/gone", id="main")
    site.endpoints.update("t-21", "main", enabled=False)
    id = f"{site.app.send_event('t-21', 'invoice.paid', {}).id}:main"
    (row,) = eventually(lambda: site.stores.dead_letters.get(id), "its dead letter")
    site.sandbox.script("/hook/gone", then=Answer(status=500))
    test = site.endpoints.test("t-21", "main")
    eventually(lambda: site.stores.dead_letters.get(test), "the test's dead letter")
    page.goto(f"/notifications/{test}")
    says(page, "test of a disabled endpoint, so it cannot be sent again")
    assert "Send again" not in page.inner_text("main")

    cancelled = site.app.send_event("t-21", "invoice.void", {}).id
    site.until_archived(f"{cancelled}:main", "failed")
    site.app.cancel(cancelled)
    site.endpoints.update("t-21", "main", enabled=True)
    page.goto("/tenants/t-21")
    expect(page.locator("tr", has_text="Send now").locator("th a")).to_have_text(["invoice.paid"])
    assert "All retries" not in page.inner_text("main")

    site.endpoints.delete("t-21", "main")
    for path in f"/notifications/{id}", f"/dead/{row.seq}":
        page.goto(path)
        says(page, "endpoint was deleted", "Dismiss")
        assert not re.search("Send again|Replay…|enable it", page.inner_text("main"))


def test_activity_lists_a_run_only_if_its_messages_do_not_say_everything(site, page):
    mailed, digested = ("ada", "cy", "ed", "flo"), {"app:like-1", "app:like-2", site.digest}
    everything, shown = listed(page, "tenant=t-17&runs=true"), listed(page, "tenant=t-17")
    assert everything - shown == {*map(run_to, mailed), run_to("ada", "app:c-81"), *digested}
    assert {run_to("bo"), run_to("di"), run_to("bo", "app:c-81")} <= shown
    row = page.locator("tr", has_text=site.digest)
    expect(row).to_contain_text(re.compile(r"Email to e\*+@example.com.*Acme Tools\s*sent", re.S))
    check(page, "activity")
    row.get_by_label("Copy the id").click()
    expect(page.locator("#copied")).to_contain_text("Copied")
    assert page.evaluate("navigator.clipboard.readText()") == f"{site.digest}:email"
    press(page, site.digest)
    expect(page.locator(".tree div")).to_contain_text(["Digest", "Email", "like-1", "like-2"])
    assert listed(page, "label=like=1") == {"app:like-1"}
    assert digested <= listed(page, "state=routed&tenant=t-17")

    paged, cursor = [], None
    with Schedules(site.settings) as schedules:
        while cursor or not paged:
            wanted = RecordFilter(labels={"notify.tenant": "t-17"}, limit=2, cursor=cursor)
            found = list_folded(wanted, site.stores.records, schedules)
            paged, cursor = paged + [each.id for each in found.records], found.next
    assert sorted(paged) == sorted(shown)


def test_internal_providers_are_out_of_the_way(page):
    page.goto("/providers")
    check(page, "providers")
    page.get_by_text("internal provider").click()
    expect(page.get_by_role("region", name="person router")).to_be_visible()


def test_no_time_at_the_edge_of_the_calendar_breaks_a_page(site):
    site.endpoints.create("t-17", f"{site.sandbox.http_url}/hook/edge", id="edge")
    url = site.deployment.console_url
    with httpx.Client(base_url=url, headers={"Origin": url}, timeout=60) as http:
        for time in "9999-12-31T23:59-12:00", "0001-01-01T00:00+14:00", "9999-12-31", "0001-01-01":
            resent = http.post("/tenants/t-17/endpoints/edge/resend", data={"since": time})
            assert resent.status_code == (400 if time.startswith("9999") else 303)
            for path, name in product(
                ("/activity", "/dead", "/replay", "/dismiss"), ("since", "until")
            ):
                assert http.get(path, params={name: time}).status_code == 200, (path, name, time)
            assert http.get("/actions", params={"until": time[:10]}).status_code == 200
        for path in "/actions", "/suppressions":
            assert http.get(path, params={"before": 2**62 - 1}).status_code == 200


def test_what_one_application_has_waiting_is_cancelled_after_a_confirmation(site, page):
    own, other = (e.send_to("ada", "comment", CODE, send_at=LATER).id for e in (site.crm, site.app))
    page.goto("/activity?state=scheduled")
    says(page, f"Workflow run to a***@example.com {own}")
    search(page, "ada@example.com")
    says(page, f"Workflow run to a***@example.com {own}")
    page.goto("/applications")
    with page.expect_navigation():
        page.locator("tr", has_text="crm").get_by_text("Cancel what waits").click()
    says(page, "cancelled too: 1", "already failed counts as no longer wanted")
    check(page, "cancel")
    assert site.crm.status(own).state == "scheduled"
    press(page, "Yes, cancel all of it")
    assert (site.crm.status(own).state, site.app.status(other).state) == ("cancelled", "scheduled")
    assert actions(site.deployment, "application crm") == [("cancel", "")]


def test_a_tenant_is_found_by_its_current_name_and_url_even_without_the_index(site):
    index, raw = site.stores.tenant_search, site.stores.redis.client
    key, url = f"{site.settings.redis.prefix}:tenant-search", f"{site.sandbox.http_url}/hook/moved"
    site.tenants.put("t-20", name="Initech")
    site.endpoints.create("t-20", f"{url}-not", id="main")
    eventually(lambda: index.named("init", 5), "the name is indexed")
    site.tenants.put("t-20", name="Élan Straße")
    site.endpoints.update("t-20", "main", url=url)
    assert index.named("init", 5) == index.at_url(f"{url}-not", 5) == []
    eventually(lambda: index.named("élan  STRASSE", 5) and index.at_url(url, 5), "it follows")
    assert "hook" not in str(raw.zrange(key, 0, -1))

    raw.delete(key, f"{key}:current")  # as an earlier release leaves it
    found = json.loads(site.deployment.cli("find", url, "--json").stdout)
    assert found["tenants"] == [{"id": "t-20", "name": "Élan Straße", "endpoints": ["main"]}]
    site.tenants.delete("t-20")
    eventually(lambda: "t-20" not in str(raw.zrange(key, 0, -1)), "it leaves the index")


def test_the_command_prints_whole_ids(site):
    shown, run = site.deployment.cli("find", "person:cy").stdout, run_to("cy")
    assert f" {run}:email " in shown and f" {run} " in shown and "…" not in shown


def test_scheduled_notifications_are_found_together(site, monkeypatch):
    redis, trips, counts = type(site.stores.redis), [], []
    execute = redis.execute
    monkeypatch.setattr(
        redis, "execute", lambda *a, **k: trips.append(get_ident()) or execute(*a, **k)
    )
    site.people.put("gil", email="gil@example.com", zone="Asia/Tokyo")
    when = {"send_at": f"{LATER:%F}T09:00", "zone": "person"}
    with Schedules(site.settings) as schedules:
        for more in 1, 0, 5:  # The first search may fill an index.
            for _ in range(more):
                last = site.app.send_to("gil", "comment", CODE, **when).id
            site.ledger.cancel(cancellation(last))
            trips.clear()
            found = find("gil@example.com", site.stores, schedules, limit=50).unrecorded
            counts.append(trips.count(get_ident()))
        assert counts[1] == counts[2]
        assert sorted(each.state for each in found) == 2 * ["cancelled"] + 4 * ["scheduled"]
        assert found == [look_up(each.id, site.stores, schedules) for each in found]


def test_a_broadcast_that_has_stopped_shows_how_many_it_has_not_started(site, page):
    people = [f"slow{n}" for n in range(9)]
    _, key = create_key(site.config, name="slow", scopes=["broadcast"], rate="6/h")
    with Client(site.deployment.api_url, key) as slow:
        headers = {"Authorization": f"Bearer {key}"}
        url = f"{site.deployment.api_url}/v1/broadcasts/none"
        eventually(
            lambda: httpx.get(url, headers=headers, timeout=60).status_code == 404, "the key"
        )
        id = slow.broadcast(site.workflow(EMAIL), CODE, people=people).id
        eventually(lambda: count_results(site.stores.database, id)["missed"] == 4, "four runs")
        site.until_archived(id, "waiting")
        slow.cancel_broadcast(id)
    for path in ("/broadcasts", f"/notifications/{id}"):
        page.goto(path)
        says(page, "0 of at most 9", "5 not started")


def test_a_persons_page_says_that_it_omits_schedules(site, page):
    fields = {"channel": "person", "recipient": "busy", "cron": "@daily", "paused": True}
    with Schedules(site.settings) as schedules:
        schedules.put(Schedule(name=f"busy-{n}", **fields) for n in range(51))
    with Stores(site.settings) as stores:
        page.goto(person_path(stores, person_key("busy")))
    says(page, "Only the first 50 of 51 schedules")
