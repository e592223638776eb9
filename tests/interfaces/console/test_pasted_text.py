"""Every look-up finds what support has pasted, or says that it has not understood it."""

import json
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from notify_client import Client
from playwright.sync_api import expect

from notify import People
from notify.core.directory.person import person_key
from notify.core.labels import BROADCAST_LABEL, RUN_LABEL
from notify.core.lifecycle.record import State
from notify.lookup import agenda
from notify.lookup.identities import identities_of
from notify.operations.change_log import erase_history
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.records.results import update_results
from tests.interfaces.console.operating import archive, press, says
from tests.support.archive.records import sent
from tests.support.cli.running import shell_of
from tests.support.directory.erasing import record
from tests.support.waiting import eventually
from tests.support.web.page_checks import DESK, HOSTILE, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ANN, NUMBER = "ann@example.com", "+491701234599"
PASTED = f"Ann Lee <{ANN}>"


@pytest.fixture(scope="module")
def stores(site):
    site.key = site.api_key("shop")
    with Stores(site.settings) as stores:
        stores.records.add(
            [
                record("shop:order-7", "email", ANN, {"order": "7"}),
                record("dotted", "email", "bo@example.com", {"order": "7."}),
                sent("mailed", provider_id="<1@mail.example>"),
                sent("texted", NUMBER),
            ]
        )
        archive(site, "hers", [1], channel="email", recipient=ANN, labels={"case": "9"})
        archive(site, "invalid", [1], channel="email", recipient="cy lee@example.com")
        yield stores


@pytest.fixture
def shell(site, stores, monkeypatch, capsys):
    return shell_of(site, monkeypatch, capsys)


def search(page, text):
    page.goto("/")
    page.get_by_role("searchbox").fill(text)
    press(page, "Find")


def test_find_tries_each_reading(shell):
    hers = ["hers:1", "shop:order-7"]
    for text, ids in {
        **dict.fromkeys([PASTED, f"mailto:{ANN}", f'"{ANN}",'], hers),
        **dict.fromkeys(['"order-7"', "order-7\u200b", "order = 7", 'order="7"'], hers[1:]),
        "order=7.": ["dotted"],
        "<1@mail.example>": ["mailed"],
        "cy lee@example.com": ["invalid:1"],
        f"Ann <{NUMBER}>": ["texted"],
        f"whatsapp:{NUMBER}": ["texted"],
    }.items():
        found = json.loads(shell("find", text, "--json").out)["notifications"]
        assert sorted(each["id"] for each in found) == ids, text


def test_only_what_is_understood_finds_nothing(shell, http):
    for text in "Di <di@example.com>", "order-8", "order = 8", "4711", "491701230000", "a.topic":
        assert shell("find", text).code == 1, text
    for text, problem in {
        "ann lee@example.com": "must be an email address",
        f"{ANN}, bo@example.com": "several addresses",
        "Ann Lee": "cannot be found by their name",
        "+49 170 CALL ME": "must not have letters",
        "https://": "must be a URL",
    }.items():
        ran = shell("find", text)
        assert (ran.code, problem in ran.err) == (2, True), text
        page = http.post("/", data={"text": text}, follow_redirects=True)
        assert (page.status_code, problem in page.text) == (400, True), text
        assert "Nothing" not in page.text


def test_the_other_commands(shell):
    assert shell("status", '"order-7"').out.startswith("shop:order-7: ")
    assert "hers:1" in shell("dead", "show", "hers:1\u200b").out
    for option in ("--recipient", PASTED), ("--label", "case = 9"):
        assert "hers:1" in shell("dead", "list", *option).out
    assert "invalid:1" in shell("dead", "list", "--recipient", "cy lee@example.com").out
    shell("suppression", "add", "email", ANN)
    assert "no longer suppressed" in shell("suppression", "remove", "email", PASTED).out
    assert len(json.loads(shell("suppression", "history", "email", PASTED, "--json").out)) == 2
    for *command, problem in (
        ("status", ANN, "notify find takes a recipient"),
        ("suppression", "remove", "email", "ann@", "must be an email address"),
        ("suppression", "history", "sms", ANN, "must not have letters"),
        ("dead", "list", "--recipient", "ann@", "must be an email address"),
    ):
        ran = shell(*command)
        assert (ran.code, problem in ran.err) == (2, True), command


def test_a_link_to_a_number_is_no_device(site, shell):
    archive(site, "called", [1], channel="sms", recipient="+491701234598")
    for scheme in "tel", "sms", "whatsapp":
        assert "called:1" in shell("dead", "list", "--recipient", f"{scheme}:+491701234598").out


def test_a_true_none_is_no_error(site, stores, shell):
    stores.records.add([sent("run", channel="person", recipient_key=person_key("7@acme"))])
    shell("person", "set", "0042", "--email", "di@example.org")
    for recipient in "7@acme", "0042", "+9990000000":
        assert shell("dead", "list", "--recipient", recipient).code == 0, recipient
    assert shell("dead", "list", "--recipient", "0043").code == 2
    assert shell("suppression", "history", "sms", "+9990000000").code == 0
    assert shell("suppression", "remove", "sms", "+9990000000").code == 1


def test_the_filters_of_the_api_and_the_console(site, stores, http):
    def listed(label):
        headers, url = {"Authorization": f"Bearer {site.key}"}, f"{site.api_url}/v1/notifications"
        return httpx.get(url, params={"label": label}, headers=headers, timeout=30)

    eventually(lambda: "shop:order-7" in listed("order = 7").text, "the key")
    assert listed("my order=7").status_code == 422
    assert "shop:order-7" in http.get("/activity", params={"label": "order = 7"}).text
    assert http.get("/activity", params={"label": "my order=7"}).status_code == 400
    assert "hers:1" in http.post("/dead", data={"recipient": PASTED}, follow_redirects=True).text
    assert "must be an email address" in http.post("/dead", data={"recipient": "ann@"}).text


def test_results_come_first_and_scheduled_content_takes_three_clicks(site, stores, page):
    page.set_viewport_size(PHONE)
    search(page, PASTED)
    expect(page.locator("tbody tr").first).to_be_in_viewport()
    assert "are not searched" not in page.inner_text("main")
    page.get_by_text("Is something missing?").click()
    above, _, below = page.inner_text("main").partition("Results, newest first")
    for caveat in "are not searched", "To see replies":
        assert (caveat in above, caveat in below) == (False, True)
    page.set_viewport_size(DESK)
    check_page(page, "pasted")
    with Client(site.api_url, site.key) as client:
        later = datetime.now(UTC) + timedelta(days=1)
        client.send(channel="sms", recipient=NUMBER, body=HOSTILE, id="soon", send_at=later)
    search(page, NUMBER)
    page.locator("#scheduled .what").click()
    press(page, "Reveal recipient and content")
    says(page, NUMBER, HOSTILE)
    check_page(page, "scheduled-content")
    page.goto("/actions")
    says(page, "schedule show shop:soon")


def test_a_recurring_schedule_reveals_its_variables(site, shell, page):
    (folder := site.settings.directory / "templates/code").mkdir(parents=True)
    declared = 'description = "A code"\n[variables.code]\ntype = "line"\nsample = "1"\n'
    (folder / "template.toml").write_text(declared)
    (folder / "sms.txt").write_text("Your code is {{ code }}")
    values = ("--template", "code", "--var", "code=5521", "--cron", "0 9 * * *")
    ran = shell("schedule", "add", "daily", "sms", NUMBER, *values)
    assert ran.code == 0, ran.err
    page.goto("/schedules/daily")
    assert "5521" not in page.content()
    press(page, "Reveal recipient and content")
    says(page, NUMBER, "made from the template code", "5521")
    press(page, "Go back")
    expect(page).to_have_url("/schedules/daily")


def test_a_run_is_named_by_an_address_that_it_uses(stores, http):
    People.on(stores, by="test").put("ed", email="ed@example.com", sms="+491701234511")
    event = {"generation": 1, "outcome": "event", "reason": "message", "code": "code-1:sms"}
    run = {"channel": "person", "recipient": "***", "recipient_key": person_key("ed")}
    stores.records.add([sent("code-1", **run, attempts=(event | {"detail": "sms"},))])
    assert "Workflow run to +49***11" in http.get("/activity?runs=true").text


def test_only_the_latest_changes_are_read_for_former_addresses(site, stores, monkeypatch):
    monkeypatch.setattr(agenda, "MAX_CHANGES", 3)
    for number in range(4):
        People.on(stores, by="test").put("flo", sms=f"+49170123452{number}")
        erase_history(stores)
        who = identities_of([stores.people.get_by_key(person_key("flo"))])
        with Schedules(site.settings) as schedules:
            gaps = agenda.read_agenda(who, stores, schedules, 10).gaps
        assert any("latest 3 changes" in each for each in gaps) == (number == 3)
    former, _ = agenda._former_addresses(who, stores)
    assert {number[-1] for _, number in former.addresses.values()} == {"1", "2"}


def test_a_broadcasts_advice_follows_its_receipts(stores, page):
    now = dict.fromkeys(("created_at", "changed_at"), datetime.now(UTC))
    routed = {"channel": "person", "state": State.ROUTED, "sent_at": None, **now}
    labels = {BROADCAST_LABEL: "sale"}
    records = [sent("sale", labels=labels, **routed)]
    for n, (reason, code) in enumerate([("refused", "30007")] * 14 + [("recipient_refused", "3")]):
        run = f"sale:{(key := person_key(f'u{n}'))}"
        event = {"generation": 1, "outcome": "event", "reason": "message", "code": f"{run}:sms"}
        attempts = (event | {"detail": "sms", "at": now["created_at"].isoformat()},)
        records.append(sent(run, labels=labels, recipient_key=key, attempts=attempts, **routed))
        failed = {"state": State.UNDELIVERED, "reason": reason, "code": code, **now}
        records.append(sent(f"{run}:sms", labels=labels | {RUN_LABEL: run}, **failed))
    stores.records.add(records)
    while update_results(stores.database, 86400):
        pass
    page.goto("/notifications/sale")
    says(page, "Message rejected (30007): 14. Look up the receipt", "a spam filter may have")
    says(page, "Recipient rejected (3): 1. Check the recipient with the person.")
    check_page(page, "broadcast-filtered")
