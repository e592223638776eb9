"""A search by recipient finds a message that waits before its first attempt, or says it cannot."""

import json
from datetime import UTC, datetime, timedelta

import httpx
import pytest
import requests
from redis import Redis

from notify.core.message import Envelope
from notify.stores.broker.topology import work_queue
from notify.stores.ledger import throttled
from tests.support.deployment import PROVIDERS, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

NUMBER = "+491701234567"
TEXTS = PROVIDERS["sms"]
DEDICATED = TEXTS + TEXTS.replace("texts", "shop") + 'applications = ["shop"]\n'


def find(site, text=NUMBER):
    return json.loads(site.cli("find", text, "--json").stdout)


def waiting(site):
    return {each["id"]: each for each in find(site)["unrecorded"]}


def search(site, key, **fields):
    body = {"channel": "sms", "recipient": NUMBER} | fields
    url, headers = f"{site.api_url}/v1/notifications/search", {"Authorization": f"Bearer {key}"}
    response = requests.post(url, json=body, headers=headers, timeout=60)
    assert response.ok, response.text
    page = response.json()
    return [(each["id"], each["state"]) for each in page["notifications"]], page["has_unseen"]


@pytest.fixture
def postponing(deploy):
    """A site that postpones the shop's messages, because their provider is disabled."""
    site = deploy(providers={"sms": DEDICATED})
    assert site.cli("providers", "disable", "sms", "shop").returncode == 0
    return site


def test_a_postponed_message_is_found_by_its_own_application_until_it_is_sent(postponing):
    site = postponing
    shop, clinic = site.api_key("shop"), site.api_key("clinic")
    site.archiver()
    site.api()
    site.worker()
    site.send(sms(id="shop:code"))
    found = eventually(lambda: waiting(site), "it is found")["shop:code"]
    assert (found["state"], "held_until" in found) == ("queued", False)
    assert "shop:code: it waits for a provider (shop: " in site.cli("find", NUMBER).stdout
    assert search(site, shop)[0] == [("shop:code", "queued")]
    assert search(site, shop, limit=1) == ([], True)
    assert search(site, clinic)[0] == []

    assert site.cli("providers", "enable", "sms", "shop").returncode == 0
    eventually(lambda: search(site, shop) == ([("shop:code", "sent")], False), "it is sent")
    assert waiting(site) == {}


def test_a_message_that_waits_for_a_limit_is_found(deploy):
    site = deploy(providers={"sms": TEXTS + 'limits.rate = "1/m"\n'})
    site.worker()
    site.send(first := sms())
    site.until_sent(first.id)
    site.send(second := sms())
    assert eventually(lambda: waiting(site), "it is found").keys() == {second.id}


def test_an_erased_recipient_gets_no_new_note(postponing):
    site = postponing
    worker = site.worker()
    site.send(sms(id="shop:code"))
    eventually(lambda: waiting(site), "it is found")
    assert site.cli("privacy", "erase", NUMBER, "--yes").returncode == 0
    before = worker.text().count("no provider")
    eventually(lambda: worker.text().count("no provider") > before + 1, "it is postponed again")
    assert waiting(site) == {}
    assert site.cli("status", "shop:code").returncode == 1


def test_a_search_says_when_a_queue_has_a_backlog(deployment):
    key = deployment.api_key("shop")
    deployment.api()
    assert search(deployment, key) == ([], False)
    deployment.send(sms())
    eventually(lambda: search(deployment, key) == ([], True), "the backlog")
    assert "this search cannot see" in deployment.cli("find", NUMBER).stdout
    assert find(deployment, "order=7")["has_unseen"]
    assert not find(deployment, "ada@example.com")["has_unseen"]


def test_a_backlog_gets_few_notes_which_expire_and_leave_room_for_urgent_ones(
    deployment, monkeypatch
):
    monkeypatch.setattr(throttled, "MAX_WAITS", 2)
    now = datetime.now(UTC)

    def note(id, at=now, **fields):
        envelope = Envelope(notification=sms(id=id, **fields), first_queued=now)
        return deployment.ledger.throttled.record_wait(envelope, at, 30)

    assert [note("a"), note("b"), note("a")] == [True, True, True]
    assert not find(deployment)["has_unseen"]
    assert [note("c"), note("code", priority="urgent")] == [False, True]
    assert (waiting(deployment).keys(), find(deployment)["has_unseen"]) == (
        {"a", "b", "code"},
        True,
    )
    assert note("c", now + timedelta(minutes=2))
    with Redis.from_url(deployment.environ["NOTIFY_REDIS_URL"]) as redis:
        lives = [redis.ttl(each) for each in redis.scan_iter(f"{deployment.prefix}:held*")]
    assert lives and all(0 < each <= 3630 for each in lives)


def test_the_console_lists_what_waits_and_says_what_it_cannot_see(postponing):
    site = postponing
    assert site.cli("person", "set", "ada", "--sms", NUMBER).returncode == 0
    site.api(console=True)
    worker = site.worker()
    site.send(sms(id="shop:code"))
    eventually(lambda: waiting(site), "it is found")
    assert worker.stop() == 0
    site.until_depth(work_queue("sms", "normal"), 1)
    with httpx.Client(headers={"Origin": site.console_url}, follow_redirects=True) as browser:
        for text in (NUMBER, "person:ada"):
            page = browser.post(site.console_url, data={"text": text}, timeout=60).text
            assert "waits for a provider (shop: " in page
            assert "hold messages that this page cannot show yet" in page
