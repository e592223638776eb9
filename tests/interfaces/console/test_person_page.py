"""What is scheduled for this customer, and did she reply? No URL on the way has an address."""

from urllib.parse import unquote_plus

import pytest
from playwright.sync_api import expect

from notify.stores import Stores
from notify.web.console.sealed_queries import may_be_address
from tests.interfaces.console.operating import archive, press, says
from tests.support.directory.customer import EMAIL, HERS, NUMBER, YEAR, store_customer
from tests.support.directory.erasing import record
from tests.support.web.page_checks import DESK, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LABEL = f"customer={EMAIL}"


@pytest.fixture(scope="module")
def customer(site):
    with Stores(site.settings) as stores:
        store_customer(stores)
        stores.records.add([record("tagged", "email", "bo@example.com", {"customer": EMAIL})])


@pytest.fixture
def page(page, customer):
    urls = []
    page.on("request", lambda request: urls.append(unquote_plus(request.url)))
    yield page
    assert [each for each in urls if EMAIL in each or NUMBER[3:] in each] == []


def search(page, text):
    page.get_by_role("searchbox").fill(text)
    press(page, "Find")


@pytest.mark.parametrize("size", [DESK, PHONE], ids=["desk", "phone"])
@pytest.mark.parametrize("text", [NUMBER, "ada"], ids=["number", "id"])
def test_each_question_takes_two_clicks(page, size, text):
    page.set_viewport_size(size)
    page.goto("/schedules")
    expect(page.get_by_role("searchbox")).to_be_in_viewport(ratio=1)
    search(page, text)
    summary = page.get_by_role("region", name="Schedules and replies")
    expect(summary).to_contain_text(f"12 active; the next is due on 1 March {YEAR} at 00:00")
    for link in summary.get_by_role("link").all():
        expect(link).to_be_in_viewport()

    summary.get_by_role("link", name="12 active").click()
    rows = page.locator("#scheduled tbody tr")
    expect(rows.first).to_be_in_viewport()
    expect(rows.locator(".id")).to_have_text([*HERS])
    expect(rows.locator("time")).to_have_text(
        [f"{n} Mar {YEAR} 00:00:00 UTC" for n in range(1, 13)]
    )

    summary.get_by_role("link", name="The latest").click()
    expect(page.get_by_role("row", name="Reply received, passed to shop")).to_be_in_viewport()
    says(page, "SMS to +49***68 question", "Email to a***@example.com receipt", "welcome")
    assert "A secret" not in page.content()
    if size == DESK:
        check_page(page, "customer" if text == "ada" else "customer-search")


def test_a_reply_leads_to_its_sms_and_a_schedule_to_its_person(page):
    page.goto("/tenants")
    search(page, EMAIL)
    page.locator("#replies").get_by_role("link", name="question").click()
    expect(page.locator(".timeline")).to_contain_text("Reply received, passed to shop")
    search(page, "pills")
    expect(page).to_have_url("/schedules/pills")
    page.goto("/schedules")
    press(page, "a***@example.com")
    says(page, "Person ada")


def test_every_page_in_the_menu_has_one_search_box(plain_page, http):
    plain_page.set_viewport_size(PHONE)
    plain_page.goto("/")
    menu = plain_page.get_by_role("navigation", name="Main")
    expect(menu).to_be_hidden()
    plain_page.get_by_role("button", name="Menu").click()
    expect(menu.get_by_role("group")).to_have_count(4)
    for path in (each.get_attribute("href") for each in menu.get_by_role("link").all()):
        assert http.get(path).text.count('type="search"') == 1, path


def test_an_address_in_a_filter_works_without_reaching_a_url(site, page):
    archive(site, "labelled", [1], labels={"customer": EMAIL})
    archive(site, "plain", [1])
    page.goto("/activity")
    press(page, LABEL)
    press(page, "Filter")
    expect(page.locator("tbody .id")).to_have_text(["tagged", "labelled:1"])
    for path, field, text in (
        ("/activity", "Tenant", NUMBER),
        ("/actions", "Subject", NUMBER),
        ("/actions", "User", EMAIL),
        ("/dead", "Id", NUMBER),
        ("/dead", "Label", LABEL),
    ):
        page.goto(path)
        if path != "/actions":
            page.get_by_text("More filters").click()
        page.get_by_label(field, exact=True).fill(text)
        press(page, "Filter")
        expect(page.get_by_label(field, exact=True).first).to_have_value(text)
    press(page, "Replay all")
    press(page, "Repeat the dry run")
    says(page, "of 1 dead letter would")


def test_a_sealed_value_opens_only_unchanged_and_under_its_name(http):
    token = http.post("/actions", data={"actor": EMAIL}).headers["location"].partition("=")[2]
    assert EMAIL in http.get("/actions", params={"actor": token}).text
    for query in (
        {"subject": token},
        {"actor": token[:-3]},
        {"actor": "_sealed."},
        {"actor": "_sealed.é"},
    ):
        assert http.get("/actions", params=query).status_code == 404
    assert http.get("/schedules", params={"name": NUMBER}).status_code == 404


def test_what_may_be_an_address():
    numbers = [NUMBER, "0170 1234568", "(415) 555-0100", "0170/123.45.68", "to=491701234568"]
    numbers += ["sms_4155550100", "+49\u00a0170\u2011123\u20114568", "call 0170-12-34-568 now"]
    others = [EMAIL, LABEL, "Ada <ada@bücher.example>", "https://a.example/x", "ios:" + "ab" * 32]
    assert [each for each in (*numbers, *others) if not may_be_address(each)] == []
    plain = ["order=4711", "24h", "2020-03-01", "2020-03-01T09:00:00.123456+01:00", "a1234567b"]
    assert [*filter(may_be_address, plain)] == []
