"""Everything that release 0.3 has stored is still read, and means the same."""

import json
import re
from base64 import b64decode
from email import message_from_bytes, policy
from unittest.mock import patch

import pytest
import requests

from notify import Client, People
from tests.support.release_data import given, load, missing
from tests.support.waiting import eventually

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

RELEASE = "f1eb9325"
GIVEN = given(RELEASE)
RUN, DIGEST = "parcel-waiting", "digest-7c33137c47592d91257e3c6e"
ARRIVED = ("sent", "delivered")


@pytest.fixture
def site(request):
    """The sample as it was taken. Its run and its digest have more than three minutes to wait."""
    with load(request, RELEASE, "sqlite", now=GIVEN["made"]) as loaded:
        yield loaded


@pytest.fixture
def due_site(request):
    """All waits are over, including the five minutes for which a 429 has paused SMS."""
    with load(request, RELEASE, "sqlite", now=GIVEN["due"] + 300) as loaded:
        yield loaded


def choices(site, person):
    stored = site.json(f"person show {person}")["preferences"]
    return {(each["category"], each["channel"]): each["enabled"] for each in stored}


def test_every_command_and_route_shows_what_the_release_showed(site):
    site.deployment.api()
    groups = json.loads(site.read("expected.json")).values()
    expected = {asked: shown for group in groups for asked, shown in group.items()}
    routes = [asked for asked in expected if asked.startswith("GET ")]
    commands = {asked: shown for asked, shown in expected.items() if asked not in routes}
    assert (len(commands), len(routes)) == (70, 6)
    site.compare(commands)
    for route in routes:
        answer = site.call(*route.split(), "shop")
        assert answer.status_code == 200, answer.text
        assert not [*missing(expected[route], answer.json(), route)]


def test_the_run_the_digest_and_all_that_waited_in_queues_and_streams_finish_once(due_site):
    site = due_site
    site.queue_messages()
    site.run("send sms +491701230101 --body Spring --id spring:2")  # It was sent already.
    site.execute("UPDATE batches SET rate = 0")
    site.run("batch resume winter")
    site.deployment.archiver()
    site.start_worker("normal")
    site.start_worker("urgent")
    site.deployment.api()
    sent = [f"{each}:email" for each in (RUN, DIGEST, "queued-run")]
    sent += ["delayed-sms", "queued-mail", "queued-push", "shop:order-2"]
    sent += [f"winter:{line}" for line in range(3, 42)]
    eventually(lambda: site.received().keys() >= {*sent}, "all have arrived")
    for id in (f"{RUN}:email", f"{DIGEST}:email", "delayed-sms"):
        site.until_state(id, *ARRIVED)
    for id, state in {
        RUN: "routed",
        DIGEST: "routed",
        "queued-run": "routed",
        "queued-unwanted": "skipped",
        "queued-stopped": "failed",
        "queued-cancelled": "cancelled",
        "in-stream-1": "delivered",
    }.items():
        site.until_state(id, state)
    assert site.json("status delayed-sms")["ledger"]["attempt"] == 2

    def callbacks():
        return [each for each in site.deployment.sandbox.received() if each.channel == "webhook"]

    eventually(callbacks, "the shop is called back")
    others = {id: n for id, n in site.received().items() if not id.startswith("status:")}
    assert others == dict.fromkeys(sent, 1) | {"queued-mail": 3}
    assert {json.loads(each.body)["data"]["id"] for each in callbacks()} == {"shop:order-2"}

    # Nobody read the run's push notifications, so it fell back to its second step.
    fallback = site.arrived(f"{RUN}:email")
    assert (fallback.recipient, fallback.subject) == ("ada@example.com", "Parcel 41")
    digest = site.arrived(f"{DIGEST}:email")
    assert digest.recipient == "bo@example.com"
    assert digest.subject == "3 new comments on Our new office"
    assert re.findall(r"Cy wrote: Comment (\d)", digest.body) == ["1", "2", "3"]
    # Its other copy is for a suppressed address.
    copies = {
        x.recipient: x.raw for x in site.deployment.sandbox.received() if x.id == "queued-mail"
    }
    assert copies.keys() == {f"{name}@example.com" for name in ("grace", "mary", "books")}
    mail = message_from_bytes(b64decode(copies["grace@example.com"]), policy=policy.default)
    files = {part.get_filename(): part.get_content() for part in mail.walk() if part.get_filename()}
    assert files == {"7.pdf": (site.files / "7.pdf").read_bytes(), "logo.png": b"\x89PNG\r\n"}
    assert (mail["X-Order"], mail["Reply-To"]) == ("7", "help@example.com")

    eventually(lambda: site.json("dead list --id dead-on-wire")["dead_letters"], "it is archived")

    def inbox(person):
        return [
            x["id"] for x in site.call("GET", f"/v1/people/{person}/inbox", "shop").json()["items"]
        ]

    assert eventually(lambda: inbox("u-bo"), "the item is stored") == ["item-on-wire"]
    assert inbox("u-ada") == [f"{RUN}:inbox", "item-read", "item-unread"]
    # The STOP reply was both in the log of consent and in a queue.
    history = eventually(lambda: site.json("suppression history sms +491701230025"), "it is kept")
    assert [(each["change"], each["by"]) for each in history] == [("suppressed", "sandbox-sms")]


def test_the_run_and_the_digest_wait_for_their_time(site):
    for message in site.messages():
        if message["headers"].get("notify-id") in (RUN, DIGEST):
            site.publish(message)
    with Client(site.deployment.settings) as client:
        values = {"post": "Our new office", "author": "Cy", "comment": "Comment 4"}
        client.send_to("u-bo", "comments", values, id="comment-4")
    site.deployment.archiver()
    site.work_off()
    assert site.received() == {}
    assert [site.json(f"status {id}")["state"] for id in (RUN, DIGEST)] == ["waiting"] * 2

    def items():
        return [e["id"] for e in site.json(f"status {DIGEST}")["run_timeline"] if e.get("id")]

    # A new item joins the digest that the release opened.
    eventually(lambda: "comment-4" in items(), "the archive has the new item")
    assert items() == [f"comment-{number}" for number in (1, 2, 3, 4)]


def test_the_links_keys_and_passwords_that_the_release_gave_out_still_work(site):
    site.deployment.api(console=True)
    links = GIVEN["links"]
    page = site.call("GET", links["preferences"])
    assert page.status_code == 200
    assert "Orders and deliveries" in page.text
    form = dict(re.findall(r'name="(orders\.\w+\.was)" value="(\w+)"', page.text))
    ticked = {name.removesuffix(".was"): "on" for name in form if name != "orders.sms.was"}
    saved = site.call("POST", links["preferences"], data=form | ticked | {"action": "save"})
    one_click = site.call("POST", links["unsubscribe"], data={"List-Unsubscribe": "One-Click"})
    assert (saved.status_code, one_click.status_code) == (200, 200)
    assert choices(site, "u-bo") == {("orders", "sms"): False, ("news", "*"): False}

    # The note of an accepted request still tells a repeat from another request with its id.
    text = {"id": "order-2", "channel": "sms", "recipient": "+491701230001", "body": "Queued"}
    repeated, other = (
        site.call("POST", "/v1/notifications", "shop", json=text | change)
        for change in ({}, {"body": "Another text"})
    )
    assert (repeated.status_code, other.status_code) == (200, 422)
    # These keys keep their limits: one may only send, and the other sees only its own.
    assert site.call("GET", "/v1/notifications/login:code-1", "login").status_code == 403
    assert site.call("GET", "/v1/notifications/shop:order-1", "staging").status_code == 404
    for name, password in GIVEN["console_users"].items():
        login, user = f"{site.deployment.console_url}/login", {"name": name, "password": password}
        origin = {"Origin": site.deployment.console_url}
        answer = requests.post(login, user, headers=origin, allow_redirects=False, timeout=30)
        assert answer.status_code == 303

    # A receipt and a bounce arrive for what the release has sent.
    site.deployment.archiver()
    receipt = {"id": "sms-000020", "status": "delivered"}
    assert site.call("POST", links["receipts"], json=receipt).ok
    site.until_state("in-stream-1", "delivered")
    with (site.files / "late-bounce.eml").open() as bounce, patch("sys.stdin", bounce):
        site.run("receipt mail")
    site.until_state("guest-1:email", "undelivered")


def test_an_address_leads_to_a_person_whom_the_release_has_stored(site):
    with People(site.deployment.settings) as people:
        person = next(each for each in people if "email" in each.addresses)
    found = site.json(f"find {person.addresses['email']}")
    assert person.id in [each["id"] for each in found["people"]]
