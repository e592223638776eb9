"""The built site's search, in a browser."""

import os
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlencode, urlsplit

import pytest
from playwright.sync_api import expect

from tests.support.web.browser import browser as browser
from tests.support.web.browser import watched_page

SITE = os.environ.get("NOTIFY_TEST_SITE", "")

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not SITE, reason="needs ops/test --site")]


@pytest.fixture(scope="module")
def url():
    files = partial(SimpleHTTPRequestHandler, directory=SITE)
    with ThreadingHTTPServer(("127.0.0.1", 0), files) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize(
    ("query", "wanted"),
    [
        ("quiet hours", "guides/workflows"),
        ("smtp relay", "guides/smtp"),
        ("resend", "guides/status"),
        ("whatsapp", "guides/whatsapp"),
        ("usage", "guides/status"),
        ("dead letters", "guides/status"),
        ("digest", "guides/workflows"),
        # Guides that only mention a term do not hide the page about it.
        ("twilio", "reference/vendors/twilio"),
        ("metrics", "reference/metrics"),
        ("roll back", "guides/upgrading"),
    ],
)
def test_the_page_about_a_term_is_among_the_first_three_results(browser, url, query, wanted):
    with watched_page(browser, url) as page:
        page.goto(f"/search.html?{urlencode({'q': query})}")
        expect(page.locator(".search-summary")).to_contain_text("finished", timeout=120_000)
        links = page.locator("ul.search li > a").all()[:3]
        found = [urlsplit(each.get_attribute("href")).path for each in links]
    assert f"ops/{wanted}.html" in found
