"""Activity, the Overview's charts, Templates and Applications, in a browser."""

import html
import re
import shutil
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, time, timedelta

import pytest
from playwright.sync_api import expect

from notify.config import load_settings
from notify.config.zone_rules import load_zone
from notify.core.deadletter import DeadLetter
from notify.core.lifecycle.record import State
from notify.core.notification import Notification
from notify.stores.archive import RecordStore
from notify.stores.archive.callbacks import finish_callbacks, waiting_callbacks
from tests.interfaces.console.configuring import configure
from tests.interfaces.console.operating import actions, press, says
from tests.support.archive.records import sent
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, Application
from tests.support.web.page_checks import HOSTILE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# A zone in which it is about noon, so that "yesterday" cannot change while the tests run.
ZONE = load_zone(f"Etc/GMT{datetime.now(UTC).hour - 12:+d}")
IN_ZONE = f'zone = "{ZONE.key}"'
MIDNIGHT = datetime.combine(datetime.now(ZONE).date(), time.min, ZONE)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
UNSAFE_HTML = """<h1 style="color: rgb(1, 2, 3)">Hello {{ name }}</h1>
<script>document.title = "ran"</script><img alt="" src="/static/icon.svg">"""


def record(id, at, **changes):
    values = {"created_at": at, "changed_at": at + timedelta(seconds=2), "provider": "texts"}
    return sent(id, **values | {"sent_at": values["changed_at"], "recipient": "+49***78"} | changes)


def failed_email(id, at):
    mail = Notification(id=id, channel="email", recipient="ada@example.com", subject="A", body="B")
    attempt = {"generation": 1, "attempt": 1, "at": at.isoformat(), "provider": "mails"}
    attempt |= {"outcome": "permanent", "reason": "recipient_refused", "code": "550"}
    return DeadLetter(
        id=id,
        channel="email",
        priority="normal",
        recipient=mail.recipient,
        reason="recipient_refused",
        notification=mail.to_dict() | {"template": "welcome"},
        attempts=(attempt | {"detail": "5.1.1 no such mailbox"},),
        labels={"order": id[-1]},
        first_queued=at,
        dead_at=at,
    )


@pytest.fixture(scope="module", autouse=True)
def shop(site):
    """Fills the archive and the configuration, and returns the application "shop"."""
    config, secret = site.settings.directory, site.directory / "secret"
    secret.write_text("c2VjcmV0" * 6)
    callback = f'[shop]\nurl = "{site.sandbox.http_url}/hidden"\nsecret_file = "{secret}"\n'
    (config / "callbacks.toml").write_text(callback)
    shutil.copytree(ROOT / "config/templates", config / "templates", dirs_exist_ok=True)
    (config / "templates/broken").mkdir()
    declaration = 'description = "Hi"\n[variables.name]\ntype = "line"\nsample = "Ada"'
    for name, text in {
        "greeting/template.toml": declaration,
        "greeting/sms.txt": "Hello {{ name }}",
        "greeting/de/sms.txt": "Hallo {{ name }}",
        "unsafe/template.toml": declaration,
        "unsafe/subject.txt": "Hello",
        "unsafe/html.html": UNSAFE_HTML,
    }.items():
        (path := config / "templates" / name).parent.mkdir(exist_ok=True)
        path.write_text(text)
    key = site.api_key("shop", "--callback", "shop")
    site.api_key("crm", "--scope", "read", "--expires", "30d")
    site.settings = load_settings(environ=site.environ)
    configure(site, IN_ZONE)

    yesterday = MIDNIGHT - 12 * HOUR
    # On a whole minute, so that a record and its result are in the same bar of a chart.
    recent = datetime.now(UTC).replace(second=0, microsecond=0) - HOUR / 6
    site.store.add(
        [
            failed_email("shop:first-1", MIDNIGHT - DAY),
            failed_email("shop:too-early", MIDNIGHT - DAY - timedelta(seconds=1)),
            failed_email("shop:today", MIDNIGHT),
            failed_email("crm:other-application", yesterday),
            replace(failed_email("shop:sms", yesterday), channel="sms", recipient="+491701234567"),
        ]
    )
    mail = {"channel": "email", "provider": "mails", "recipient": "b***@example.com"}
    bounce = {"state": State.UNDELIVERED, "reason": "recipient_unavailable", "code": "5.2.2"}
    hook = {"channel": "webhook", "provider": "callback-shop", "labels": {"callback": "shop"}}
    hook["recipient"] = "https://shop.callback.invalid/***"
    busy = {"attempt": 1, "generation": 1, "provider": "texts", "outcome": "temporary"}
    retry = {"state": State.WAITING, "reason": "provider_busy", "sent_at": None}
    with closing(RecordStore(site.settings.archive.url)) as records:
        records.add(
            [
                record("shop:bounced", yesterday, **mail, **bounce),
                record("shop:arrived", yesterday, **mail, state=State.DELIVERED),
                record("shop:retry", recent, **retry, attempts=(busy,), labels={"note": HOSTILE}),
                *(record(f"crm:code-{n}", recent, template="code") for n in range(3)),
                *(record(f"bulk:{n}", MIDNIGHT - 3 * DAY - n * HOUR) for n in range(52)),
                *(record(f"status:{n}", recent + HOUR / 12, **hook) for n in range(12)),
                record("status:down", recent, **hook, **retry | {"reason": "connection_failed"}),
            ]
        )
    return Application(site.api_url, key)


def listed(http, query):
    answer = http.get(f"/activity?{query}", follow_redirects=True)
    assert answer.status_code == 200, answer.text
    return re.findall(r'class="what" href="/notifications/([^"]+)"', answer.text)


def test_a_newcomer_finds_yesterdays_failed_emails_of_one_application_and_sees_why(page):
    page.goto("/")
    assert "status:" not in page.inner_text("main")
    check_page(page, "start")
    page.get_by_label("State").select_option(label="Any failure")
    page.get_by_label("Channel").select_option(label="Email")
    page.get_by_label("Application").select_option(label="shop")
    page.get_by_label("Time").select_option(label="Yesterday")
    press(page, "Filter")
    assert page.url.endswith("&channel=email&application=shop&period=yesterday")
    expect(page.locator("tbody th span")).to_have_text(["shop:bounced", "shop:first-1"])
    says(page, "Recipient unavailable (5.2.2)", "Recipient rejected (550)", "Email to a***@")
    says(page, f"{MIDNIGHT - DAY:%-d %b %Y 00:00:00 %Z}")
    assert "ada@example.com" not in page.content()
    page.click("summary")
    check_page(page, "activity")
    press(page, "shop:first-1")
    says(page, "could not be delivered", "does not exist", "no such mailbox")
    press(page, "order=1")
    expect(page.locator("tbody th span")).to_have_text(["shop:first-1"])


@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("state=waiting", ["shop:retry"]),
        ("state=waiting&internal=true", ["status:down", "shop:retry"]),
        ("state=delivered&state=undelivered", ["shop:arrived", "shop:bounced"]),
        ("channel=webhook&template=&label=", []),
        ("provider=callback-shop&state=waiting", ["status:down"]),
        ("template=code&period=1h", ["crm:code-2", "crm:code-1", "crm:code-0"]),
        ("provider=mails&period=today", ["shop:today"]),
        (f"channel=email&since={MIDNIGHT:%F}", ["shop:today"]),
        (f"channel=email&until={MIDNIGHT - DAY:%F}", ["shop:too-early"]),
        ("application=%00&template=nothing&label=a=b", []),
        ("since=0001-01-01T00:00%2B10:00&until=9999-12-31T23:59&state=cancelled", []),
    ],
)
def test_each_filter_is_a_parameter(http, query, ids):
    assert listed(http, query) == ids


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("/activity?state=lost", 400, "must be one of scheduled, waiting"),
        ("/activity?state=queued", 400, "look them up by id"),
        ("/activity?channel=fax", 400, "must be one of sms"),
        ("/activity?period=2d", 400, "must be one of 1h"),
        ("/activity?since=soon", 400, "must be like 2027-03-01"),
        ("/activity?label=plain", 400, "must be NAME=VALUE"),
        ("/activity?label=a=1&label=a=2", 400, "only one value"),
        ("/activity?after=x", 400, "page link is invalid"),
        ("/activity?after=x&state=scheduled", 400, "page link is invalid"),
        ("/activity?state=waiting", 200, HOSTILE),
        ("/overview?range=1y", 400, "range"),
        ("/templates/nothing", 404, "no such template"),
        ("/templates/greeting?language=fr", 404, "no such translation"),
        ("/templates/code/html", 404, "no HTML part"),
        ("/templates/broken", 200, "template.toml is missing"),
    ],
)
def test_odd_input_gets_a_plain_answer(http, path, status, text):
    answer = http.get(path)
    assert (answer.status_code, text in html.unescape(answer.text)) == (status, True), answer.text
    assert "<img src=x" not in answer.text


def test_pages_keep_the_filters_and_scheduled_ones_are_listed(plain_page, shop):
    page = plain_page
    page.goto("/activity?application=bulk")
    expect(page.locator("tbody tr")).to_have_count(50)
    press(page, "Next page")
    expect(page.locator("tbody th span")).to_have_text(["bulk:50", "bulk:51"])

    assert shop.send("later", send_at=LATER).status_code == 202
    page.goto("/activity?application=shop")
    press(page, "Scheduled notifications")
    expect(page.locator("tbody th span")).to_have_text(["shop:later"])
    says(page, f"for {datetime.fromisoformat(LATER).astimezone(ZONE):%-d %b %Y %H:%M %Z}")
    found = shop.page("state=scheduled&state=waiting")["notifications"]
    assert [(each["id"], each["send_at"]) for each in found] == [
        ("shop:later", LATER),
        ("shop:retry", None),
    ]


def test_the_overview_has_ranges_and_its_charts_lead_to_the_log(page):
    def open_when_complete(path):
        def complete():
            page.goto(path)
            return "has not responded yet" not in page.inner_text("main")

        eventually(complete, "all parts of the page")
        page.get_by_role("button", name="Pause updates").click()

    def card(name):
        return page.locator("section", has=page.get_by_role("link", name=name, exact=True))

    open_when_complete("/overview?range=1h")
    expect(card("SMS")).to_contain_text("3 sent · 0 failed")
    expect(card("Webhook")).to_contain_text("0 sent · 0 failed")
    expect(page.locator("tr", has_text="texts")).to_contain_text(["25.0%"])
    expect(page.get_by_text("sms.normal")).to_be_hidden()
    with page.expect_navigation():
        card("crm").locator("svg a").click()
    expect(page.locator("tbody th span")).to_have_text(["crm:code-2", "crm:code-1", "crm:code-0"])

    open_when_complete("/overview?range=1w")
    expect(card("SMS")).to_contain_text("55 sent")
    expect(card("bulk")).to_have_count(0)  # That is a prefix of ids, and no API key's name.
    check_page(page, "overview-week")
    with page.expect_navigation():
        card("shop").get_by_role("link", name="5 failed").click()
    expect(page.locator("tbody tr")).to_have_count(5)

    page.goto("/providers?range=1h")
    says(page, "25.0% of 4 attempts", "2.0 s on average")
    press(page, "Last week")
    says(page, "1.8% of 56 attempts")


def test_a_template_is_shown_in_each_language_and_its_html_is_confined(site, browser, page):
    page.goto("/templates")
    says(page, "broken invalid", "greeting")
    check_page(page, "templates")
    expect(page.get_by_role("row", name="newsletter")).not_to_contain_text("Webhook")
    press(page, "welcome")
    check_page(page, "template")
    page.goto("/templates/greeting")
    says(page, "Hello Ada")
    with page.expect_navigation():
        page.get_by_role("link", name="de", exact=True).click()
    says(page, "Hallo Ada")

    # The browser reports what it blocks as errors, so this page is not a watched one.
    with browser.new_context(base_url=site.console_url) as context:
        other, loaded = context.new_page(), []
        other.on("response", lambda each: loaded.append(each.url))
        other.goto("/templates/unsafe")
        heading = other.frame_locator("iframe[sandbox='']").get_by_role("heading")
        expect(heading).to_have_text("Hello Ada")
        loaded.clear()
        other.goto("/templates/unsafe/html")
        assert "rgb(1, 2, 3)" in other.evaluate(
            "getComputedStyle(document.querySelector('h1')).color"
        )
        assert other.title() == ""
        assert [each for each in loaded if "icon.svg" in each] == []


def test_a_workflow_shows_its_steps(page):
    page.goto("/templates/login")
    says(page, "Category account", "SMS; continue if not delivered within")
    check_page(page, "workflow")


def test_an_operator_sends_a_test_once(site, plain_page, http):
    page, number = plain_page, "+491701110099"
    page.goto("/templates/greeting?language=de")
    page.get_by_label("Recipient").fill("+49 1")
    press(page, "Send the test")
    says(page, "There is a problem", "too short")
    assert actions(site, "greeting") == []
    page.get_by_label("Recipient").fill(number)
    id = page.input_value("[name=id]")
    press(page, "Send the test")
    says(page, "The test was queued")
    assert number[1:] not in page.url
    assert actions(site, "greeting") == [("template test", f"sms to +49***99, as {id}")]
    form = {"id": id, "channel": "sms", "recipient": number, "language": "de"}
    assert http.post("/templates/greeting/test", data=form).status_code == 303
    assert http.post("/templates/greeting/test", data=form | {"channel": "x"}).status_code == 400

    worker = site.worker()
    site.until_sent(id)
    worker.stop()
    (message,) = (each for each in site.sandbox.received() if each.recipient == number)
    assert message.body == "Hallo Ada"


def test_applications_show_keys_and_the_failures_of_callbacks(page, http, shop):
    shop.page()
    eventually(lambda: http.get("/applications").text.count("not recorded") == 1, "the key's use")
    page.goto("/applications")
    expect(page.locator("tr", has_text="crm")).to_contain_text(re.compile("read.*in 30 days", re.S))
    says(page, "send, read", "Callback to shop status:down", "Connection failed")
    assert "/hidden" not in page.content() and shop.key[-20:] not in page.content()
    expect(page.locator("a[href$='/v1/docs']")).to_be_visible()
    check_page(page, "applications")
    press(page, "All callbacks")
    expect(page.locator("tbody tr")).to_have_count(13)


def test_the_timeline_ticks_a_callback_that_was_received(site, http):
    long_ago = MIDNIGHT - 30 * DAY
    with closing(RecordStore(site.settings.archive.url)) as records:
        records.add([record("reported", long_ago, callback="shop")])
        published = [each.seq for each in waiting_callbacks(records, ["shop"], 10)]
        finish_callbacks(records, published=published, dropped=[], now=long_ago)
        assert "Open the callback" in http.get("/notifications/reported").text
        (callback,) = records.callbacks("reported")
        records.add([record(callback.id, long_ago, channel="webhook", provider="callback-shop")])
    assert "✓ received" in http.get("/notifications/reported").text


def test_dead_letters_are_counted_and_filtered_by_days_of_the_zone(plain_page):
    plain_page.goto("/dead?channel=email")
    press(plain_page, f"{MIDNIGHT - DAY:%F}")
    expect(plain_page.locator("tbody th a")).to_have_text(["crm:other-application", "shop:first-1"])


def test_an_unknown_zone_is_refused(site):
    configure(site, 'zone = "Europe/Berln"', until="new configuration refused")
    problems = site.cli("config", "check").stderr
    configure(site, IN_ZONE)
    assert "console.zone" in problems and "Europe/Berlin" in problems
