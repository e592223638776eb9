"""Support's screens, in a browser."""

from playwright.sync_api import Page

from tests.console.browser import check_page


def test_a_wrong_address_gets_a_page(page: Page) -> None:
    page.goto("/nowhere")
    assert "There is no such page" in page.inner_text("main")
    check_page(page, "not-found")
