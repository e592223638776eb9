"""Every form of the console is safe to repeat."""

import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote

import pytest
from playwright.sync_api import expect

from notify import Endpoints, Schedules, Tenants, load_settings
from notify.batches.replay_rules import ReplayRequest
from notify.core.directory.person import person_key
from notify.local.application import enter_urls
from notify.local.viewer import pages as viewer
from notify.schedules.failed.replaying import replays_on
from notify.stores.archive.actions import list_actions
from notify.testing.sandbox import Answer
from notify.web.console.app import SCREENS
from notify.web.console.person_paths import person_path
from notify.web.console.submissions import STAMP
from tests.interfaces.console.forms import console_of, forms_of, links_of, submit, text_of
from tests.interfaces.console.operating import actions, archive, press
from tests.support.deployment import PROVIDERS, ROOT, sms
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER
from tests.support.web.browser import watched_page
from tests.support.workflows.endpoints_site import KEY
from tests.support.workflows.sequences_site import (
    SCOPES,
    application,
    sequences_site,
    write_sequence,
)

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

ROUTES = [route for router in (*SCREENS, viewer.router) for route in router.routes]
# Searches, filters, logins and reveals change nothing. The editor's script sends no forms.
READING = re.compile(
    r"/(|activity|actions|dead|login|logout|sandbox/inbox)|/dead/{number}|.*/(reveal|content)"
    r"|/templates/{name}/draft/.*"
)
# These answer with the question that comes before the change.
CHECKING = re.compile(r".*/letters/{seq}|.*/resend/check")
TYPED = {"why": "a test", "recipient": "+491701119999", "text": "Thanks"}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    kept = '[content]\nkeep = "1d"\nuntemplated = true\n'
    providers = {"sms": PROVIDERS["sms"] + kept}
    with sequences_site(tmp_path_factory.mktemp("forms"), servers, providers=providers) as site:
        deployment = site.deployment
        steps = 'two after = "1h"', 'three after = "2h"; even_if_acknowledged = true'
        write_sequence(site.config, *steps, name="visit")
        site.crm = application(site, "crm", scopes=(*SCOPES, "endpoints"))
        deployment.environ |= {
            "NOTIFY_ENCRYPTION_KEY": KEY,
            "NOTIFY_API_LISTEN": deployment.api_url.removeprefix("http://"),
            "NOTIFY_CONSOLE_LISTEN": deployment.console_url.removeprefix("http://"),
            "NOTIFY_CONSOLE_LOGIN": "none",
        }
        site.reload()
        enter_urls(site.sandbox, load_settings(environ=deployment.environ))
        api = deployment.start("api", "--sandbox-viewer", site.sandbox.http_url)
        site.start_worker()
        deployment.archiver()
        deployment.until_logged(api, '"event":"ready"')
        yield site
        assert "is broken" not in api.text(), api.text()


@pytest.fixture
def http(site):
    with console_of(site.deployment) as opened:
        yield opened


def pages_with_forms(site):
    """Makes something for each form to act on. A new form may need a line here."""
    deployment, replays, who = site.deployment, replays_on(site.stores), site.someone("sms")
    site.sandbox.script(who.sms, Answer(receipts="none"))
    site.client.send(sms(recipient=who.sms, id="kept"))
    site.crm.send("later", send_at=LATER).raise_for_status()
    site.shop.start("visit", "visit", who.id).raise_for_status()
    Tenants.on(site.stores, by="test").put("acme")
    endpoints = Endpoints.on(site.stores, by="test")
    endpoints.create("acme", f"{site.sandbox.http_url}/hook", id="main")
    endpoints.update("acme", "main", enabled=False)
    event = {"id": "paid", "type": "invoice.paid", "data": {}}
    site.crm.call("POST", "tenants/acme/events", event).raise_for_status()
    add_schedule(site, "daily")
    for batch in "again", "stopped", "replayed", "dismissed":
        archive(deployment, batch, [1])
    archive(deployment, "long", range(30))
    for name, ids in {"one": ["stopped:1"], "long": [f"long:{n}" for n in range(30)]}.items():
        wanted = tuple(deployment.store.get(id)[0].seq for id in ids)
        replays.begin(ReplayRequest(wanted=wanted, actor="ann", name=name, rate=0.2))
    eventually(lambda: deployment.store.get("crm:paid:main"), "the missed delivery")
    site.until_archived("crm:paid:main", "failed")
    record = site.until_archived("kept", "sent")
    eventually(lambda: site.stores.content.get(record, record.changed_at), "its content")
    person = person_path(site.stores, person_key(who.id))
    return [
        "/sandbox?kind=sms",
        *(f"/notifications/{id}" for id in ("kept", "stopped:1")),
        f"/notifications/again:1/letters/{deployment.store.get('again:1')[0].seq}",
        "/notifications/crm:later/cancel",
        "/sequences/shop:visit",
        "/tenants/acme",
        "/schedules/daily",
        "/batches/long",
        "/replay/question?batch=replayed",
        "/dismiss?batch=dismissed",
        "/templates/one",
        person,
        f"{person}/preference?category=news&channel=sms&choice=off",
        "/suppressions/add",
        "/suppressions",
        "/providers",
        "/applications",
    ]


def add_schedule(site, name):
    words = "sms", TYPED["recipient"], "--body", "Hi", "--cron", "0 9 1 1 *"
    added = site.deployment.cli("schedule", "add", name, *words)
    assert added.returncode == 0, added.stderr


def route_of(method, link):
    path = unquote(link.partition("?")[0])
    found = (e.path for e in ROUTES if method in e.methods and e.path_regex.fullmatch(path))
    return next(found, None)


def changing_forms(http, page, *, follow=True):
    """Yields each form of a page, and of the pages that its buttons lead to, with its route."""
    for form in forms_of(page, TYPED):
        if CHECKING.fullmatch(route := route_of("POST", form.action)):
            if (question := form.submit(http)).is_success:
                yield from changing_forms(http, question, follow=False)
        elif not READING.fullmatch(route):
            yield route, form
    for link in links_of(page, "…") if follow else ():
        yield from changing_forms(http, http.get(link), follow=False)


def audited(site):
    return len(list_actions(site.stores.database, limit=1000)[0])


def result_of(response):
    assert response.status_code == 303, text_of(response)
    return response.headers["location"], unquote(response.cookies.get("notify_message") or "")


def test_every_form_changes_nothing_more_when_it_is_repeated(site, http):
    posts = {each.path for each in ROUTES if "POST" in each.methods}
    left = {each for each in posts if not (READING.fullmatch(each) or CHECKING.fullmatch(each))}

    def next_form(path):
        return next((e for e in changing_forms(http, http.get(path)) if e[0] in left), None)

    with ThreadPoolExecutor() as pool:
        for path in pages_with_forms(site):
            while found := next_form(path):
                (route, form), reloaded = found, changing_forms(http, http.get(path))
                in_other_tab = next(e for _, e in reloaded if e.action == form.action)
                assert STAMP in form.fields, f"the form of {route} lacks ui.stamp()"
                left.remove(route)
                before = audited(site)
                clicks = [pool.submit(form.submit, http, follow=False) for _ in range(2)]
                first, second = sorted(result_of(each.result()) for each in clicks)
                if "was not repeated" in first[1]:
                    first, second = second, first
                changes = audited(site)
                assert changes > before, route
                # Each page has its own id for a test, so that one from another tab is a new test.
                others = [] if "id" in form.fields else [in_other_tab]
                repeats = [result_of(e.submit(http, follow=False)) for e in (form, *others)]
                for location, message in (second, *repeats):
                    assert location == first[0] and first[1] in message, route
                    assert "was not repeated" in message, (route, second, repeats)
                assert audited(site) == changes, route
    assert left == set(), "pages_with_forms must lead to these forms"


def test_no_template_has_a_changing_form_without_a_stamp():
    """The test above takes only one form for each route."""
    reading = (
        r'action="(/|/activity|/actions|/dead|/log\w+|/sandbox/inbox|[^>]*(reveal|/content)[^>]*)"'
    )
    for path in (ROOT / "notify/web/console/templates").iterdir():
        for tag, rest in re.findall(
            r'(?s)(<form [^>]*method="post"[^>]*>)(.*?)</form>', path.read_text()
        ):
            assert "stamp(" in rest or re.search(reading, tag), (path.name, tag)


def test_a_change_can_be_made_again_from_a_new_page_and_after_an_error(site, http):
    number = "+491701118888"
    question = http.get("/suppressions/add")
    assert submit(http, question, recipient="+49 1").status_code == 400
    for _ in range(2):
        page = submit(http, question, recipient=number)
        assert "is now suppressed" in text_of(page)
        link = next(each for each in links_of(page) if each.startswith("/suppressions/sms/"))
        assert "is no longer suppressed" in text_of(submit(http, http.get(link)))
        assert "was not repeated" in text_of(submit(http, question, recipient=number))
        assert site.stores.suppressions.get("sms", number) is None
        question = http.get("/suppressions/add")
    for stamp in "t5000000000000", "nonsense":
        assert "too old" in text_of(submit(http, question, recipient=number, **{STAMP: stamp}))
        assert http.get("/suppressions/add", params={STAMP: stamp}).status_code == 200


@pytest.mark.parametrize("has_script", [True, False], ids=["script", "plain"])
def test_a_double_click_back_and_an_old_tab_in_a_browser(site, browser, has_script):
    name, deployment = f"yearly-{has_script:d}", site.deployment
    add_schedule(site, name)
    with watched_page(browser, deployment.console_url, java_script_enabled=has_script) as page:
        old = page.context.new_page()
        for each in old, page:
            each.goto(f"/schedules/{name}")
        press(page, "Pause")
        if has_script:  # The second click of a double click, on the page that has come meanwhile.
            page.get_by_role("button", name="Resume", exact=True).hover()
            page.mouse.down(click_count=2)
            page.mouse.up(click_count=2)
        press(page, "Resume")
        press(old, "Pause")
        expect(old.locator(".notice.info")).to_contain_text("was not repeated")
        with Schedules(site.settings) as schedules:
            assert schedules.get(name).state == "active"

        press(page, "Cancel")
        press(page, "Cancel it")
        page.go_back()
        expect(page.locator(".notice.info")).to_contain_text(
            re.compile("not repeated.*Paused until")
        )
    done = [action for action, _ in actions(deployment, name)]
    assert done[-3:] == ["schedule pause", "schedule resume", "cancel"] and len({*done}) == len(
        done
    )
