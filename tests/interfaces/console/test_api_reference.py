"""The API's reference page, in Chromium."""

import json
import os
import subprocess

import pytest
import requests
from playwright.sync_api import expect

from tests.support.waiting import eventually
from tests.support.web.page_checks import check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def test_the_reference_is_complete_and_loads_nothing_else(site, browser):
    document = requests.get(f"{site.api_url}/v1/openapi.json", timeout=30).json()
    page, loaded = browser.new_page(), []
    page.on("request", lambda request: loaded.append(request.url))

    page.goto(f"{site.api_url}/v1/docs")

    assert loaded == [f"{site.api_url}/v1/docs"]
    headings = set(page.locator("h3").all_inner_texts())
    routes = {f"{m.upper()} {path}" for path, methods in document["paths"].items() for m in methods}
    assert headings >= routes | document["components"]["schemas"].keys()
    anchors = "links => links.filter(a => !document.getElementById(a.hash.slice(1))).length"
    assert page.locator("a[href^='#']").evaluate_all(anchors) == 0
    fields = page.locator("#NewNotification ~ dl").first.locator("dt").all_inner_texts()
    assert "recipient string, required, at most 2048 characters" in fields
    check_page(page, "api-reference")


def test_the_reference_is_easy_to_find_and_its_first_request_works(site, browser):
    key, page = site.api_key("shop", "--scope", "send", "--scope", "read"), browser.new_page()
    for path in ("/", "/docs", "/v1/docs/"):
        page.goto(site.api_url + path)
        assert page.url == f"{site.api_url}/v1/docs"

    def run(name):
        command = ["sh", "-c", page.locator(f"#first-{name}").inner_text()]
        done = subprocess.run(
            command, env=os.environ | {"KEY": key}, capture_output=True, check=True
        )
        return json.loads(done.stdout).get("id")

    assert eventually(lambda: run("request"), "the new key") == run("lookup") == "shop:order-7"
    contents = page.get_by_role("navigation")
    expect(contents.locator("dd").first).to_contain_text("Sends")
    contents.get_by_text("Callbacks: requests from Notify").click()
    expect(contents.get_by_role("link", name="run-result")).to_have_text("run-result")
