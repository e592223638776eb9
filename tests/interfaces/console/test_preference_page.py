"""The preference page in Chromium, and one-click unsubscribe with curl."""

import subprocess
from contextlib import closing
from urllib.parse import urlsplit
from uuid import uuid4

import httpx
import pytest
from playwright.sync_api import expect

from notify.config import load_settings
from notify.config.links import TEST_PERSON
from notify.core.directory.person import person_key
from notify.local.servers.ports import choose
from notify.stores import Stores
from notify.stores.directory.people import PersonUpdate
from notify.testing.sandbox import Sandbox
from tests.support.deployment import ROOT, Deployment
from tests.support.link_settings import links_environ
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import HOSTILE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ONE_CLICK = {"List-Unsubscribe": "One-Click"}
MORE_CATEGORIES = f"""
[offers]
title = '''Offers {HOSTILE} {"W" * 60}'''
default = false
"""


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        directory, prefix = tmp_path_factory.mktemp("site"), f"t{uuid4().hex[:8]}"
        with closing(Deployment(directory, sandbox, servers, vhost.url, prefix)) as site:
            shipped = (ROOT / "config/categories.toml").read_text()
            (directory / "config/categories.toml").write_text(shipped + MORE_CATEGORIES)
            site.environ |= links_environ(directory, f"{site.api_url}/p")
            site.environ["NOTIFY_LOG_LEVEL"] = "DEBUG"
            site.settings = load_settings(environ=site.environ)
            site.api()
            yield site


@pytest.fixture(scope="module")
def people(site):
    with Stores(site.settings) as stores:
        yield stores.people


@pytest.fixture
def key():
    return person_key(uuid4().hex)


@pytest.fixture
def url(site, key):
    return site.settings.links.preferences_url(key, "news")


@pytest.fixture
def plain_page(browser, site):
    with watched_page(browser, site.api_url, java_script_enabled=False) as page:
        yield page


def chosen(people, key):
    return {(x.category, x.channel): x.enabled for x in people.get_by_key(key).preferences}


def box(page, category, channel):
    return page.get_by_role("group", name=category).get_by_label(channel)


def save(page):
    with page.expect_navigation():
        page.get_by_role("button", name="Save preferences").click()
    expect(page.get_by_role("status")).to_contain_text("have been saved")


def test_the_form_works_without_scripts_and_stores_only_changes(plain_page, url, people, key):
    plain_page.goto(url)
    expect(plain_page.get_by_role("group", name="Account")).to_contain_text("always sent")
    expect(plain_page.get_by_role("group", name="Account").get_by_role("checkbox")).to_have_count(0)
    expect(box(plain_page, "Offers", "Email")).not_to_be_checked()
    box(plain_page, "Orders", "SMS").uncheck()
    box(plain_page, "Offers", "Email").check()
    save(plain_page)
    assert chosen(people, key) == {("orders", "sms"): False, ("offers", "email"): True}
    assert {x.by for x in people.get_by_key(key).preferences} == {"recipient (preference page)"}

    box(plain_page, "Orders", "Email").uncheck()
    save(plain_page)
    assert chosen(people, key) == {("orders", "*"): False, ("offers", "email"): True}


def test_a_person_unsubscribes_with_the_button_and_subscribes_again(plain_page, url, people, key):
    plain_page.goto(url)
    plain_page.get_by_role("button", name="Unsubscribe from “Newsletter”").click()
    expect(plain_page.get_by_role("status")).to_contain_text("You are unsubscribed from")
    assert chosen(people, key) == {("news", "*"): False}
    box(plain_page, "Newsletter", "Email").check()
    save(plain_page)
    assert chosen(people, key) == {("news", "*"): False, ("news", "email"): True}


@pytest.mark.promise
def test_a_form_that_was_opened_earlier_does_not_undo_an_unsubscribe(plain_page, url, people, key):
    plain_page.goto(url)
    httpx.post(url, data=ONE_CLICK, timeout=30).raise_for_status()
    box(plain_page, "Orders", "SMS").uncheck()
    save(plain_page)
    assert chosen(people, key) == {("news", "*"): False, ("orders", "sms"): False}


@pytest.mark.promise
def test_a_reload_or_a_repeated_form_does_not_undo_an_unsubscribe(plain_page, url, people, key):
    httpx.post(url, data=ONE_CLICK, timeout=30).raise_for_status()
    (first,) = people.get_by_key(key).preferences
    posted = []
    plain_page.on("request", lambda each: each.post_data and posted.append(each.post_data))
    plain_page.goto(url)
    box(plain_page, "Newsletter", "Email").check()
    save(plain_page)
    with plain_page.expect_navigation():
        plain_page.get_by_role("button", name="Unsubscribe from").click()
    (second,) = people.get_by_key(key).preferences
    assert (second.enabled, second.by) == (False, "recipient (preference page)")
    assert second.at > first.at

    plain_page.go_back()
    plain_page.reload()
    expect(box(plain_page, "Newsletter", "Email")).not_to_be_checked()
    assert len(posted) == 2
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    again = httpx.post(url, content=posted[0], headers=form, follow_redirects=True, timeout=30)
    assert "You are unsubscribed" in again.text and "have been saved" not in again.text
    assert people.get_by_key(key).preferences == (second,)


def test_unsubscribing_saves_the_other_changes_and_enter_only_saves(plain_page, url, people, key):
    plain_page.goto(url)
    box(plain_page, "Orders", "SMS").uncheck()
    with plain_page.expect_navigation():
        box(plain_page, "Orders", "SMS").press("Enter")
    assert chosen(people, key) == {("orders", "sms"): False}
    box(plain_page, "Offers", "Email").check()
    with plain_page.expect_navigation():
        plain_page.get_by_role("button", name="Unsubscribe from").click()
    expected = {("orders", "sms"): False, ("offers", "email"): True, ("news", "*"): False}
    assert chosen(people, key) == expected


def test_a_damaged_link_gets_a_page_and_only_the_inboxs_script_gets_json(browser, site, url):
    with browser.new_context() as context:
        page = context.new_page()
        for link in (
            f"{url}/",
            f"{url}/acknow",
            f"{url}/acknowledge.",
            f"{url}/inbox",
            url[: url.index("/p/") + 2],
        ):
            assert page.goto(link).status == 404
            expect(page.get_by_role("main")).to_contain_text("This link is not valid")
        page.goto(f"{url}/acknow")
        check_page(page, "damaged-link")
    for other in (f"{url}/inbox", f"{site.api_url}/v1/nothing", f"{site.api_url}/people"):
        assert httpx.get(other, timeout=30).json()["type"] == "/problems/not-found"


def test_each_state_is_accessible_and_fits_a_phone(browser, site, url):
    with watched_page(browser, site.api_url, locale="de-AT") as page:
        page.goto(url)
        expect(page.get_by_role("group", name="Offers")).to_contain_text(HOSTILE)
        expect(page.get_by_role("group", name="Bestellungen")).to_be_visible()
        assert page.locator("script, img").count() == 0
        check_page(page, "preferences")
        with page.expect_navigation():
            page.get_by_role("button", name="abbestellen").click()
        check_page(page, "preferences-unsubscribed")
        page.goto(url[:-1])
        check_page(page, "preferences-invalid")


@pytest.mark.parametrize("encoding", ["--data", "--form"])
def test_one_click_switches_off_the_whole_category(url, people, key, encoding):
    people.set_preferences(key, {"news": {"sms": True}}, by="shop")
    command = ["curl", "-sS", "-w", "\n%{http_code}", encoding, "List-Unsubscribe=One-Click", url]
    assert subprocess.check_output(command, text=True).endswith("\n200")
    (first,) = people.get_by_key(key).preferences
    assert (first.category, first.channel, first.enabled) == ("news", "*", False)
    assert first.by == "recipient (one-click unsubscribe)"
    assert subprocess.check_output(command, text=True).endswith("\n200")
    assert people.get_by_key(key).preferences == (first,)


@pytest.mark.promise
@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_following_the_link_changes_nothing(url, people, key, method):
    response = httpx.request(method, url, params=ONE_CLICK | {"action": "unsubscribe"}, timeout=30)
    assert response.status_code == 200
    assert not people.get_by_key(key).exists
    assert response.headers["Cache-Control"] == "no-store"
    assert response.headers["Referrer-Policy"] == "no-referrer"


@pytest.mark.parametrize("ending", ["", "\r\n"])
@pytest.mark.parametrize(
    "kind", [None, "text/plain", "application/x-www-form-urlencoded", "multipart/form-data"]
)
def test_one_click_works_under_any_content_type(url, people, key, kind, ending):
    headers = {"Content-Type": kind} if kind else {}
    body = f"List-Unsubscribe=One-Click{ending}"
    assert httpx.post(url, content=body, headers=headers, timeout=30).status_code == 200
    assert [each.enabled for each in people.get_by_key(key).preferences] == [False]


def test_a_post_without_a_known_request_changes_nothing(site, url, people, key):
    general = site.settings.links.preferences_url(key)
    for target, options, status in [
        (url, {}, 400),
        (url, {"json": ONE_CLICK}, 400),
        (url, {"data": {"List-Unsubscribe": "x" * 300_000}}, 413),
        (url, {"files": {"List-Unsubscribe": b"One-Click"}}, 400),
        (general, {"data": ONE_CLICK}, 400),
        (url, {"data": {"action": "save", "account.sms.was": "on", "gone.sms.was": "on"}}, 303),
    ]:
        assert httpx.post(target, timeout=30, **options).status_code == status, options.keys()
    assert chosen(people, key) == {}


@pytest.mark.promise
def test_opting_in_is_limited_and_opting_out_never_is(url, people, key):
    on = {"action": "save", "news.email.was": "off", "news.email": "on"}
    off = {"action": "save", "news.email.was": "on"}
    with httpx.Client(timeout=60) as client:
        statuses = [client.post(url, data=form).status_code for form in [on, off] * 32]
        assert statuses == [303, 303] * 30 + [429, 303] * 2
        both = client.post(url, data=on | {"comments.email.was": "on"})
    assert (both.status_code, int(both.headers["Retry-After"]) > 0) == (429, True)
    assert chosen(people, key) == {("news", "*"): False, ("comments", "*"): False}


def test_the_link_of_a_test_key_stores_nothing(site, people):
    url = site.settings.links.preferences_url(TEST_PERSON, "news")
    assert httpx.post(url, data=ONE_CLICK, timeout=60).status_code == 200
    assert chosen(people, TEST_PERSON) == {}


def test_a_forged_token_reveals_nothing_and_changes_nothing(site, url, people, key):
    people.update(PersonUpdate(key=key, id="ada", fields={"language": "de"}), by="shop")
    forged = [
        f"{site.api_url}/p/nonsense",
        url[:-32] + "0" * 32,
        url.replace(key, person_key("nobody")),
        url.replace(".news.", ".orders."),
        site.settings.links.inbox_url(key, 2**40).removesuffix("/inbox"),
    ]
    responses = [httpx.get(each, timeout=30) for each in forged]
    responses += [httpx.post(each, data=ONE_CLICK, timeout=30) for each in forged]
    ((status, text),) = {(each.status_code, each.text) for each in responses}
    assert status == 404 and "This link is not valid" in text
    assert chosen(people, key) == {}


def test_the_page_uses_the_stored_language_and_shows_no_address(url, people, key):
    fields = {"language": "pt-BR", "email": "ada@example.com", "sms": "+491701234567"}
    people.update(PersonUpdate(key=key, id="lovelace", fields=fields), by="shop")
    text = httpx.get(url, headers={"Accept-Language": "de"}, timeout=30).text
    assert '<html lang="pt"' in text and "Salvar" in text
    assert not [each for each in ("example.com", "4567", "lovelace") if each in text]


def test_tokens_stay_out_of_the_log(site, url, key):
    for method, target in [("GET", url), ("PUT", url), ("GET", f"{url}/x"), ("POST", url)]:
        httpx.request(method, target, timeout=30)
    site.until_logged(site.processes[0], '"method":"PUT","route":"/p/{token}"')
    log = site.processes[0].text()
    assert key not in log and url[-32:] not in log


def test_without_redis_the_page_asks_to_try_again(site, url, monkeypatch):
    ports = choose(["api", "redis"])
    monkeypatch.setitem(site.environ, "NOTIFY_API_LISTEN", f"127.0.0.1:{ports['api']}")
    monkeypatch.setitem(site.environ, "NOTIFY_REDIS_URL", f"redis://127.0.0.1:{ports['redis']}/0")
    site.until_logged(site.start("api"), '"event":"ready"')
    target = f"http://127.0.0.1:{ports['api']}{urlsplit(url).path}"
    response = httpx.post(target, data=ONE_CLICK, timeout=30)
    assert (response.status_code, response.headers["Retry-After"]) == (503, "60")
    assert "try again" in response.text and "saved" not in response.text
