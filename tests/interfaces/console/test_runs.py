"""Support can see why: a run's timeline in commands, the API, the light client and the console."""

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import httpx
import pytest
from notify_client import Client
from playwright.sync_api import expect

from notify import Inbox
from notify.core.directory.person import person_key
from notify.operations.api_keys import create_key
from notify.stores.directory.people import PersonUpdate
from notify.testing.sandbox import Answer
from notify.testing.sandbox.push import example_device
from tests.support.link_settings import LINKS_URL
from tests.support.waiting import eventually
from tests.support.web.api_client import Application, problem
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import HOSTILE, check_page
from tests.support.workflows.people_site import Someone, people_site, sms_then_email, write_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]

WORKFLOWS = {
    "fallback": f'always = ["inbox"]\n{sms_then_email("delivered")}',
    "both": sms_then_email(),
    "hasty": 'steps = [{ send = ["sms"], until = "sent", wait = "3s" }, { send = ["email"] }]',
    "letter": 'steps = [{ send = ["email"] }]',
    "hourly": 'steps = [{ send = ["email"] }]\ndigest = { wait = "1h" }',
    "soon": 'steps = [{ send = ["email"] }]\ndigest = { wait = "1s" }',
}
KEYS = {
    "shop": {"scopes": ["send", "read", "people"]},
    "other": {"scopes": ["send", "read"]},
    "trial": {"scopes": ["people"], "test": True},
}


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    with people_site(tmp_path_factory.mktemp("runs"), servers, {"inbox": ""}) as site:
        for name, text in WORKFLOWS.items():
            write_workflow(site.config, name, text, files={"inbox.txt": "Code {{ code }}"})
        site.apps = {
            name: Application(site.deployment.api_url, create_key(site.config, name=name, **key)[1])
            for name, key in KEYS.items()
        }
        site.deployment.api(console=True)
        site.start_worker()
        site.deployment.archiver()
        yield site


@pytest.fixture(scope="module")
def fallen_back(site):
    """A person whose SMS did not arrive, so that the run sent an email."""
    who = site.someone(language="de")
    who.run = f"shop:{who.run}"
    site.sandbox.script(who.sms, Answer(receipts="undelivered"))
    site.send(who, "fallback")
    for suffix, state in ("", "routed"), (":sms", "undelivered"), (":email", "sent"):
        site.until_archived(who.run + suffix, state)
    site.until_archived(f"{who.run}:inbox", "sent")
    return who


def status(site, id):
    return site.deployment.cli("status", id).stdout


def lines(site, id):
    """The texts of the timeline that ``notify status`` prints."""
    return [
        line.partition(" UTC  ")[2] for line in status(site, id).splitlines() if " UTC  " in line
    ]


def local(site, url):
    return url.replace(LINKS_URL, f"{site.deployment.api_url}/p")


def test_status_shows_each_message_and_follows_the_inbox(site, fallen_back):
    run = fallen_back.run
    *beginning, sms, email = lines(site, run)
    assert beginning == ["accepted", "workflow fallback, in German", f"inbox {run}:inbox: not read"]
    assert sms.startswith(f"sms {run}:sms: undelivered: ")
    assert email == f"email {run}:email: sent"
    assert lines(site, f"{run}:email")[0] == f"produced by the run {run}"

    with Inbox(site.settings) as inbox:
        eventually(lambda: inbox.unread_count(fallen_back.id), "the item is stored")
        inbox.mark_all_read(fallen_back.id)
    assert f"inbox {run}:inbox: read" in lines(site, run)


def test_the_api_and_the_light_client_show_the_same_timeline(site, fallen_back):
    shop, run = site.apps["shop"], fallen_back.run
    printed = json.loads(site.deployment.cli("status", run, "--json").stdout)["run_timeline"]
    client = Client(shop.url, shop.key)
    found = client.status(run)
    assert [each["text"] for each in found.timeline] == [each["text"] for each in printed]
    assert [
        (each["id"], each["state"]) for each in found.timeline if each["kind"] == "message"
    ] == [
        (f"{run}:inbox", "sent"),
        (f"{run}:sms", "undelivered"),
        (f"{run}:email", "sent"),
    ]
    assert (found.state, found.attempts, client.status(f"{run}:sms").run) == ("routed", [], run)
    assert problem(site.apps["other"].get(run)) == (404, "not-found")


def test_a_person_or_an_address_leads_to_the_run(site, fallen_back):
    who, cli = fallen_back, site.deployment.cli
    rows = json.loads(cli("find", f"person:{who.id}", "--json").stdout)["notifications"]
    run, *messages = (each["id"].removeprefix(who.run) for each in rows)
    assert (run, sorted(messages)) == ("", [":email", ":inbox", ":sms"])
    assert cli("find", "person:nobody").returncode == 1
    assert f" {who.run} " in cli("find", who.email).stdout.replace("\n", " ")
    search = {"channel": "sms", "recipient": who.sms}
    found = site.apps["shop"].call("POST", "notifications/search", search).json()
    assert [each["run"] for each in found["notifications"]] == [who.run]


def test_a_held_run_says_until_when(site):
    now = datetime.now(ZoneInfo("Asia/Tokyo"))
    start, end = (f"{now + timedelta(hours=hours):%H}:00" for hours in (-2, 3))
    who = site.someone(zone="Asia/Tokyo", quiet=f"{start}-{end}")
    site.send(who, "letter")
    site.until_archived(who.run, "waiting")
    held = f"held for quiet hours until {end} Asia/Tokyo"
    text = eventually(
        lambda: (x := status(site, who.run)).startswith(f"{who.run}: {held}") and x, held
    )
    assert "attempt" not in text and "retr" not in text


def test_a_digest_lists_its_items_and_an_item_continues_with_its_digest(site):
    who = site.someone()
    first, second, alone = (f"{who.run}-{number}" for number in range(3))
    for id, workflow in (first, "hourly"), (second, "hourly"), (alone, "soon"):
        site.client.send_to(who.id, workflow, {"code": "7"}, id=id)
    digests = {
        id: site.until_archived(id, "routed").attempts[-1]["code"] for id in (first, second, alone)
    }

    collecting = digests[first]
    held = site.until_archived(collecting, "waiting").attempts[-1]["detail"]
    assert lines(site, collecting)[1:4] == [f"item: {first}", f"item: {second}", held]
    assert lines(site, second)[1].endswith(f": {collecting}")
    assert lines(site, second)[2:] == [held]

    sent = digests[alone]
    site.until_archived(sent, "routed")
    site.until_archived(f"{sent}:email", "sent")
    assert lines(site, sent)[1] == f"item: {alone}"
    assert "closed with 1 item" in lines(site, alone)
    assert lines(site, alone)[-1] == f"email {sent}:email: sent"


@pytest.mark.promise
def test_one_click_from_an_email_skips_the_next_run_on_every_channel(site):
    guest = Someone()
    to = {"email": guest.email, "sms": guest.sms}
    site.send(guest, "letter", to=to)
    (received,) = eventually(lambda: site.accepted(guest.email), "the email")
    url = received.headers["list-unsubscribe"].strip().strip("<>")
    assert url in received.body
    name, value = received.headers["list-unsubscribe-post"].split("=")
    httpx.post(local(site, url), data={name: value}, timeout=30).raise_for_status()

    guest.run += "-again"
    site.send(guest, "both", to=to)
    site.until_archived(guest.run, "skipped")
    day = site.stores.people.get(guest.id).preferences[0].at
    said = f"skipped: opted out of news on {day.day} {day:%B %Y}"
    assert status(site, guest.run).startswith(f"{guest.run}: {said}\n")
    assert lines(site, guest.run)[1:] == [f"sms {said}", f"email {said}", said]
    page = httpx.get(f"{site.deployment.console_url}/notifications/{guest.run}", timeout=30).text
    assert f"was not sent: {said.removeprefix('skipped: ')}." in page and f"SMS {said}" in page
    assert (site.accepted(guest.sms), len(site.accepted(guest.email))) == ([], 1)


def test_an_application_gets_a_persons_links(site):
    links = site.apps["shop"].call("POST", "people/u7/links").json()
    assert links["preferences_url"] == site.settings.links.preferences_url(person_key("u7"))
    assert datetime.fromisoformat(links["inbox_expires_at"]) <= datetime.now(UTC) + timedelta(
        hours=1
    )
    assert httpx.get(local(site, links["inbox_url"]), timeout=30).json()["unread"] == 0
    page = httpx.get(local(site, links["preferences_url"]), timeout=30).text
    assert 'name="news.inbox"' in page and "Unsubscribe" not in page

    assert problem(site.apps["other"].call("POST", "people/u7/links")) == (403, "not-allowed")
    assert problem(site.apps["shop"].call("POST", "people/a%09b/links")) == (422, "invalid")
    trial = site.apps["trial"].call("POST", "people/u7/links")
    assert trial.status_code == 200 and person_key("u7") not in trial.text


def test_the_console_leads_from_an_address_to_the_run_and_the_person(site, browser, fallen_back):
    who = fallen_back
    device = example_device("android")
    change = PersonUpdate(
        key=person_key(who.id), choices={"news": {"push": False}}, register=[device]
    )
    site.stores.people.update(change, by=HOSTILE)
    with watched_page(browser, site.deployment.console_url) as page:

        def search(text):
            page.goto("/")
            page.get_by_role("searchbox").fill(text)
            page.get_by_role("button", name="Find").click()

        search(who.email)
        page.get_by_role("link", name=f"run to u***@example.com {who.run}").click()
        expect(page.locator(".timeline")).to_contain_text("SMS: undelivered")
        quoted = page.inner_text("blockquote").partition("The SMS did not arrive: ")[2]
        cause = quoted.partition(".")[0]
        text = page.inner_text("main")
        assert cause and text.lower().count(cause.lower()) == 1, text
        expect(page.locator("blockquote")).to_contain_text("The email was sent.")
        check_page(page, "run")

        page.get_by_role("link", name="Addresses, preferences and runs").click()
        expect(page.get_by_role("row", name="news Push off")).to_contain_text(HOSTILE)
        expect(page.get_by_role("row", name=who.run)).to_contain_text("SMS undelivered")
        expect(page.locator("main")).to_contain_text("u***@example.com")
        expect(page.get_by_role("group", name="Devices")).to_contain_text("android:***")
        assert not [each for each in (who.email, who.sms, device) if each in page.content()]
        check_page(page, "person")

        path = page.url
        search(f"person:{who.id}")
        expect(page).to_have_url(path)
        search(device)
        check_page(page, "find-person")
        expect(page.get_by_role("row", name=who.run).first).to_be_visible()
        page.get_by_role("link", name="addresses, preferences and runs").click()
        expect(page).to_have_url(path)
        search("person:nobody")
        expect(page.locator("main")).to_contain_text("No person is stored under this id")


@pytest.mark.parametrize(
    ("answer", "state", "said", "cause"),
    [
        (Answer(reset="after"), "unknown", "may or may not have arrived", "a second copy"),
        (Answer(status=500), "skipped", "could not be sent in time", "before its step ended"),
    ],
    ids=["unknown", "late"],
)
def test_the_text_for_the_customer_leaves_jargon_to_the_timeline(site, answer, state, said, cause):
    who = site.someone()
    site.sandbox.script(who.sms, then=answer)
    site.send(who, "hasty")
    for suffix, own in ("", "routed"), (":sms", state), (":email", "sent"):
        site.until_archived(who.run + suffix, own)
    page = httpx.get(f"{site.deployment.console_url}/notifications/{who.run}", timeout=30).text
    quoted, _, rest = page.partition("</blockquote>")
    assert f"The SMS {said}. The email was sent." in quoted
    assert (quoted.count(cause), rest.count(cause)) == (0, 1)
