"""Support finds a sequence, reads its timeline, and acknowledges or cancels it."""

import pytest
from playwright.sync_api import expect

from tests.interfaces.console.operating import press
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import check_page
from tests.support.workflows.sequences_site import sequences_site, write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with sequences_site(tmp_path_factory.mktemp("site"), servers) as site:
        steps = 'two after = "1h"; role = "desk"', 'three after = "2h"; even_if_acknowledged = true'
        write_sequence(site.config, "one", *steps, name="visit")
        site.deployment.api(console=True)
        site.deployment.archiver()
        site.start_worker()
        yield site


@pytest.fixture
def page(browser, site):
    with watched_page(browser, site.deployment.console_url) as opened:
        yield opened


def search(page, text):
    page.goto("/")
    page.get_by_role("searchbox").fill(text)
    press(page, "Find")


def test_a_sequence_is_one_timeline_that_support_can_end(site, page):
    ada, bo = site.someone(), site.someone()
    assert site.shop.start("visit-7", "visit", ada.id, roles={"desk": bo.id}).status_code == 202
    site.until_archived("shop:visit-7:one:sms", "delivered")
    events = page.locator(".timeline li > div")
    expected = ["Started", "Step one reached", "for the role desk scheduled", "three scheduled"]
    for name, text in (("find", ada.sms), ("person", ada.id), ("page", "visit-7")):
        search(page, text)
        expect(events).to_contain_text(expected)
        check_page(page, f"sequence-{name}")

    page.get_by_role("link", name="Step two").click()
    page.get_by_role("link", name="shop:visit-7", exact=True).click()
    page.get_by_role("link", name="Acknowledge…").click()
    expect(page.locator("dd")).to_have_text(["shop:visit-7", "two", "three"])
    check_page(page, "sequence-acknowledge")
    press(page, "Yes, acknowledge it")
    expect(events).to_contain_text(["Acknowledged by", "desk cancelled", "three scheduled"])
    assert site.shop.sequence("visit-7").json()["acknowledged"]["how"] == "console"

    page.get_by_role("link", name="Cancel it…").click()
    press(page, "Yes, cancel it")
    expect(events.last).to_contain_text("three cancelled")
    expect(page.locator(".card .button")).to_have_count(0)
    page.goto("/actions")
    expect(page.locator("tbody")).to_contain_text("sequence cancel")
