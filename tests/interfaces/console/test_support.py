"""Support's screens, in a browser: Find, Notification, Suppressions and the audit log."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from notify.config import load_settings
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import Reason, TemporaryFailure
from notify.formats.recipients import hash_recipient
from notify.schedules.store import Schedules
from notify.testing.sandbox import Answer
from tests.interfaces.console.configuring import configure
from tests.interfaces.console.operating import press, says
from tests.support import provision
from tests.support.archive.dead_letters import dead
from tests.support.deployment import PROVIDERS, ROOT, Deployment, sms
from tests.support.waiting import eventually
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import DESK, HOSTILE, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

NO_SUCH_NUMBER = Answer(status=400, body=json.dumps({"error": "E21", "message": HOSTILE}))
CODES = """
[providers.answers]
code = "error"
[[providers.answers.codes]]
code = "E21"
means = "no network has this number"
outcome = "permanent"
reason = "recipient_refused"
"""


@pytest.fixture(scope="module")
def site_options() -> dict[str, Any]:
    return {"providers": {"sms": PROVIDERS["sms"] + CODES, "email": None}}


@pytest.fixture(scope="module", autouse=True)
def delivering(site: Deployment) -> None:
    """With a worker and the archiver, receipts and a callback."""
    config, secret = site.settings.directory, site.directory / "secret"
    secret.write_text("c2VjcmV0" * 6)
    with (config / "notify.toml").open("a") as main:
        main.write(f'[receipts]\nurl = "{site.api_url}/receipts"\nsecret_file = "{secret}"\n')
    callback = f'[shop]\nurl = "{site.sandbox.http_url}/hook"\nsecret_file = "{secret}"\n'
    (config / "callbacks.toml").write_text(callback)
    site.settings = load_settings(environ=site.environ)
    configure(site, "")
    site.worker()
    site.archiver()


def refused(
    site: Deployment, id: str, to: str, answer: Answer = NO_SUCH_NUMBER, **more: Any
) -> str:
    """Lets a text fail once, and returns the path of its dead letter."""
    site.sandbox.script(to, answer)
    site.send(sms(recipient=to, id=id, **more))
    (row,) = eventually(lambda: site.store.get(id), f"{id} in the archive")
    return f"/notifications/{id}/letters/{row.seq}"


def sent_to(site: Deployment, number: str) -> int:
    return sum(each.recipient == number for each in site.sandbox.received())


def search(page: Page, text: str) -> None:
    page.goto("/")
    page.get_by_role("searchbox").fill(text)
    press(page, "Find")


def test_a_newcomer_finds_why_a_text_did_not_arrive_and_sends_it_to_the_right_number(
    site: Deployment, page: Page, request: pytest.FixtureRequest
) -> None:
    wrong, right, body = "+491701110001", "+491701110010", "Your parcel is here"
    refused(site, "parcel-4711", wrong, body=body, labels={"order": "4711"}, callback="shop")
    password = site.cli("console-user", "set", "ann", "--role", "support").stdout.strip()
    configure(site, 'login = "users"')
    request.addfinalizer(lambda: configure(site, ""))
    urls: list[str] = []
    page.on("request", lambda each: urls.append(each.url))

    page.goto("/")
    check_page(page, "login")
    page.get_by_label("Name").fill("ann")
    page.get_by_label("Password").fill(password)
    press(page, "Log in")
    search(page, "0049 (170) 111-0001")
    check_page(page, "find")
    press(page, "SMS to +49***01")
    says(page, "could not be delivered", "does not exist", "E21 means: no network has this number")
    assert wrong not in page.content() and body not in page.content()
    check_page(page, "notification")

    press(page, "Send again")
    page.get_by_label("Corrected phone number").fill("+49 1")
    press(page, "Continue")
    expect(page.get_by_role("alert")).to_be_focused()
    says(page, "too short")
    check_page(page, "send-again")
    page.get_by_label("Corrected phone number").fill("+49 170 111 0010")
    press(page, "Continue")
    says(page, "Nothing has been sent yet", right)
    check_page(page, "question")
    assert sent_to(site, right) == 0
    press(page, "Yes, send it")
    expect(page.locator("blockquote")).to_contain_text("as our provider has confirmed")
    says(
        page,
        "SMS to +49***10",
        "Sent again by ann",
        "Receipt from texts: delivered",
        "Callback to shop",
    )
    events = [
        "Accepted",
        "refused",
        "Given up",
        "Callback",
        "Sent again",
        "Sent through",
        "Receipt",
    ]
    expect(page.locator(".timeline b")).to_contain_text(events)
    check_page(page, "delivered")
    assert sent_to(site, right) == 1

    page.goto("/actions?actor=ann&subject=parcel-4711")
    says(page, "dead replay", "parcel-4711, recipient (+49***01 -> +49***10)")
    expect(page.locator("tbody tr")).to_have_count(1)
    check_page(page, "actions")
    for trace in (*urls, site.processes[0].text()):
        assert not re.search(f"11100(01|10)|111-0001|{hash_recipient('sms', wrong)[:12]}", trace)

    assert (answer := page.goto("/providers/sms/texts/pause")) and answer.status == 403
    says(page, "needs the operator role; you are support")
    check_page(page, "refused")
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("status")).to_have_text("You are logged out.")


def test_it_works_by_keyboard_and_without_script_and_asks_before_a_second_copy(
    site: Deployment, plain_page: Page
) -> None:
    page, number = plain_page, "+491701110002"
    refused(site, "doubtful", number, Answer(reset="after"))

    def enter(name: str) -> None:
        for _ in range(21):  # the menu, the search box, and a form
            page.keyboard.press("Tab")
            if page.evaluate("document.activeElement.innerText").startswith(name):
                with page.expect_navigation():
                    return page.keyboard.press("Enter")
        pytest.fail(f"{name} is not reached by keyboard")

    page.goto("/")
    expect(page.get_by_role("searchbox")).to_be_focused()
    page.keyboard.type("doubtful")
    enter("Find")
    says(page, "may or may not have arrived")
    enter("Send again")
    enter("Continue")
    says(page, "It may have arrived. Tick the box")
    page.get_by_label("may arrive twice").press("Space")
    enter("Continue")
    enter("Yes, send it")
    site.until_sent("doubtful")
    assert sent_to(site, number) == 2


def test_a_form_that_is_sent_three_times_sends_one_text(
    site: Deployment, http: httpx.Client
) -> None:
    url = refused(site, "thrice", "+491701110003") + "/send"
    form = {"recipient": "+491701110030"}
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda _: http.post(url, data=form), range(2)))
        site.until_sent("thrice")
        answers.append(http.post(url, data=form))
    assert [each.status_code for each in answers] == [303] * 3
    assert sent_to(site, form["recipient"]) == 1


def test_a_providers_refusal_is_in_the_delivery_rates(site: Deployment, http: httpx.Client) -> None:
    refused(site, "counted", "+491701110077")
    eventually(lambda: "state=failed" in http.get("/delivery").text, "a link to the rejections")


def test_hostile_text_stays_text_and_a_reveal_is_recorded(site: Deployment, page: Page) -> None:
    refused(site, "hostile", "+491701110004", body=f"Hi {HOSTILE}", labels={"note": HOSTILE})
    search(page, f"note={HOSTILE}")
    expect(page.get_by_role("searchbox")).to_have_value(f"note={HOSTILE}")
    press(page, "SMS to")
    says(page, HOSTILE)
    press(page, "Reveal")
    says(page, "+491701110004", f"Hi {HOSTILE}")
    check_page(page, "revealed")
    assert "console: hostile" in site.cli("dead", "reveals").stdout
    press(page, "Go back")
    assert "+491701110004" not in page.content()
    press(page, "Read the runbook")
    page.get_by_role("link", name="Settings that stop messages").click()
    expect(page.locator("h2:target")).to_have_text("Settings that stop messages")
    check_page(page, "runbook")

    site.cli("dead", "show", "hostile", "--reveal", "--by", HOSTILE)
    page.goto("/actions")
    page.get_by_label("User").fill(HOSTILE)
    press(page, "Filter")
    says(page, HOSTILE, "dead show")
    expect(page.locator("tbody tr")).to_have_count(1)


def test_a_receipt_is_explained_and_its_suppression_lifted(site: Deployment, page: Page) -> None:
    number = "+491701110005"
    site.sandbox.script(number, Answer(receipts="dead-number"))
    site.send(sms(recipient=number, id="bounced"))
    provider_id = site.until_sent("bounced").provider_id
    eventually(lambda: "did not arrive" in site.cli("status", "bounced").stdout, "the receipt")
    search(page, provider_id)
    press(page, "SMS to")
    says(page, "reports: nobody has this number", "only the application can", "is suppressed")
    check_page(page, "undelivered")
    press(page, "Remove the suppression")
    press(page, "Remove the suppression")
    says(page, "+49***05 is no longer suppressed", "Timeline")
    assert "+49***05" not in site.cli("suppression", "list").stdout


def test_suppressions_are_added_found_paged_revealed_and_lifted(
    site: Deployment, page: Page
) -> None:
    page.goto("/suppressions/add")
    for recipient, answer in (
        ("ada@", "There is a problem"),
        ("Ada@example.com", "is now suppressed"),
    ):
        page.get_by_label("Phone number").fill(recipient)
        press(page, "Suppress the recipient")
        says(page, answer)
    search(page, "ada@EXAMPLE.com")
    says(page, "is suppressed", "Nothing was found", "never have sent it", "kept for 7 days")
    check_page(page, "nothing-found")

    with closing(provision.suppressions(site.settings)) as stored:
        for number in range(52):
            endpoint = f"https://shop{number}.example/secret"
            stored.add("webhook", endpoint, reason="endpoint_gone", source="hooks")
        hook = Notification(channel="webhook", recipient="https://slow.example/secret", data={})
        stored.record_failure(hook, TemporaryFailure(Reason.CONNECTION_FAILED), "hooks")
    page.goto("/suppressions")
    says(page, "shop51.", "shop2.", "slow.example")
    assert "secret" not in page.content()
    page.set_viewport_size(PHONE)
    failing = page.get_by_role("group", name="Failing endpoints")
    assert failing.evaluate("table => table.scrollWidth <= table.clientWidth")
    page.set_viewport_size(DESK)
    press(page, "Next page")
    expect(page.get_by_role("rowheader")).to_have_text(
        [*(f"https://shop{n}.example/*** Webhook" for n in (1, 0)), "A***@example.com Email"]
    )
    check_page(page, "suppressions")
    press(page, "Remove A***")
    question = page.url
    press(page, "Reveal")
    says(page, "Ada@example.com")
    press(page, "Remove the suppression")
    site.cli("suppression", "add", "email", "ada@example.com")
    page.goto(question)
    says(page, "was not repeated")
    page.goto(question.partition("?")[0])
    says(page, "has been removed")
    page.goto("/actions?subject=example.com")
    expect(page.locator(".badge")).to_have_text(["suppression remove", "reveal", "suppression add"])


def test_the_list_of_suppressions_says_what_each_stops(site: Deployment, page: Page) -> None:
    address = "m@a-rather-long-name.example.com"
    with closing(provision.suppressions(site.settings)) as stored:
        stored.add("sms", "+491701234591", reason="requested", source="operator")
        stored.add("email", address, reason="unsubscribed", source="import", scope="optional")
        setting = {"source": "meta", "by": "replied STOP MARKETING", "scope": "optional"}
        stored.add("whatsapp", "+491701234592", reason="no_marketing", **setting)
    page.goto("/suppressions")
    for name in (
        "+49***91 SMS Everything requested",
        "example.com Email Optional messages unsubscribed",
        "+49***92 WhatsApp Marketing no marketing meta: switched off in WhatsApp",
    ):
        expect(page.get_by_role("row", name=name)).to_be_visible()
    lines = """cell => {
        const range = new Range();
        range.selectNodeContents(cell.querySelector(".address"));
        return range.getClientRects().length;
    }"""
    assert page.get_by_role("rowheader", name="long-name").evaluate(lines) == 1
    check_page(page, "suppression-scopes")


def test_a_bounce_is_lifted_and_the_unsubscribe_stays(site: Deployment, page: Page) -> None:
    address = "twice@causes.example"
    site.cli("suppression", "add", "email", address, "--reason", "left", "--scope", "optional")
    site.cli("suppression", "add", "email", address, "--reason", "bounced")
    search(page, address)
    press(page, "Remove the suppression")
    check_page(page, "suppression-causes")
    press(page, "Remove the chosen causes")
    says(page, "Choose the causes to remove")
    page.get_by_label("bounced").check()
    press(page, "Remove the chosen causes")
    says(page, "t***@causes.example is still suppressed", "left (operator)")
    assert "lifted 1 cause," in site.cli("suppression", "remove", "email", address).stdout


def test_a_scheduled_one_is_found_by_its_id_and_cancelled(site: Deployment, page: Page) -> None:
    with Schedules(site.settings) as schedules:
        schedules.send_at(sms(id="tomorrow"), datetime.now(UTC) + timedelta(days=1))
    search(page, "tomorrow")
    says(page, "It is planned for")
    press(page, "Cancel it")
    press(page, "Yes, cancel it")
    says(page, "tomorrow was cancelled by local")
    assert "tomorrow: cancelled" in site.cli("status", "tomorrow").stdout


def test_an_update_waits_for_focus_and_for_the_pause_button(
    site: Deployment, browser: Browser
) -> None:
    number = "+491701110006"
    site.sandbox.script(number, Answer(receipts="none"))
    site.send(sms(recipient=number, id="silent"))
    eventually(lambda: "silent" in site.cli("find", number).stdout, "the record")
    site.cli("suppression", "add", "sms", number)
    with watched_page(browser, site.console_url) as page:
        page.clock.install(time=0)
        page.clock.pause_at(3600)
        page.goto("/notifications/silent")
        (link := page.get_by_text("Remove the suppression")).focus()
        site.cli("suppression", "remove", "sms", number)
        page.clock.run_for(3000)
        expect(page.get_by_role("status")).to_have_text("Not updated while you are using this page")
        page.get_by_role("button", name="Pause updates").click()
        page.clock.run_for(9000)
        says(page, "Updates are paused", "is suppressed", "has not told us whether it arrived")
        page.get_by_role("button", name="Resume updates").click()
        page.clock.run_for(3000)
        expect(link).to_have_count(0)


def test_what_stands_in_the_way_of_a_change_is_said(site: Deployment, http: httpx.Client) -> None:
    number, past = "+491701110007", datetime.now(UTC) - timedelta(hours=1)
    late = sms(recipient=number, id="late", created_at=past, expires_at=past + timedelta(minutes=1))
    site.publish_raw(Envelope(notification=late, first_queued=past))
    (row,) = eventually(lambda: site.store.get("late"), "its dead letter")
    path, form = f"/notifications/late/letters/{row.seq}", {"late": "true"}
    assert "It has expired" in http.post(path, data={"recipient": ""}).text
    site.cli("suppression", "add", "sms", number)
    assert "remove the suppression first" in http.post(path, data=form).text
    site.cli("suppression", "remove", "sms", number)
    site.sandbox.script(number, Answer(status=500))
    http.post(f"{path}/send", data=form)
    eventually(
        lambda: "provider has confirmed" in http.get("/notifications/late").text, "a receipt"
    )
    assert "It cannot be sent again" in http.post(path, data=form).text
    assert "too late to cancel" in http.post("/notifications/late/cancel").text


def test_every_reason_has_a_page_even_in_a_strangers_letter(
    site: Deployment, http: httpx.Client
) -> None:
    odd = {"generation": 1, "at": 7, "outcome": [], "code": HOSTILE, "answer": "\ud800" + HOSTILE}
    for number, reason in enumerate([*Reason, "of_a_later_version"]):
        known = dead(f"odd-{reason}")
        broken = replace(known, notification=None, channel=None, recipient=None)
        site.store.add(
            [replace(known if number % 2 else broken, reason=reason, attempts=(odd, {}))]
        )
        answer = http.get(f"/notifications/odd-{reason}")
        assert answer.status_code == 200 and "<img src=x" not in answer.text, reason


@pytest.mark.parametrize(
    ("variable", "nowhere", "answer"),
    [
        (
            "NOTIFY_BROKER_URLS",
            "amqp://guest:guest@127.0.0.1:1/",
            "Sending it again was interrupted",
        ),
        ("NOTIFY_REDIS_URL", "redis://127.0.0.1:1", "Redis is unavailable"),
        ("NOTIFY_ARCHIVE_URL", "postgresql://127.0.0.1:1/notify", "archive is unavailable"),
    ],
    ids=["rabbitmq", "redis", "archive"],
)
def test_a_server_that_is_away_is_named_and_the_text_is_sent_once_afterwards(
    site: Deployment,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    variable: str,
    nowhere: str,
    answer: str,
) -> None:
    number = f"+4917011101{len(answer)}"
    send = refused(site, variable, number) + "/send"
    monkeypatch.setitem(site.environ, variable, nowhere)
    for name in ("API", "CONSOLE"):
        monkeypatch.setitem(site.environ, f"NOTIFY_{name}_LISTEN", f"{tmp_path}/{name}")
    site.until_logged(cut_off := site.start("api"), '"event":"ready"')
    url, socket = site.console_url, httpx.HTTPTransport(uds=f"{tmp_path}/CONSOLE")
    options: dict[str, Any] = {"base_url": url, "headers": {"Origin": url}, "timeout": 60}
    with httpx.Client(transport=socket, **options) as client:
        shown = client.post(send, follow_redirects=True).text
    cut_off.kill()
    assert answer in shown
    with httpx.Client(**options) as client:
        client.post(f"/notifications/{variable}/finish" if "Finish sending" in shown else send)
    site.until_sent(variable)
    assert sent_to(site, number) == 2  # the refused one, and this


def test_odd_input_gets_a_page_that_says_so(site: Deployment) -> None:
    url = site.console_url
    with httpx.Client(
        base_url=url, headers={"Origin": url}, follow_redirects=True, timeout=60
    ) as client:
        for path, status, text in (
            ("/nowhere", 404, "no such page"),
            ("/notifications/%00%ff", 404, "No notification has this id"),
            (f"/notifications/x/letters/{10**30}", 404, "no longer in the archive"),
            (f"/suppressions/sms/{10**400}", 400, "since"),
            ("/suppressions?channel=fax", 400, "channel"),
            ("/actions?until=9999-12-31&actor=%00", 200, "No entry matches"),
            ("/runbooks/..%5Cguides", 404, "no runbook"),
            ("/find/of-a-colleague", 200, "Search again"),
        ):
            answer = client.get(path)
            assert (answer.status_code, text in answer.text) == (status, True), path
        for typed, text in (
            ("0170 1", "country code"),
            ("\0;☃", "is no phone number"),
            ("note=\0;☃", "Nothing was"),
            ("é" * 999, "long"),
        ):
            assert text in client.post("/", data={"text": typed}).text


def test_the_style_sheet_stays_small() -> None:
    assert (ROOT / "notify/web/console/static/console.css").stat().st_size < 15_000
