"""The API's reference page, in Chromium."""

import pytest
import requests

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
