"""How many SMS did each application or tenant use last month?"""

import csv
import json
import re
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from playwright.sync_api import expect
from sqlalchemy import Engine, event

from notify.archiver.usage import UsageCounter
from notify.core.labels import TENANT_LABEL
from notify.core.time.months import Month
from notify.lookup.usage import usage_caveats
from notify.stores import Stores
from notify.stores.archive.records.usage_gaps import record_gaps
from tests.interfaces.console.operating import says
from tests.support.archive.records import sent
from tests.support.cli.running import shell_of
from tests.support.deployment import sms
from tests.support.waiting import eventually
from tests.support.web.page_checks import DESK, HOSTILE, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LAST = Month.of(datetime.now(UTC)).plus(-1)
FORMULA = '=HYPERLINK("http://example.com")'
# The application, tenant, channel, country and segments, and how many were sent on a weekday.
TRAFFIC = {
    ("shop", "acme", "sms", "+49", 2): 9,
    ("shop", None, "email", None, None): 20,
    ("clinic", HOSTILE, "sms", "+1 JM", 1): 3,
    ("order-7", FORMULA, "sms", "+882", 1): 1,
}
DAYS = [day for day in LAST.days if day.weekday() < 5][:20]


@pytest.fixture(scope="module")
def stores(site):
    site.keys = {name: site.api_key(name) for name in ("shop", "clinic")}
    with Stores(site.settings) as stores:
        for name, key in site.keys.items():  # The archiver's settings have no key.
            eventually(lambda key=key: request(site, key, {}).status_code == 422, name)
        eventually(lambda: stores.redis.client.scard(f"{site.prefix}:api-key-names") == 2, "names")
        stores.records.add(
            sent(
                f"{name}:{channel}-{day.day}-{n}",
                **dict.fromkeys(("created_at", "changed_at", "sent_at"), day),
                **{"channel": channel, "country": country, "segments": segments},
                labels={TENANT_LABEL: tenant} if tenant else {},
                provider="mails" if channel == "email" else "texts",
            )
            for (name, tenant, channel, country, segments), number in TRAFFIC.items()
            for day in DAYS
            for n in range(number)
        )
        assert not UsageCounter(stores).step()
        yield stores


def request(site, key, body):
    headers = {"Authorization": f"Bearer {key}"}
    return httpx.post(f"{site.api_url}/v1/notifications", json=body, headers=headers, timeout=30)


@pytest.fixture
def shell(site, monkeypatch, capsys):
    return shell_of(site, monkeypatch, capsys)


@pytest.mark.parametrize(("size", "clicks"), [(DESK, []), (PHONE, ["Menu"])])
def test_last_month_takes_at_most_three_clicks(stores, page, size, clicks):
    page.set_viewport_size(size)
    page.goto("/")
    for name in (*clicks, "Usage", LAST.title):
        page.get_by_role("button" if name == "Menu" else "link", name=name, exact=True).click()
    says(page, "SMS 260 messages · 440 segments", "Email 400 messages")
    says(page, "shop Email 400 – shop SMS 180 360 clinic SMS 60 60 No application SMS 20 20")
    says(page, "acme SMS 180 360", f"{HOSTILE} SMS 60", "DE SMS 180 360 JM SMS 60 60 +882 SMS 20")
    expect(page.locator(".card", has_text="SMS").locator("rect")).to_have_count(20)
    expect(page.locator(".notice")).to_have_count(0)
    if size is DESK:
        check_page(page, "usage")


def test_the_csv_is_the_commands_and_its_names_stay_text(stores, http, shell):
    response = http.get(f"/usage.csv?month={LAST}&per=tenant")
    assert response.headers["content-disposition"].endswith(f'"usage-{LAST}.csv"')
    assert response.text == shell("usage", "--month", "last", "--per", "tenant", "--csv").out
    assert [*csv.reader(response.text.splitlines())] == [
        ["tenant", "channel", "messages", "segments"],
        ["", "email", "400", ""],
        ["acme", "sms", "180", "360"],
        [HOSTILE, "sms", "60", "60"],
        [f"'{FORMULA}", "sms", "20", "20"],
    ]
    whole = [*csv.reader(http.get("/usage.csv?month=last").text.splitlines())]
    assert len(whole) == 81
    assert whole[2] == [str(DAYS[0].date()), "shop", "acme", "texts", "DE", "sms", "9", "18"]
    assert whole[4][4] == "'+882"


def test_the_report_reads_one_record_at_most(stores, shell):
    statements = []

    def note(connection, cursor, statement, *_):
        statements.append(statement)

    event.listen(Engine, "before_cursor_execute", note)
    try:
        assert re.search(r"shop +sms +180 +360", shell("usage", "--month", str(LAST)).out)
    finally:
        event.remove(Engine, "before_cursor_execute", note)
    (reading,) = (each for each in statements if "FROM notifications" in each)
    assert "ORDER BY notifications.seq\n LIMIT" in reading


@pytest.mark.parametrize(
    ("month", "problem"),
    [("March", "such as 2027-03"), ("2999-01", "has not begun"), ("2001-01", "no longer kept")],
)
def test_a_month_without_an_answer_is_refused(stores, http, shell, month, problem):
    ran, response = shell("usage", "--month", month), http.get(f"/usage?month={month}")
    assert (ran.code, response.status_code) == (2, 400)
    assert problem in ran.err
    assert problem in response.text


def test_real_messages_are_counted_with_segments_country_and_tenant(site, stores, shell):
    text = {"channel": "sms", "recipient": "+18765550123", "body": "x" * 161}
    for status in 202, 200:
        assert request(site, site.keys["shop"], text | {"id": "1"}).status_code == status
    site.send(sms(id="plain", labels={TENANT_LABEL: "t-17"}))
    site.worker()
    site.until_sent("shop:1"), site.until_sent("plain")
    later = datetime.now(UTC) + timedelta(minutes=3)
    assert "behind" in [each.cause for each in usage_caveats(stores, Month.of(later), later)]
    archiver = site.archiver()

    def rows():
        per = ("--per", "application", "--per", "tenant", "--per", "country")
        return [[*each.values()] for each in json.loads(shell("usage", *per, "--json").out)["rows"]]

    assert eventually(rows, "the sums") == [
        [None, "t-17", "DE", "sms", 1, 1],
        ["shop", None, "JM", "sms", 1, 2],
    ]
    archiver.stop()


def test_dropped_and_unrecorded_messages_get_a_note(site, stores, page, shell, monkeypatch):
    record_gaps(stores.database, LAST.start, 7 * 86400, 0)
    stores.redis.client.hset(stores.ledger.partitions.all[0].marker, "dropped", 3)
    assert not UsageCounter(stores).step()
    page.goto("/usage?month=last")
    says(page, "These figures may be too low", "may be missing: records were dropped")
    check_page(page, "usage-notes")
    monkeypatch.setenv("NOTIFY_ARCHIVE_KEEP_SENT", "0")
    ran = shell("usage", "--csv")
    assert "records were dropped" in ran.err
    assert "Usage is not counted, because archive.keep_sent is 0" in ran.err
