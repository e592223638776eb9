"""The inbox's server-sent events, as any HTTP client sees them."""

import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import redis
import requests

from notify import Inbox, Notification, load_settings
from notify.core.directory.person import person_key
from notify.local.servers.ports import choose
from notify.web import inbox_streams
from notify.web.api.app import build_api
from notify.web.api.inbox_events import HeldStreams
from notify.web.monitoring import RequestMonitor
from notify.web.services import open_services
from notify.web.uvicorn_internals import WebServer
from tests.support.archive.inbox_items import fill
from tests.support.link_settings import links_environ
from tests.support.waiting import eventually
from tests.support.web.api_client import Application, problem
from tests.support.web.nginx import documented_proxy

pytestmark = [pytest.mark.broker, pytest.mark.redis]
CHANGED = "data: changed"
FOLLOWING = "following inbox changes"


def connect(url, **headers):
    return requests.get(f"{url}/events", headers=headers, stream=True, timeout=90)


@contextmanager
def following(url):
    """Yields the stream's lines after its first event, without heartbeats."""
    with connect(url) as response:
        assert (response.status_code, response.headers["Content-Type"]) == (
            200,
            "text/event-stream",
        )
        lines = (each.decode() for each in response.iter_lines(None) if each not in (b"", b":"))
        assert next(lines) == CHANGED
        yield lines


def subscribed(site, process, url):
    """Makes the process subscribe, so that later streams get no event but for changes."""
    with following(url):
        site.until_logged(process, FOLLOWING)


@pytest.fixture
def second_api(site, inbox):
    """Another API process: it, and the function that gives a person's inbox URL there."""
    address, before = f"127.0.0.1:{choose(['port'])['port']}", site.environ
    site.environ = before | {"NOTIFY_API_LISTEN": address, "NOTIFY_CONSOLE_LISTEN": ""}
    process = site.start("api")
    site.environ = before
    site.until_logged(process, '"event":"ready"')

    def url(person):
        return inbox.url(person).replace(site.api_url, f"http://{address}")

    subscribed(site, process, url("nobody"))
    yield process, url
    process.kill()


def test_each_kind_of_change_reaches_another_process_through_nginx(
    site, inbox, person, second_api, tmp_path
):
    process, url = second_api
    shop = Application(site.api_url, site.keys["shop"])
    own = f"people/{person}/inbox"
    fill(site, person, "shop:a", "shop:b", "shop:c", "shop:d", "shop:e")
    changes = [
        lambda: site.send(Notification(channel="inbox", recipient=person, body="Hello")),
        lambda: shop.call("POST", f"{own}/read", {"ids": ["a"]}),
        lambda: requests.post(f"{inbox.url(person)}/archive", json={"ids": ["shop:b"]}, timeout=30),
        lambda: shop.call("POST", f"{own}/delete", {"ids": ["c"]}),
        lambda: shop.call("DELETE", "notifications/d?withdraw=true"),
        lambda: inbox.mark_all_read(person),
        lambda: shop.call("DELETE", f"people/{person}"),
    ]
    api = url(person).partition("/p/")[0]
    with (
        documented_proxy(tmp_path, api) as proxy,
        following(url(person).replace(api, proxy)) as events,
        following(url("somebody else")) as others,
    ):
        for change in changes:
            before = inbox.list(person)
            change()
            assert any(each == CHANGED and inbox.list(person) != before for each in events)
        # Nothing keeps the process from stopping, and the others have heard nothing until then.
        assert process.stop() == 0
        assert re.fullmatch(r"retry: \d+", [*events][-1])
        # A new subscription, which a stalled Redis can cause, wakes everybody.
        assert CHANGED not in others or "not followed" in process.text()
    assert "graceful shutdown exceeded" not in process.text()
    assert person_key(person) not in process.text()


def test_a_stream_needs_a_valid_url_and_ends_with_it(site, person, origin):
    links = site.settings.links
    # On a busy machine, a URL can expire before it is used.
    for lifetime in (2, 8, 32):
        url = links.inbox_url(person_key(person), time.time() + lifetime)
        with connect(url) as response:
            if response.ok:
                assert response.text.endswith("data: expired\n\n")
                break
    assert response.ok
    for refused in (url, f"{links.preferences_url(person_key(person))}/inbox"):
        with connect(refused, Origin=origin) as response:
            assert problem(response) == (403, "invalid-link")
            assert response.headers["Access-Control-Allow-Origin"] == origin


@pytest.fixture
def own_site(deploy, tmp_path):
    """One that may be disturbed, with small limits."""
    limits = "[inbox]\nstreams_per_person = 2\nstreams_per_process = 3\n"
    site = deploy(providers={"inbox": limits})
    site.environ |= links_environ(tmp_path, f"{site.api_url}/p")
    site.settings = load_settings(environ=site.environ)
    return site


def test_streams_are_limited_for_each_person_and_each_process(own_site):
    api = own_site.api()
    with Inbox(own_site.settings) as inbox, ExitStack() as stack:
        first = stack.enter_context(connect(inbox.url("ada")))
        stack.enter_context(following(inbox.url("ada")))
        with connect(inbox.url("ada")) as refused:
            assert problem(refused) == (429, "too-many-streams")
        # HEAD opens no stream.
        assert requests.head(refused.url, timeout=30).status_code == 200
        stack.enter_context(following(inbox.url("bo")))
        with connect(inbox.url("cy")) as refused:
            assert problem(refused) == (429, "too-many-streams")
        assert requests.get(inbox.url("cy"), timeout=30).json()["unread"] == 0

        first.close()
        eventually(lambda: stack.enter_context(connect(inbox.url("ada"))).ok, "a free place")

        # A reload applies new limits.
        file = Path(own_site.environ["NOTIFY_CONFIG"], "channels/inbox.toml")
        file.write_text(file.read_text().replace("process = 3", "process = 4"))
        api.popen.send_signal(signal.SIGHUP)
        own_site.until_logged(api, "configuration read again")
        stack.enter_context(following(inbox.url("cy")))


def test_streams_outlast_a_restart_of_redis(own_site, restartable_redis):
    api = own_site.api()
    fill(own_site, "ada", "a", "b")
    with Inbox(own_site.settings) as inbox:
        subscribed(own_site, api, inbox.url("nobody"))
        with following(inbox.url("ada")) as events:
            restartable_redis.stop_redis()
            try:
                assert inbox.mark_read("ada", ["a"]) == 1
                own_site.until_logged(api, "inbox changes not followed")
            finally:
                restartable_redis.start_redis()
            assert next(events) == CHANGED
        eventually(lambda: api.text().count(FOLLOWING) > 1, "a new subscription")
        with following(inbox.url("ada")) as events:
            inbox.mark_read("ada", ["b"])
            assert next(events) == CHANGED


def test_without_the_subscription_each_heartbeat_asks_for_a_fetch(
    own_site, restartable_redis, monkeypatch
):
    monkeypatch.setattr(inbox_streams, "HEARTBEAT_SECONDS", 0.05)
    with (
        open_services(own_site.settings) as services,
        socket.create_server(("127.0.0.1", urlsplit(own_site.api_url).port)) as listener,
        ThreadPoolExecutor() as pool,
        Inbox(own_site.settings) as inbox,
        redis.Redis.from_url(own_site.settings.redis.url) as raw,
    ):
        server = WebServer(
            HeldStreams(RequestMonitor(build_api(services), "api", services.metrics))
        )
        pool.submit(server.run, [listener])
        sample = services.metrics.registry.get_sample_value
        try:
            with connect(inbox.url("ada")) as response:
                lines = filter(None, response.iter_lines(None))
                assert b":" in lines
                assert sample("notify_inbox_streams") == 1
                # It is timed while it is open: its length would raise the alert for a slow API.
                route = {"app": "api", "route": "/p/{token}/inbox/events"}
                assert sample("notify_http_request_seconds_count", route) == 1
                raw.execute_command("ACL SETUSER default -subscribe")
                raw.client_kill_filter(_type="pubsub")
                eventually(lambda: not services.inbox_streams.subscribed, "the loss is noticed")
            with connect(inbox.url("ada")) as response:
                lines = filter(None, response.iter_lines(None))
                assert [next(lines).decode() for _ in range(5)] == [CHANGED] * 5
            eventually(lambda: sample("notify_inbox_streams") == 0, "the stream's end")
        finally:
            raw.execute_command("ACL SETUSER default +subscribe")
            services.inbox_streams.close()
            server.should_exit = True
