"""The inbox as its users see it: Python, the API, the light client, a browser's URL, operators."""

import json
import time
from contextlib import closing

import notify_client
import pytest
import requests
from notify_client.testing import FakeClient

from notify import Client, Notification
from notify.core.directory.person import person_key
from notify.core.message import Message
from notify.core.workflows.inbox import encode_item
from notify.errors import InvalidInput
from notify.maintenance.exporter.process import Sampler
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.stores.broker import Publisher
from notify.stores.broker.management import Management
from notify.stores.broker.topology import INBOX
from tests.support.archive.inbox_items import fill, ids, new_item
from tests.support.waiting import eventually
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]
MARKUP = '<img src=x onerror="alert(1)"> &amp; Grüße 😎'


def call(url, body=None, method=None, **headers):
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    method = method or ("GET" if body is None else "POST")
    return requests.request(method, url, json=body, headers=headers, timeout=60)


# From a sender to the inbox


def test_a_notification_arrives_unchanged_and_once(site, inbox, person):
    content = {"subject": MARKUP, "body": f"{MARKUP}\nBye", "link": "/orders/7", "data": {"n": 7}}
    notification = Notification(channel="inbox", recipient=person, **content)
    last = Notification(channel="inbox", recipient=person, body="Last")
    site.send(notification, notification)
    site.until_sent(notification.id)
    site.send(last)
    eventually(lambda: last.id in ids(inbox.list(person)), "the last item")
    _, item = inbox.list(person).items
    assert (item.id, item.title, item.body, item.link, item.data) == (
        notification.id,
        *content.values(),
    )
    assert inbox.unread_count(person) == 2
    assert [each.log.name for each in site.processes if person in each.text()] == []


def test_the_archiver_gets_past_copies_and_unreadable_messages(site, inbox, person):
    junk = Message(body=b"junk", headers={}, properties={}, routing_key="item")
    first, second = (encode_item(new_item(id, person)) for id in "ab")
    publisher = Publisher(site.settings.broker)
    for message in (first, junk, first, second):
        publisher.publish(INBOX, message, timeout=60)
    publisher.close()
    eventually(lambda: ids(inbox.list(person)) == ["b", "a"], "both items")


def test_a_template_gives_title_body_and_link(site, inbox, person):
    folder = site.settings.templates / "comment"
    folder.mkdir(parents=True)
    files = {
        "template.toml": 'description = "Hi"\nvariables.name = { type = "line", sample = "Bo" }',
        "title.txt": "New comment",
        "inbox.txt": "{{ name }} has commented",
        "link.txt": "/people/{{ name }}",
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    ran = site.cli("send", "inbox", person, "--template", "comment", "--var", "name=<b> & Co")
    assert ran.returncode == 0, ran.stderr
    (item,) = eventually(lambda: inbox.list(person).items, "the item")
    assert (item.title, item.body) == ("New comment", "<b> & Co has commented")
    assert item.link == "/people/%3Cb%3E%20%26%20Co"


# Python and the light client


@pytest.fixture(params=["notify", "notify-client", "fake"])
def filled(request, site, inbox, person):
    """Each implementation, where the person has the items shop:0 (the newest) to shop:104."""
    if request.param == "fake":
        fake = FakeClient("shop")
        for n in reversed(range(105)):
            fake.send("inbox", person, id=str(n), body="Hi")
        yield fake.inbox
        return
    fill(site, person, *(f"shop:{n}" for n in range(105)))
    with notify_client.Client(site.api_url, site.keys["shop"]) as client:
        yield inbox if request.param == "notify" else client.inbox


def test_listing_marking_and_archiving(filled, person):
    first = filled.list(person, limit=100)
    rest = filled.list(person, cursor=first.next)
    everything = ids(first) + ids(rest)
    assert (everything, rest.unread, rest.next) == ([f"shop:{n}" for n in range(105)], 105, None)
    assert len(filled.list(person).items) == 20

    assert [filled.mark_read(person, ["shop:0", "no such id"]) for _ in range(2)] == [1, 0]
    assert filled.mark_read("somebody-else", ["shop:1"]) == filled.mark_read(person, []) == 0
    assert filled.archive(person, "shop:1") == 1
    assert ids(filled.list(person, limit=2)) == ["shop:0", "shop:2"]
    assert ids(filled.list(person, limit=1, unread=True)) == ["shop:2"]
    (archived,) = filled.list(person, archived=True).items
    assert archived.at <= archived.read_at == archived.archived_at
    assert filled.unread_count(person) == 103

    assert filled.mark_read(person, everything[:102]) == 100
    assert (filled.mark_all_read(person), filled.unread_count(person)) == (3, 0)


@pytest.mark.parametrize("filled", ["notify-client", "fake"], indirect=True)
def test_the_light_client_polls(filled, person):
    page = filled.list(person)
    assert filled.poll(person, page.etag) is None
    filled.mark_read(person, ["104"])  # on another page, and without the application's name
    assert filled.poll(person, page.etag).unread == 104


@pytest.mark.parametrize("filled", ["notify", "notify-client"], indirect=True)
def test_the_url_opens_the_inbox_for_an_hour(filled, person):
    before = time.time()
    url = filled.url(person)
    assert before + 3599 <= int(url.split(".")[-2]) <= time.time() + 3600
    assert call(url).json()["unread"] == 105


def test_marking_all_reaches_more_items_than_one_transaction_takes(site, inbox, person):
    fill(site, person, *(f"n{n}" for n in range(2001)))
    assert (inbox.mark_all_read(person), inbox.unread_count(person)) == (2001, 0)


def test_invalid_arguments_name_their_cause(inbox):
    for cause, wrong in (
        ("person", lambda: inbox.list("two\nlines")),
        ("person", lambda: inbox.url(4.2)),
        ("limit", lambda: inbox.list("ada", limit=101)),
        ("limit", lambda: inbox.list("ada", limit=-1)),
        ("cursor", lambda: inbox.list("ada", cursor=2)),
        ("unread", lambda: inbox.list("ada", unread=True, archived=True)),
        ("ids", lambda: inbox.mark_read("ada", [7])),
    ):
        with pytest.raises(InvalidInput, match=f"^{cause}: "):
            wrong()


# HTTP


def test_a_key_needs_the_scope_people_and_a_test_key_changes_nothing(site, inbox, person):
    fill(site, person, "a")
    keys = {name: Application(site.api_url, key) for name, key in site.keys.items()}
    path = f"people/{person}/inbox"
    assert problem(call(f"{site.api_url}/v1/{path}")) == (401, "no-key")
    assert problem(keys["sender"].call("GET", path)) == (403, "not-allowed")
    assert keys["isolated"].call("GET", path).json() == {"items": [], "unread": 0, "next": None}
    for action in ("read", "archive"):
        request = "POST", f"{path}/{action}", {"ids": ["a"]}
        assert problem(keys["sender"].call(*request)) == (403, "not-allowed")
        assert keys["trial"].call(*request).json() == {"changed": 0, "unread": 1}
        assert keys["isolated"].call(*request).json() == {"changed": 0, "unread": 0}
    assert inbox.unread_count(person) == 1


def test_the_etag_changes_with_whatever_the_response_shows(site, inbox, person):
    url = inbox.url(person)
    tags = [call(url).headers["ETag"]]
    for change in (
        lambda: fill(site, person, "a", "b"),
        lambda: call(f"{url}/read", {"ids": ["a"]}),
        lambda: call(f"{url}/archive", {"ids": ["a"]}),
        lambda: call(f"{url}/read", {"all": True}),
    ):
        for known in (tags[-1], f'"other", W/{tags[-1]}'):
            same = call(url, If_None_Match=known)
            assert (same.status_code, same.content, same.headers["ETag"]) == (304, b"", tags[-1])
        change()
        changed = call(url, If_None_Match=tags[-1])
        assert changed.status_code == 200
        tags.append(changed.headers["ETag"])
    assert changed.headers["Cache-Control"] == "private, no-cache"
    assert changed.headers["Content-Type"] == "application/json"
    assert changed.headers["X-Content-Type-Options"] == "nosniff"


def test_a_token_opens_one_inbox_until_it_expires_and_nothing_else(site, inbox, person, origin):
    fill(site, person, "a")
    links, key, other = site.settings.links, person_key(person), inbox.url("somebody-else")
    for url in (
        links.inbox_url(key, time.time() - 1),
        f"{links.preferences_url(key)}/inbox",
        other.replace(person_key("somebody-else"), key),
    ):
        for path, body in (("", None), ("/read", {"all": True}), ("/archive", {"ids": ["a"]})):
            refused = call(url + path, body, Origin=origin)
            assert problem(refused) == (403, "invalid-link")
            assert refused.headers["Access-Control-Allow-Origin"] == origin
    assert call(f"{other}/archive", {"ids": ["a"]}).json() == {"changed": 0, "unread": 0}
    assert call(inbox.url(person).removesuffix("/inbox")).status_code == 404
    assert inbox.unread_count(person) == 1
    assert key not in site.processes[0].text()


def test_only_configured_origins_get_cors_headers(site, inbox, person, origin):
    url = inbox.url(person)
    for sender in (origin, f"{origin}.example.net", "null"):
        for response in (
            call(url, Origin=sender),
            call(f"{url}/read", {"all": True}, Origin=sender),
            call(f"{url}/read", method="OPTIONS", Origin=sender),
        ):
            assert response.ok
            assert response.headers["Vary"] == "Origin"
            allowed = response.headers.get("Access-Control-Allow-Origin")
            assert allowed == (origin if sender == origin else None)
    shop = Application(site.api_url, site.keys["shop"])
    keyed = shop.call("GET", f"people/{person}/inbox", headers={"Origin": origin})
    assert (keyed.status_code, keyed.headers.get("Access-Control-Allow-Origin")) == (200, None)


def test_invalid_requests_are_refused_and_change_nothing(site, inbox, person):
    fill(site, person, "a")
    shop = Application(site.api_url, site.keys["shop"])
    for url in (inbox.url(person), f"{site.api_url}/v1/people/{person}/inbox"):
        key = {"Authorization": f"Bearer {shop.key}"}
        for query in ("limit=101", "limit=x", "cursor=x", "unread=1&archived=1", "page=2"):
            assert problem(call(f"{url}?{query}", **key)) == (422, "invalid"), query
        for body in ({}, {"all": False}, {"all": True, "ids": ["a"]}, {"ids": ["a"] * 101}, []):
            assert problem(call(f"{url}/read", body, **key)) == (422, "invalid"), body
        assert problem(call(f"{url}/archive", {"all": True}, **key)) == (422, "invalid")
        assert problem(call(f"{url}/read", {"ids": ["a" * 70_000]}, **key)) == (413, "too-large")
        # A form on another site can post this type without a preflight.
        form = call(f"{url}/read", {"all": True}, Content_Type="text/plain", **key)
        assert problem(form) == (415, "unsupported-encoding")
        assert call(f"{url}/read", {"ids": ["\x00", "", "ä"]}, **key).json()["changed"] == 0
    assert problem(shop.call("GET", "people/two%0Alines/inbox")) == (422, "invalid")
    assert inbox.unread_count(person) == 1


# Operators


def test_queues_doctor_and_console_know_the_inbox(site):
    assert INBOX in site.cli("queues").stdout
    assert site.cli("queues", "diff").returncode == 0
    findings = json.dumps(json.loads(site.cli("doctor", "--json").stdout))
    assert "notify.inbox.urgent" in findings  # which has no worker here
    assert f"queue {INBOX}: " not in findings
    assert "inbox" in call(f"{site.console_url}/providers").text.lower()
    item = Notification(channel="inbox", recipient="ada", body="Hi")
    site.send(item)
    page = f"{site.console_url}/notifications/{item.id}"
    eventually(lambda: "was added to the inbox" in call(page).text, "the console's answer")
    tested = site.cli("providers", "test", "inbox", "--to", "ada", "--yes")
    assert (tested.returncode, "notify send" in tested.stderr) == (2, True)


def test_the_exporter_reports_the_queue(site):
    metrics = ExporterMetrics()
    with closing(Management(site.settings.broker)) as api:
        Sampler(site.settings, api, site.ledger, metrics).sample()
    labels = {"queue": INBOX, "role": "inbox", "channel": "", "priority": "", "state": "ready"}
    assert metrics.registry.get_sample_value("notify_queue_messages", labels) is not None


def test_erasing_a_person_shows_and_removes_their_items(site, inbox, person):
    with Client(site.settings) as client:
        client.send(Notification(channel="inbox", recipient=person, body="A secret"))
    eventually(lambda: inbox.unread_count(person), "the item")
    assert "inbox" in site.cli("privacy", "show", f"person:{person}").stdout
    assert site.cli("privacy", "erase", f"person:{person}", "--yes").returncode == 0
    assert inbox.list(person).items == ()


@pytest.mark.parametrize("depth", [254, 256, 299, 300])
@pytest.mark.parametrize("level", ["[{}]", '{{"a":{}}}'])
def test_whatever_is_accepted_is_listed(site, inbox, person, level, depth):
    text = '[1e308,123456789012345678901234567890,"\\u0000😎"]'
    for _ in range(depth - 1):
        text = level.format(text)
    data, shop = json.loads(text), Application(site.api_url, site.keys["shop"])
    sent = shop.send(channel="inbox", recipient=person, data=data)
    assert sent.status_code == 202
    eventually(lambda: inbox.list(person).items, "the item")
    with notify_client.Client(site.api_url, site.keys["shop"]) as client:
        for each in (inbox, client.inbox):
            assert [item.data for item in each.list(person).items] == [data]
    assert call(inbox.url(person)).json()["items"][0]["data"] == data
    assert call(f"{site.console_url}/notifications/{sent.json()['id']}").status_code == 200


def test_a_stored_item_is_listed_even_if_it_is_not_valid_unicode(site, inbox, person):
    fill(site, person, "odd", data=["\ud800"])
    assert call(inbox.url(person)).json()["items"][0]["data"] == ["\ud800"]
