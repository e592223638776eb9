"""The page behind a step's ``acknowledge_url``."""

import time
from dataclasses import replace
from datetime import timedelta
from unittest.mock import patch
from urllib.parse import urlsplit

import pytest
import requests
from pydantic import SecretStr
from starlette.testclient import TestClient

from notify.config.links import LinkSettings
from notify.core.directory.person import person_key
from notify.core.time.clock import site_now
from notify.stores.redis.connection import Command
from notify.web.api.app import build_api
from notify.web.services import open_services
from tests.support.ports import refused_port
from tests.support.waiting import eventually
from tests.support.web.browser import browser, watched_page
from tests.support.web.nginx import documented_proxy
from tests.support.web.page_checks import PHONE, check_page
from tests.support.workflows.sequences_site import application
from tests.workflows.sequences.answering_site import LATER, answering_site

__all__ = ["browser"]
pytestmark = [pytest.mark.broker, pytest.mark.redis]

EARLIER_SECRET = "an earlier secret for the links in these tests"
SETTINGS = """
[links]
name = "Example Clinic"
previous_secret_files = ["{}"]
[links.page.nl]
acknowledge = "Bevestigen"
"""
BACKUP = 'backup after = "30m"; role = "backup"; workflow = "ask"'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("links")
    (directory / "earlier").write_text(EARLIER_SECRET)
    with answering_site(directory, servers, SETTINGS.format(directory / "earlier")) as site:
        yield site


def call(method, url, **options):
    return requests.request(method, url, timeout=30, **options)


def is_invalid(url):
    responses = [call(method, url) for method in ("GET", "POST")]
    return all(each.status_code == 404 and "not valid" in each.text for each in responses)


def token_of(url):
    return urlsplit(url).path.split("/")[2]


@pytest.mark.promise
def test_the_link_in_a_message_acknowledges_only_when_its_button_is_pressed(site):
    ada = site.someone()
    plan = site.asked(ada)
    url = site.local(site.people.accepted(ada.sms)[0].body.split()[-1])
    page = call("GET", url)
    assert "<button>Confirm</button>" in page.text and "Example Clinic" in page.text
    assert call("HEAD", url).status_code == 200
    assert site.ending(plan) is None
    assert "Thank you" in call("POST", url).text
    ending = site.ending(plan)
    assert (ending.how, ending.step, ending.by) == ("link", "ask", "")
    assert site.shop.steps(plan.id)["later"] == ("cancelled", "acknowledged")
    for method, notice in (("GET", "already been confirmed"), ("POST", "Thank you")):
        again = call(method, url).text
        assert notice in again and "<button" not in again
    assert site.ending(plan) == ending
    preferences = call("GET", site.local(site.people.settings.links.preferences_url("0" * 32)))
    varying = {"date", "content-length", "x-request-id"}
    for name in preferences.headers.keys() - {*varying, *map(str.title, varying)}:
        assert page.headers[name] == preferences.headers[name]


@pytest.mark.promise
@pytest.mark.parametrize("how", ["by id", "by label", "after an acknowledgement"])
def test_a_moved_appointment_is_not_confirmed_through_its_old_link(site, how):
    ada = site.someone()
    plan = site.asked(ada, labels={"visit": ada.id})
    if how == "after an acknowledgement":
        site.shop.acknowledge(plan.id)
    if how == "by label":
        done = site.deployment.cli("cancel", "--label", f"visit={ada.id}", "--yes")
        assert done.returncode == 0, done.stderr
    else:
        assert site.shop.cancel_sequence(plan.id).ok
    before = site.ending(plan)
    for method, status in (("GET", 200), ("POST", 409)):
        page = call(method, site.link(plan))
        assert page.status_code == status
        assert "was cancelled" in page.text and "<button" not in page.text
    if how == "by label":  # which can be lifted
        assert site.ending(plan).while_cancelled
        assert site.shop.acknowledge(plan.id).json()["state"] == "cancelled"
    else:
        assert site.ending(plan) == before


def test_a_link_that_is_forged_or_of_another_use_or_purpose_does_nothing(site):
    ada, links = site.someone(), site.people.settings.links
    plan = site.start(ada)
    url, token = site.link(plan), token_of(site.link(plan))
    other_secret = links.model_copy(update={"secret_file": SecretStr("x" * 44)})
    key = token.partition(".")[0]
    for wrong in (
        url.replace(".0-", ".1-"),
        url.replace(token, "nonsense"),
        *(f"{url}.", f"{url}/", url.removesuffix("ledge")),
        site.local(other_secret.acknowledge_url(plan, plan.steps[0])),
        site.link(replace(plan, started_at=plan.started_at - timedelta(days=30))),
        site.link(replace(plan, id="desk:never-started")),
        url.replace(token, token_of(links.preferences_url(key, token.split(".")[1]))),
        url.replace(token, token_of(links.inbox_url(key, time.time() + 60))),
    ):
        assert is_invalid(wrong), wrong
    assert site.ending(plan) is None
    assert is_invalid(url.removesuffix("/acknowledge"))
    assert links.read(token, "inbox", now=0) is None


def test_a_link_lasts_as_long_as_its_plan(site):
    plan = site.start(site.someone())
    path, settings = urlsplit(site.link(plan)).path, site.people.settings
    last = site_now() + timedelta(hours=1, seconds=settings.retention("person"))
    with open_services(settings) as services:
        client = TestClient(build_api(services))
        for minutes, method, status in ((-5, "GET", 200), (5, "GET", 404), (5, "POST", 404)):
            then = last + timedelta(minutes=minutes)
            with patch("notify.stores.sequences.site_now", return_value=then):
                assert client.request(method, path).status_code == status
    assert site.ending(plan) is None


def test_a_link_that_an_earlier_secret_signed_works_through_the_documented_proxy(site, tmp_path):
    plan = site.start(site.someone())
    with documented_proxy(tmp_path, site.deployment.api_url) as proxy:
        earlier = LinkSettings.model_construct(
            url=f"{proxy}/p", secret_file=SecretStr(EARLIER_SECRET)
        )
        assert "Thank you" in call("POST", earlier.acknowledge_url(plan, plan.steps[0])).text
    assert site.ending(plan).how == "link"


@pytest.mark.promise
@pytest.mark.parametrize("erased", ["first", "backup"])
def test_an_erased_person_s_link_does_nothing(site, erased):
    people = {"first": site.someone(), "backup": site.someone()}
    plan = site.asked(people["first"], "ask", BACKUP, roles={"backup": people["backup"].id})
    done = site.deployment.cli("privacy", "erase", people[erased].sms, "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    assert site.stores.people.get_by_key(person_key(people[erased].id)).erased_at
    assert is_invalid(site.link(plan, 1))
    assert site.ending(plan) is None
    assert is_invalid(site.link(plan, 0)) is (erased == "first")


def test_the_page_has_the_language_of_the_step_s_recipient_and_the_tenant_s_brand(site):
    admin = application(site.people, "admin", scopes=("tenants",))
    brand = {"name": "North <Ward>", "color": "#aa0033"}
    eventually(lambda: admin.call("PUT", "tenants/north", brand).ok, "the tenant")
    ada, bo = site.someone(language="de"), site.someone()
    plan = site.start(ada, "ask", BACKUP, roles={"backup": bo.id}, tenant="north")
    dutch = {"Accept-Language": "nl"}
    own, other = (call("GET", site.link(plan, each), headers=dutch).text for each in (0, 1))
    assert "<button>Bestätigen" in own and "<button>Bevestigen" in other
    assert "North &lt;Ward&gt;" in own and "#aa0033" in own and "Example Clinic" not in own


def test_support_sees_no_link_in_kept_content_or_in_a_waiting_step(site):
    plan = site.asked(site.someone(), "ask", LATER)
    console, tokens = site.deployment.console_url, [token_of(site.link(plan, n)) for n in (0, 1)]

    def reveal(path):
        response = call("POST", console + path, headers={"Origin": console})
        return response.text if response.ok else None

    pages = [
        eventually(lambda: reveal(f"/notifications/{plan.id}:ask:sms/content"), "the content"),
        reveal(f"/schedules/{plan.id}:later/reveal"),
    ]
    assert all("/p/HIDDEN/acknowledge" in each for each in pages)
    assert call("POST", site.link(plan)).ok
    pages += [each.text() for each in site.deployment.processes]
    assert not any(token in each for token in tokens for each in pages)


def test_the_page_works_on_a_phone_without_javascript(site, browser):
    plan, api = site.start(site.someone()), site.deployment.api_url
    with watched_page(browser, api) as page:
        page.goto(site.link(plan))
        check_page(page, "acknowledge")
    with watched_page(browser, api, java_script_enabled=False, locale="fr") as page:
        page.set_viewport_size(PHONE)
        page.goto(site.link(plan))
        assert site.ending(plan) is None
        page.get_by_role("button", name="Confirmer").click()
        assert "Merci" in page.get_by_role("status").inner_text()
    assert site.ending(plan).how == "link"


def asks_to_try_again(response):
    is_temporary = (response.status_code, response.headers.get("Retry-After")) == (503, "60")
    return is_temporary and "try again" in response.text


def test_the_page_asks_to_try_again_while_redis_is_down(site):
    plan, settings = site.start(site.someone()), site.people.settings
    down = {"url": f"redis://127.0.0.1:{refused_port()}"}
    settings = settings.model_copy(update={"redis": settings.redis.model_copy(update=down)})
    with open_services(settings) as services:
        client, path = TestClient(build_api(services)), urlsplit(site.link(plan)).path
        assert asks_to_try_again(client.get(path)) and asks_to_try_again(client.post(path))


def test_a_request_that_is_too_large_acknowledges_nothing(site):
    plan = site.start(site.someone())
    for body in (b"x" * 4097, iter([b"x" * 4097])):
        assert call("POST", site.link(plan), data=body).status_code == 413
    assert site.ending(plan) is None


@pytest.mark.one_redis
def test_the_page_asks_to_try_again_until_a_lost_redis_is_restored(site):
    plan, redis = site.asked(site.someone()), site.stores.redis
    prefix = site.people.settings.redis.prefix
    eventually(lambda: not site.stores.change_sync.read().changes, "the plan is archived")
    with site.without_archiver():
        redis.execute(Command("DEL", *redis.client.keys(f"{prefix}:*")))
        assert asks_to_try_again(call("GET", site.link(plan)))
        site.stores.change_sync.mark_lost()
        assert asks_to_try_again(call("POST", site.link(plan)))
    eventually(lambda: "<button" in call("GET", site.link(plan)).text, "the restore", 60)


@pytest.mark.promise
@pytest.mark.one_redis
def test_the_api_calls_no_sequence_unknown_that_redis_has_lost_unnoticed(site):
    """The outbox and ``missing_ok`` would drop an ending that got 404."""
    plan, redis = site.asked(site.someone()), site.stores.redis
    prefix = site.people.settings.redis.prefix
    eventually(lambda: not site.stores.change_sync.read().changes, "the plan is archived")
    calls = site.shop.acknowledge, site.shop.cancel_sequence, site.shop.sequence
    with site.without_archiver():
        redis.execute(Command("DEL", *redis.client.keys(f"{prefix}:sequence:*")))
        assert [each(plan.id).status_code for each in calls] == [503] * 3
        assert [each("never-started").status_code for each in calls] == [404] * 3
        redis.execute(Command("DEL", *redis.client.keys(f"{prefix}:*")))
    eventually(lambda: site.shop.acknowledge(plan.id).status_code == 200, "the restore", 60)
