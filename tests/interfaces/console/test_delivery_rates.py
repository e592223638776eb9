"""Which template or provider got worse this week?"""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import product

import pytest
from playwright.sync_api import expect

from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import State
from notify.stores.archive import RecordStore
from notify.web.console.delivery_rates import DeliveryTotals, RateComparison
from tests.interfaces.console.operating import press, says
from tests.support.archive.records import sent
from tests.support.web.page_checks import DESK, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# The messages of each week, and their receipts in this week and in the one before.
TRAFFIC = {
    ("sms", "texts", "reminder", 100): (
        {"undelivered": 40, "delivered": 60},
        {"undelivered": 2, "delivered": 98},
    ),
    ("sms", "steady", "code", 900): ({"undelivered": 18, "delivered": 882},) * 2,
    ("email", "mails", "newsletter", 200): ({"opted_out": 4, "undelivered": 2}, {"undelivered": 2}),
    ("email", "mails", "welcome", 1200): ({"undelivered": 6}, {"opted_out": 2, "undelivered": 6}),
    ("email", "silent", None, 50): ({}, {}),
}


@pytest.fixture(scope="module")
def two_weeks(site):
    now, records, receipts = datetime.now(UTC), [], []
    for (key, weeks), week in product(TRAFFIC.items(), (0, 1)):
        channel, provider, template, number = key
        states = [state for state, count in weeks[week].items() for _ in range(count)]
        for n in range(number):
            at = now - timedelta(days=7.25 * week, hours=n * 11 % 28 * 6)
            names = {"id": f"n{len(records)}", "channel": channel, "provider": provider}
            records.append(
                sent(**names, template=template, created_at=at, changed_at=at, sent_at=at)
            )
            if n < len(states):
                state = ReceiptState(states[n])
                receipts.append(DeliveryReceipt(**names, state=state, at=now, received_at=now))
    with closing(RecordStore(site.settings.archive.url)) as store:
        store.add(records)
        store.add_receipts(receipts)


def test_one_page_shows_what_got_worse_and_a_click_its_messages(two_weeks, page):
    page.set_viewport_size(PHONE)
    page.goto("/")
    page.get_by_role("button", name="Menu").click()
    links = page.get_by_role("navigation", name="Main").get_by_role("link")
    expect(links).to_have_count(15)
    for link in links.all():
        expect(link).to_be_in_viewport(ratio=1)
    page.get_by_role("link", name="Delivery rates").click()
    page.set_viewport_size(DESK)
    cards = page.get_by_role("region", name="Needs attention").locator(".card")
    expect(cards.locator("h3")).to_have_text(
        [
            "Template newsletter Email",
            "Provider texts SMS",
            "Template reminder SMS",
        ]
    )
    expect(cards.nth(1).locator(".scale")).to_have_text("60% 30% 0")
    says(page, "40.0% undelivered worse 40 of 100 messages; was 2.0%", "2.0% complaints worse")
    says(page, "silent Email 50 was 50 – – – 100.0%", "welcome Email 1,200 was 1,200 – 0.50% was")
    check_page(page, "delivery-rates")
    press(page, "40 of 100 messages")
    expect(page.locator("tbody tr")).to_have_count(40)


def test_the_overview_and_the_providers_show_it_too(two_weeks, page):
    page.goto("/overview?range=1w")
    attention = page.locator("section", has_text="Needs attention")
    expect(attention).to_contain_text("Provider texts (SMS): 40.0% undelivered, up from 2.0%")
    expect(attention).not_to_contain_text("Nothing")
    page.get_by_role("button", name="Pause updates").click()
    check_page(page, "overview-rates")
    page.goto("/providers?range=1w")
    says(page, "Delivered 60.0% was 98.0% Undelivered worse 40.0% was 2.0%")


def test_rejections_have_a_rate_without_any_receipt(two_weeks, site, page):
    now = datetime.now(UTC)
    fields = {"channel": "email", "provider": "postfix", "created_at": now, "changed_at": now}
    refused = {"state": State.FAILED, "reason": "recipient_refused", "sent_at": None}
    with closing(RecordStore(site.settings.archive.url)) as store:
        endings = [refused] * 3 + [{"sent_at": now}] * 11
        store.add(sent(f"p{n}", template="p", **fields, **e) for n, e in enumerate(endings))
    page.goto("/delivery")
    says(page, "postfix Email 11 – – – 100.0% 21.4%")
    press(page, "21.4%")
    expect(page.locator("tbody tr")).to_have_count(3)


@pytest.mark.parametrize(
    ("before", "now", "warning"), [(0, 50, None), (10, 50, "worse"), (0, 1000, "high")]
)
def test_rejections_get_a_warning(before, now, warning):
    totals = (DeliveryTotals(sent=1000 - each, rejected=each) for each in (now, before))
    assert RateComparison("provider", "sms", "a", *totals).warning("rejected") == warning


@pytest.mark.parametrize(
    ("before", "now", "warning"),
    [
        ((0, 0, 0), (20, 10, 10), "high"),
        ((0, 0, 0), (19, 0, 19), None),
        ((100, 100, 0), (20, 11, 9), None),
        ((100, 60, 40), (100, 58, 42), "high"),
        ((1000, 980, 20), (1000, 950, 50), "worse"),
        ((200, 193, 7), (200, 190, 10), None),
        ((10**6, 0, 10_000), (10**6, 0, 12_000), None),
        ((1000, 0, 0), (1000, 950, 50), None),
        ((1000, 1000, 0), (1000, 0, 0), None),
    ],
)
def test_a_warning_needs_receipts_volume_and_more_than_chance(before, now, warning):
    row = RateComparison("provider", "sms", "a", DeliveryTotals(*now), DeliveryTotals(*before))
    assert row.warning("undelivered") == warning
