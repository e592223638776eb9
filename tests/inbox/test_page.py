"""The page in the guide works in Chromium, from another origin than Notify's."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

from notify.core.person import person_key
from notify.testing.sandbox.push import example_device
from tests.console.conftest import browser as browser
from tests.inbox.items import fill, ids
from tests.runbooks.reading import MANUAL
from tests.runbooks.test_guides import fenced

pytestmark = [pytest.mark.broker, pytest.mark.redis]
GUIDE = MANUAL.with_name("inbox.md")
FILES = dict(fenced(GUIDE, "html") + fenced(GUIDE, "js"))
MARKUP = '<img src=x onerror="document.title = 1">'


class Application(BaseHTTPRequestHandler):
    """Serves the guide's files, and the next of the server's ``inbox_urls``."""

    def do_GET(self):
        kind, text = "text/html", FILES["inbox.html"]
        if self.path == "/inbox-url":
            kind, text = "text/plain", self.server.inbox_urls.pop(0)
        elif self.path == "/sw.js":
            kind, text = "text/javascript", FILES["sw.js"]
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def application():
    with ThreadingHTTPServer(("127.0.0.1", 0), Application) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def origin(application):
    return f"http://127.0.0.1:{application.server_port}"


def test_the_page_shows_marks_and_archives_items(site, inbox, person, application, origin, browser):
    fill(site, person, "z", title=MARKUP, body=MARKUP, link="/orders/7")
    fill(site, person, "b", "a")
    expired = site.settings.links.inbox_url(person_key(person), time.time() - 1)
    application.inbox_urls = [expired, inbox.url(person)]
    errors = []
    with browser.new_context() as context:
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(origin)
        heading, rows = page.get_by_role("heading"), page.get_by_role("listitem")
        expect(heading).to_have_text("Inbox (3 unread)")
        expect(rows.first.get_by_role("link")).to_have_text(MARKUP)
        expect(rows.first.get_by_role("link")).to_have_attribute("href", "/orders/7")
        expect(rows.first.locator("p")).to_have_text(MARKUP)
        expect(page.locator("img")).to_have_count(0)

        rows.first.get_by_role("button", name="Mark as read").click()
        expect(heading).to_have_text("Inbox (2 unread)")
        rows.last.get_by_role("button", name="Archive").click()
        expect(rows).to_have_count(2)
        page.get_by_role("button", name="Mark all as read").click()
        expect(heading).to_have_text("Inbox (0 unread)")
        expect(page.get_by_role("button", name="Mark as read")).to_have_count(0)
    assert errors == []
    assert (inbox.unread_count(person), ids(inbox.list(person, archived=True))) == (0, ["a"])


def test_the_page_turns_a_subscription_into_a_device_address(inbox, application, origin, browser):
    """The subscription is a stand-in, because a real one needs the browser vendor's service."""
    address = example_device("web")
    endpoint, _, keys = address.removeprefix("web:").partition("#")
    p256dh, auth = keys.split(".")
    subscription = json.dumps({"endpoint": endpoint, "keys": {"p256dh": p256dh, "auth": auth}})
    application.inbox_urls = [inbox.url("nobody")]
    with browser.new_context() as context:
        page = context.new_page()
        page.add_init_script(
            f"PushManager.prototype.subscribe = async () => ({{toJSON: () => ({subscription})}})"
        )
        page.goto(origin)
        expect(page.get_by_role("heading")).to_have_text("Inbox (0 unread)")
        with page.expect_request(f"{origin}/devices") as posted:
            page.get_by_role("button", name="Notify me in this browser").click()
        assert posted.value.post_data_json == {"address": address}
