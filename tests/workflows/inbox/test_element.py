"""``<notify-inbox>`` and the guides' scripts in Chromium, under a strict policy."""

import json
import re
import time
from base64 import urlsafe_b64encode
from functools import partial

import pytest
import requests
from playwright.sync_api import expect

from notify import Notification
from notify.core.directory.person import person_key
from notify.stores import Stores
from notify.testing.sandbox.push import example_device
from notify.web.api.browser_scripts import SCRIPTS
from tests.support.archive.inbox_items import fill, ids, new_item
from tests.support.manual import MANUAL, fenced
from tests.support.waiting import eventually
from tests.support.web.browser import browser as browser
from tests.support.web.inbox_application import application as application
from tests.support.web.inbox_application import origin as origin
from tests.support.web.inbox_application import strict_policy, watched_context
from tests.support.web.nginx import documented_proxy
from tests.support.web.page_checks import DESK, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]
GUIDE = MANUAL.with_name("inbox.md")
FILES = dict(fenced(GUIDE, "html") + fenced(GUIDE, "js"))
FILES |= dict(fenced(GUIDE, "css"))
MARKUP = '<img src=x onerror="document.title = 1">'
PUBLIC_KEY = urlsafe_b64encode(bytes([4, *range(191, 255)])).decode().rstrip("=")
# So that only an event stream can explain an update.
NO_POLLING = "Object.defineProperty(document, 'hidden', {value: true})"


@pytest.fixture
def context(browser, origin):
    with watched_context(browser, origin, viewport=DESK) as opened:
        yield opened


@pytest.fixture
def visit(site, inbox, person, application, context):
    """Opens a new tab with the person's inbox. ``more`` is further HTML."""
    application.inbox_url = lambda: inbox.url(person)

    def open_page(
        more="", *, tag=FILES["inbox.html"], root='lang="en"', notify=site.api_url, policy=None
    ):
        page = (
            f"<!doctype html><html {root}><title>Shop</title>"
            '<meta name="viewport" content="width=device-width">'
            f"<main><h1>Shop</h1>{tag}{more}</main>"
        )
        application.policy = policy or strict_policy(notify)
        application.files = {
            name: text.replace("https://notify.example.com", notify).replace(
                "VAPID_PUBLIC_KEY", PUBLIC_KEY
            )
            for name, text in (FILES | {"index.html": page}).items()
        }
        tab = context.new_page()
        tab.goto("/")
        return tab

    return open_page


def part(page, name):
    return page.locator(f"notify-inbox [part~={name}]")


def expect_unread(page, count):
    name = f"Notifications, {count} unread" if count else "Notifications"
    expect(part(page, "bell")).to_have_accessible_name(name)


def opened(page):
    part(page, "bell").click()
    expect(page.get_by_role("dialog")).to_be_focused()
    return page


def expect_to_fit(page):
    fits = """panel => {
        const box = panel.getBoundingClientRect(), list = panel.querySelector(".content");
        return box.left > 0 && box.top > 0 && box.right < innerWidth
            && box.bottom < innerHeight && list.scrollWidth <= list.clientWidth;
    }"""
    eventually(lambda: part(page, "panel").evaluate(fits), "the panel fits")


def held_locks(page):
    return page.evaluate("async () => (await navigator.locks.query()).held.map(({name}) => name)")


def send(site, person, id):
    site.send(Notification(id=id, channel="inbox", recipient=person, body=id))


def test_it_shows_items_as_text_and_marks_and_archives_them(site, inbox, person, visit):
    fill(site, person, "z", title=MARKUP, body=MARKUP, link="/orders/7")
    fill(site, person, "c", "b", "a", link="java\tscript:alert(1)")
    page = opened(visit())
    rows = page.get_by_role("listitem")
    expect_unread(page, 4)
    expect(page.get_by_role("link")).to_have_text([MARKUP])
    expect(page.get_by_role("link")).to_have_attribute("href", "/orders/7")
    expect(rows.first.locator("p")).to_have_text(MARKUP)
    expect(page.locator("img")).to_have_count(0)
    check_page(page, "inbox")

    rows.first.get_by_role("button", name="Mark as read").click()
    expect_unread(page, 3)
    rows.last.get_by_role("button", name="Archive").click()
    expect(rows).to_have_count(3)
    page.get_by_role("button", name="Unread", exact=True).click()
    expect(rows).to_have_count(2)
    page.get_by_role("button", name="Mark all as read").click()
    expect(part(page, "empty")).to_have_text("You have read everything")
    expect(part(page, "badge")).to_be_hidden()
    check_page(page, "inbox-empty")
    page.get_by_role("button", name="Archived").click()
    expect(rows).to_have_count(1)
    assert (inbox.unread_count(person), ids(inbox.list(person, archived=True))) == (0, ["a"])


def test_a_link_marks_its_item_and_a_router_can_take_it_over(site, inbox, person, visit):
    fill(site, person, "b", "a", link="/?order=7")
    page = opened(visit())
    page.evaluate(
        """addEventListener("notify-open", (event) => {
            event.preventDefault();
            document.title = event.detail.id;
        }, {once: true})"""
    )
    page.get_by_role("link").first.click()
    expect(page).to_have_title("b")
    expect_unread(page, 1)
    opened(page).get_by_role("link").last.click()
    page.wait_for_url("**/?order=7")
    eventually(lambda: inbox.unread_count(person) == 0, "the item is read")


def test_it_pages_and_keeps_all_loaded_pages_current(site, inbox, person, visit):
    fill(site, person, *(f"n{number}" for number in range(130)))
    page = opened(visit(tag=FILES["inbox.html"].replace(" url-from", ' page-size="60" url-from')))
    rows = page.get_by_role("listitem")
    expect(part(page, "badge")).to_have_text("99+")
    for count in (60, 120):
        expect(rows).to_have_count(count)
        page.get_by_role("button", name="Show more").click()
    expect(rows).to_have_count(130)
    expect(part(page, "more")).to_be_hidden()
    inbox.delete(person, ["n125"])
    expect(rows).to_have_count(129)


def test_a_long_item_is_shortened_and_can_be_expanded(site, person, visit):
    fill(site, person, "long", title="Bo commented", body="What a view! " * 54, link="/?post=7")
    fill(site, person, "brief")
    page = opened(visit())
    row = page.get_by_role("listitem").filter(has_text="Bo commented")
    more = page.get_by_role("button", name="Show more")
    expect(more).to_have_count(1)
    assert row.bounding_box()["height"] < 180
    check_page(page, "inbox-long")

    more.click()
    send(site, person, "after-expanding")
    expect_unread(page, 3)
    expect(more).to_have_count(0)
    assert row.locator("p").evaluate("body => body.scrollHeight === body.clientHeight")
    expect(row.get_by_role("link")).to_be_focused()


def test_it_works_by_keyboard(site, person, visit):
    fill(site, person, "c", "b", "a")
    page = visit()
    rows, press = page.get_by_role("listitem"), page.keyboard.press
    expect_unread(page, 3)
    press("Tab")
    press("Enter")
    expect(page.get_by_role("dialog")).to_be_focused()
    press("Tab")
    expect(part(page, "mark-all")).to_be_focused()
    press("ArrowDown")
    press("ArrowDown")
    press("Enter")
    expect_unread(page, 2)
    # The pressed button is gone, and the focus has moved to its neighbour.
    expect(rows.nth(1).get_by_role("button", name="Archive")).to_be_focused()
    press("Space")
    expect(rows).to_have_count(2)
    expect(rows.nth(1).get_by_role("button", name="Mark as read")).to_be_focused()
    send(site, person, "keyboard")
    expect(rows).to_have_count(3)
    expect(rows.nth(2).get_by_role("button", name="Mark as read")).to_be_focused()
    press("Escape")
    expect(part(page, "bell")).to_be_focused()
    expect(part(page, "bell")).to_have_attribute("aria-expanded", "false")


def test_it_links_to_the_preferences_only_with_a_safe_url(site, person, visit):
    fill(site, person, "a")
    page = opened(visit())
    link, element = page.get_by_role("link"), page.locator("notify-inbox")
    set_url = partial(element.evaluate, "(e, url) => e.setAttribute('preferences-url', url)")
    expect(page.get_by_role("listitem")).to_have_count(1)
    expect(link).to_have_count(0)
    for url, links in (("#old", 1), ("java\tscript:alert(1)", 0), ("", 0), ("#settings", 1)):
        set_url(url)
        expect(link).to_have_text(["Notification settings"] * links)
    check_page(page, "inbox-preferences")
    part(page, "archive").click()  # The link covers nothing else.
    link.click()
    expect(page).to_have_url(re.compile("#settings$"))
    expect(page.get_by_role("dialog")).to_be_hidden()


def test_it_can_be_translated_and_styled(site, person, visit):
    with Stores(site.settings) as stores:
        stores.inbox.add([new_item("a", person, age=7200, title="Hallo")])
    more = '<link rel="stylesheet" href="brand.css"><script src="german.js"></script>'
    page = opened(visit(more, root='lang="de"'))  # This script runs before the element's module.
    expect(part(page, "bell")).to_have_accessible_name("Mitteilungen, 1 ungelesen")
    expect(part(page, "time")).to_have_text(re.compile(r"vor \d Stunden"))
    expect(part(page, "mark-all")).to_have_css("color", "rgb(11, 107, 79)")
    expect(part(page, "heading")).to_have_css("text-transform", "uppercase")
    expect(part(page, "item")).to_have_css("border-left-width", "3px")

    english = page.evaluate("document.createElement('notify-inbox').texts")
    assert set(re.findall(r"(\w+): \"", FILES["german.js"])) == set(english)
    guide = GUIDE.read_text()
    parts = re.findall(r"`([\w-]+)`", guide.partition("| Parts |")[2].partition("\n\n")[0])
    assert [name for name in parts if not part(page, name).count()] == []
    style = requests.get(f"{site.api_url}/p/inbox-style.js", timeout=30).text
    assert set(re.findall(r"--notify-[\w-]+", guide)) == set(re.findall(r"--notify-[\w-]+", style))


def test_a_missing_text_and_a_wrong_page_size_fall_back_to_the_defaults(site, person, visit):
    fill(site, person, *map(str, range(21)))
    page = opened(visit(tag=FILES["inbox.html"].replace(" url-from", ' page-size="200" url-from')))
    expect(page.get_by_role("listitem")).to_have_count(20)
    translating = "element => { element.texts = {title: 'Post', unreadCount: undefined} }"
    page.locator("notify-inbox").evaluate(translating)
    expect(part(page, "bell")).to_have_accessible_name("Post, 21 unread")


def test_in_a_short_window_it_opens_beside_its_bell(site, person, visit):
    fill(site, person, *"abcdef")
    page = visit()
    page.set_viewport_size({"width": 667, "height": 375})
    placing = "it => Object.assign(it.style, {position: 'fixed', top: '200px', left: 0})"
    page.locator("notify-inbox").evaluate(placing)
    expect(opened(page).get_by_role("listitem")).to_have_count(6)
    expect_to_fit(page)
    bell, panel = (part(page, name).bounding_box() for name in ("bell", "panel"))
    assert panel["height"] > 350
    assert panel["x"] > bell["x"] + bell["width"]


@pytest.mark.parametrize("direction", ["ltr", "rtl"])
def test_it_fits_a_phone_in_both_directions(site, person, visit, direction):
    fill(site, person, *"abcdefghijkl", title="طلبك في الطريق", body="x" * 200)
    page = visit(root=f'lang="ar" dir="{direction}"')
    page.set_viewport_size(PHONE)
    expect(opened(page).get_by_role("listitem")).to_have_count(12)
    expect_to_fit(page)
    dot, button = (part(page, name).first.bounding_box()["x"] for name in ("dot", "archive"))
    assert (dot < button) == (direction == "ltr")
    check_page(page, f"inbox-{direction}")


@pytest.mark.parametrize(
    ("declared", "background"),
    [("", "rgb(25, 29, 39)"), ('<meta name="color-scheme" content="light">', "rgb(255, 255, 255)")],
)
def test_it_is_dark_with_the_system_unless_the_page_is_light(visit, declared, background):
    page = visit(declared)
    page.emulate_media(color_scheme="dark")
    expect(opened(page).get_by_role("dialog")).to_have_css("background-color", background)


def test_many_tabs_share_one_stream_through_nginx(
    site, inbox, person, application, context, visit, tmp_path
):
    streams = []
    context.on("request", lambda each: each.url.endswith("/events") and streams.append(each))
    context.add_init_script(NO_POLLING)
    with documented_proxy(tmp_path, site.api_url) as proxy:
        application.inbox_url = lambda: inbox.url(person).replace(site.api_url, proxy)
        tabs = [visit(notify=proxy) for _ in range(8)]
        for tab in tabs:
            expect(part(tab, "empty")).to_have_text("No notifications yet")
        send(site, person, "first")
        for tab in tabs:
            expect_unread(tab, 1)
        (stream,) = streams

        tabs.remove(leader := stream.frame.page)
        leader.close()
        send(site, person, "second")
        for tab in tabs:
            expect_unread(tab, 2)
        opened(tabs[-1]).get_by_role("button", name="Mark as read").first.click()
        expect_unread(tabs[0], 1)
        inbox.delete(person, ["first", "second"])
        for tab in tabs:
            expect_unread(tab, 0)
        assert len(streams) == 2


def test_the_inboxes_of_many_people_leave_connections_for_requests(site, inbox, person, visit):
    people = [f"{number}-{person}" for number in range(7)]
    page = visit(tag=FILES["inbox.html"].partition("\n")[0])
    for each in people:
        fill(site, each, "a")
    page.evaluate(
        """async (urls) => {
            for (const url of urls) {
                const element = document.createElement("notify-inbox");
                element.getUrl = () => url;
                document.body.append(element);
            }
        }""",
        [*map(inbox.url, people)],
    )
    expect(part(page, "badge")).to_have_text(["1"] * 7)
    eventually(lambda: sum("stream" in each for each in held_locks(page)) == 3, "three streams")
    page.evaluate(
        """Promise.all([...document.querySelectorAll("notify-inbox")]
            .map((each) => each.client.markAllRead()))"""
    )
    assert [*map(inbox.unread_count, people)] == [0] * 7


def test_it_renews_an_expired_url_and_a_stream_that_expires(
    site, inbox, person, application, context, visit
):
    lasting, lifetimes = inbox.url(person), [-1, 4]

    def next_url():
        if not lifetimes:
            return lasting
        return site.settings.links.inbox_url(person_key(person), time.time() + lifetimes.pop(0))

    application.inbox_url = next_url
    context.add_init_script(NO_POLLING)
    with context.expect_event("request", lambda each: each.url == f"{lasting}/events"):
        page = visit()
    send(site, person, "renewed")
    expect_unread(page, 1)


def test_a_change_is_not_repeated_for_another_person(
    site, inbox, person, application, context, visit
):
    other = f"other-{person}"
    fill(site, person, "a", body="Mine")
    fill(site, other, "a", body="Theirs")
    context.add_init_script(NO_POLLING)
    page = visit(tag=FILES["inbox.html"].replace(" url-from", " inline url-from"))
    expect(page.get_by_text("Mine")).to_be_visible()
    application.inbox_url = lambda: inbox.url(other)
    expired = {"status": 403, "headers": {"Access-Control-Allow-Origin": "*"}}
    # With times=1, interception would end just as the next request begins, which can then hang.
    first = [expired]
    context.route("**/inbox/read", lambda r: r.fulfill(**first.pop()) if first else r.continue_())
    marking = "element => element.client.markAllRead().catch(error => error.message)"
    assert page.locator("notify-inbox").evaluate(marking) == "Another person has signed in"
    assert inbox.unread_count(other) == 1


def test_it_polls_without_a_stream(site, person, context, visit):
    context.route("**/events", lambda route: route.abort())
    context.clock.install()
    page = visit()
    expect(part(page, "empty")).to_have_text("No notifications yet")
    fill(site, person, "a")
    context.clock.fast_forward(31_000)
    expect_unread(page, 1)


def test_it_reconnects_after_a_restart_of_the_api(site, person, context, visit):
    context.add_init_script(NO_POLLING)
    with context.expect_event("response", lambda each: each.url.endswith("/events")):
        page = visit()
    (api,) = (each for each in site.processes if each.log.name.startswith("api"))
    assert api.stop() == 0
    fill(site, person, "meanwhile")
    site.api(console=True)
    expect(part(page, "badge")).to_have_text("1", timeout=60_000)
    send(site, person, "afterwards")
    expect_unread(page, 2)


def test_it_shows_failures_and_recovers(site, inbox, person, application, context, visit):
    fill(site, person, "a")
    application.inbox_url = lambda: "<html>Please log in</html>"
    context.add_init_script(NO_POLLING)
    page = opened(visit())
    expect(page.get_by_role("alert")).to_have_text("Notifications could not be loaded.")
    problem = page.evaluate("document.querySelector('notify-inbox').client.state.error.message")
    assert "must return an inbox URL" in problem
    check_page(page, "inbox-error")
    application.inbox_url = lambda: inbox.url(person)
    page.get_by_role("button", name="Try again").click()
    expect_unread(page, 1)

    context.route("**/read", lambda route: route.abort())
    page.get_by_role("button", name="Mark as read").click()
    expect(page.get_by_role("alert")).to_have_text("The change could not be saved.")
    expect_unread(page, 1)
    context.unroute("**/read")
    page.get_by_role("button", name="Try again").click()
    expect_unread(page, 0)
    expect(part(page, "error")).to_be_hidden()


def test_another_function_replaces_the_person(site, inbox, person, context, visit):
    other = f"other-{person}"
    fill(site, person, "a", body="Mine")
    fill(site, other, "a", body="Theirs")
    context.add_init_script(NO_POLLING)
    page = visit(tag=FILES["inbox.html"].replace(" url-from", " inline url-from"))
    element = page.locator("notify-inbox")
    expect(page.get_by_text("Mine")).to_be_visible()
    check_page(page, "inbox-inline")
    context.route("**/read", lambda route: route.abort())
    page.get_by_role("button", name="Mark all as read").click()
    expect(page.get_by_role("button", name="Try again")).to_be_visible()
    element.evaluate("(element, url) => { element.getUrl = () => url }", inbox.url(other))
    expect(part(page, "body")).to_have_text(["Theirs"])
    expect(page.get_by_role("button", name="Try again")).to_be_hidden()
    send(site, other, "theirs")
    expect(part(page, "body")).to_have_text(["theirs", "Theirs"])
    element.evaluate("element => { element.getUrl = () => Promise.reject(Error('signed out')) }")
    expect(part(page, "item")).to_have_count(0)
    element.evaluate("element => element.remove()")
    eventually(lambda: held_locks(page) == [], "the stream is closed")


def test_a_double_click_archives_one_item_which_can_be_brought_back(site, inbox, person, visit):
    fill(site, person, "c", "b", "a")
    page = opened(visit())
    expect(part(page, "item")).to_have_count(3)
    # However slow this machine is, the clicks are 450 ms apart.
    page.evaluate("""() => {
        let now = 0;
        const stamp = event => Object.defineProperty(event, "timeStamp", {value: 1e6 + now});
        addEventListener("click", event => { stamp(event); now += 450 }, true);
    }""")
    part(page, "archive").first.click()
    expect(part(page, "item")).to_have_count(2)
    part(page, "archive").first.click()
    page.get_by_role("button", name="Archived").click()
    expect(part(page, "item")).to_have_count(1)
    check_page(page, "inbox-archived")
    page.get_by_role("button", name="Move back to the inbox").click()
    expect(part(page, "empty")).to_have_text("Nothing is archived")
    assert (len(inbox.list(person).items), inbox.unread_count(person)) == (3, 2)


def test_nobodys_items_stay_while_it_is_unknown_who_is_signed_in(
    site, inbox, person, application, context, visit
):
    fill(site, person, "a")
    page = visit(
        tag='<script type="module" src="'
        + site.api_url
        + '/p/inbox.js"></script><notify-inbox></notify-inbox>'
    )
    element, url = opened(page).locator("notify-inbox"), inbox.url(person)
    sign_in = "(e, url) => { window.url = url; e.getUrl = () => window.url }"
    element.evaluate(sign_in, url)
    expect_unread(page, 1)
    element.evaluate("e => { e.getUrl = () => new Promise(() => {}) }")
    assert part(page, "item").count() == 0 and part(page, "badge").is_hidden()
    element.evaluate("e => { e.getUrl = null }")
    expect(part(page, "empty")).to_have_text("No notifications yet")

    element.evaluate(sign_in, site.settings.links.inbox_url(person_key(person), time.time() + 5))
    expect_unread(page, 1)
    page.evaluate("window.url = 'Please log in'")
    expect(part(page, "item")).to_have_count(0, timeout=30_000)
    expect(page.get_by_role("alert")).to_have_text("Notifications could not be loaded.")


def test_a_page_that_sets_a_new_function_on_each_event_comes_to_rest(site, inbox, person, visit):
    fill(site, person, "a")
    page = visit()
    expect_unread(page, 1)
    page.locator("notify-inbox").evaluate(
        """(element, url) => {
            window.renders = 0;
            const render = () => { window.renders++; element.getUrl = () => url };
            element.addEventListener("notify-change", () => setTimeout(render));
            render();
        }""",
        inbox.url(person),
    )
    page.wait_for_timeout(1500)
    expect_unread(page, 1)
    assert page.evaluate("renders") <= 2


def test_tabs_of_two_tenants_show_and_mark_only_their_own(
    site, inbox, person, application, context, visit
):
    context.add_init_script(NO_POLLING)
    fill(site, person, "none")
    fill(site, person, "a1", "a2", tenant="acme")
    fill(site, person, "b1", tenant="beta")
    tabs = {}
    for tenant, count in (("acme", 2), ("beta", 1)):
        application.inbox_url = partial(inbox.url, person, tenant=tenant)
        tabs[tenant] = visit()
        expect_unread(tabs[tenant], count)
    expect(opened(tabs["acme"]).get_by_role("listitem")).to_have_count(2)
    part(tabs["acme"], "mark-all").click()
    expect_unread(tabs["acme"], 0)
    assert inbox.unread_count(person) == 2
    inbox.mark_read(person, ["b1"])
    expect_unread(tabs["beta"], 0)


def test_the_logic_works_without_a_view(site, person, context, visit):
    context.add_init_script(NO_POLLING)
    page = visit(tag='<script type="module" src="own-view.js"></script>')
    send(site, person, "headless")
    expect(page).to_have_title("1 unread")


def test_the_helper_turns_a_subscription_into_a_device_address(site, origin, context, visit):
    """The subscription is a stand-in, because a real one needs the browser vendor's service."""
    address = example_device("web")
    endpoint, _, keys = address.removeprefix("web:").partition("#")
    p256dh, auth = keys.split(".")
    subscription = json.dumps({"endpoint": endpoint, "keys": {"p256dh": p256dh, "auth": auth}})
    context.add_init_script(
        f"""Notification.requestPermission = async () => window.permission ?? "granted";
        PushManager.prototype.getSubscription = async () => window.current ?? null;
        PushManager.prototype.subscribe = async (options) => (window.current = {{
            options, toJSON: () => ({subscription}), unsubscribe: () => (window.current = null)
        }});"""
    )
    context.route("**/devices", lambda route: route.fulfill(status=204))
    tag = '<button id="push">Push</button><script type="module" src="push.js"></script>'
    page = visit(tag=tag, policy="script-src 'self' " + site.api_url)
    with page.expect_request(f"{origin}/devices") as posted:
        page.get_by_role("button").click()
    assert posted.value.post_data == address
    assert page.evaluate("[...current.options.applicationServerKey]") == [4, *range(191, 255)]
    assert page.evaluate(
        """async ([url, publicKey]) => {
            const {subscribeToPush, unsubscribeFromPush} = await import(url);
            window.permission = "denied";
            return [await unsubscribeFromPush(), await unsubscribeFromPush(),
                await subscribeToPush({publicKey}),
                await subscribeToPush({publicKey: "wrong"}).catch((error) => error.name)];
        }""",
        [f"{site.api_url}/p/web-push.js", PUBLIC_KEY],
    ) == [address, None, None, "TypeError"]


def test_the_element_is_small_and_cached(site, context, visit):
    responses = []
    context.on("response", lambda each: each.url.endswith(".js") and responses.append(each))
    expect_unread(visit(), 0)
    assert len(responses) > 1
    assert sum(int(each.headers["content-length"]) for each in responses) < 15_000
    for name in SCRIPTS:
        url = f"{site.api_url}/p/{name}"
        plain = requests.get(url, headers={"Accept-Encoding": "identity"}, timeout=30)
        assert "Content-Encoding" not in plain.headers
        known = {"If-None-Match": plain.headers["ETag"]}
        assert requests.get(url, headers=known, timeout=30).status_code == 304
