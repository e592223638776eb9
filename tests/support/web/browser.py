"""Debian's Chromium, and pages that are watched for errors."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest
from playwright.sync_api import Browser, ConsoleMessage, Page, sync_playwright

from tests.support.web.page_checks import DESK


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """While Playwright lives, its event loop counts as running: so it ends with the module."""
    # The headless shell builds no window for each test, which halves the cost of a short one.
    chromium = shutil.which("chromium-headless-shell")
    assert chromium, "the console's tests need a browser: apt-get install chromium-headless-shell"
    with sync_playwright() as playwright:
        launched = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        with closing(launched):
            yield launched


@contextmanager
def watched_page(browser: Browser, url: str, **options: Any) -> Iterator[Page]:
    """A page that must see no script error, no violation of the policy, and no other host."""
    problems: list[object] = []
    requested: list[str] = []

    def logged(message: ConsoleMessage) -> None:
        # A refusal is logged with its status, too.
        refusal = "status of" in message.text and "/static/" not in message.location["url"]
        if message.type == "error" and not refusal:
            problems.append(message.text)

    with browser.new_context(base_url=url, viewport=DESK, **options) as context:
        page = context.new_page()
        page.on("console", logged)
        page.on("pageerror", lambda error: problems.append(error))
        page.on("request", lambda request: requested.append(request.url))
        yield page
    assert problems == []
    assert [each for each in requested if not each.startswith((f"{url}/", "data:"))] == []
