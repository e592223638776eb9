"""A site that keeps content: revealing and resending by command, over HTTP and in Chromium."""

import json
import re
import select
import socket
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from email import message_from_bytes

import httpx
import pytest
from notify_client import Client, NotAllowed, NotFound
from notify_client.testing import FakeClient
from playwright.sync_api import expect

from notify import Attachment, Notification, Tenants
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.lookup.content import content_of_record
from notify.operations.api_keys import create_key
from notify.stores import Stores
from notify.stores.archive.actions import list_actions
from notify.testing.sandbox import Answer
from tests.support.archive.content_copies import finished
from tests.support.deployment import PROVIDERS, sms
from tests.support.waiting import eventually
from tests.support.web.browser import browser, watched_page
from tests.support.web.page_checks import DESK, HOSTILE, PHONE, check_page
from tests.support.workflows.people_site import Someone, people_site, sms_then_email, write_workflow

__all__ = ["browser"]
pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

KEEP = '[content]\nkeep = "1d"\nuntemplated = true\n'
CODE = {"code": "7"}
GIF = b64decode("R0lGODlhAQABAAAAACH5BAEKAAEALAAAAAABAAEAAAICTAEAOw==")


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    """Its processes have the installed permissions. The channel webhook keeps nothing."""
    providers = {name: PROVIDERS[name] + KEEP for name in ("sms", "email")}
    directory = tmp_path_factory.mktemp("content")
    with people_site(directory, servers, {"inbox": KEEP}, providers=providers) as site:
        deployment = site.deployment
        write_workflow(site.config, "mail", 'steps = [{ send = ["email"] }]')
        write_workflow(site.config, "short", sms_then_email("delivered", "2s"))
        site.reload()
        deployment.environ["NOTIFY_BROKER_URLS"] = deployment.worker_url()
        keys = {"shop": ["send", "read", "content"], "crm": ["content"], "old": ["read", "reveal"]}
        site.apps = {
            name: Client(deployment.api_url, create_key(site.config, name=name, scopes=scopes)[1])
            for name, scopes in keys.items()
        }
        site.shop, site.cli = site.apps["shop"], deployment.cli
        api = deployment.api(console=True)
        site.start_worker()
        deployment.archiver()
        yield site
        assert "is broken" not in api.text(), api.text()


def until_kept(site, id):
    def kept():
        records = site.stores.records.get(id)
        return records and content_of_record(records[-1], site.stores)

    eventually(kept, f"the content of {id}")
    return id


def resend(site, id, *options):
    done = site.cli("resend", id, "--yes", "--json", *options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["id"]


def refusal(site, id):
    done = site.cli("resend", id, "--yes")
    assert done.returncode == 2, done.stdout
    return done.stderr


def audited(site, id):
    entries, _ = list_actions(site.stores.database, limit=50, subject=id)
    return [each.action for each in reversed(entries)]


def test_a_runs_email_is_revealed_without_its_link_and_resent_with_it(site):
    who = site.someone()
    run = site.shop.send_to(who.id, "mail", CODE, id=who.run, labels={"order": "7"}).id
    id = until_kept(site, f"{run}:email")
    (first,) = site.accepted(who.email)
    token = re.search(r"[0-9a-f]{32}\.\S+", first.body)[0]

    assert "Code 7" not in site.cli("status", run).stdout
    shown = site.cli("status", run, "--reveal").stdout
    content = site.shop.content(id)
    assert (content.recipient, content.subject) == (who.email, "Your code")
    for text in (shown, repr(content)):
        assert re.search(r"Code 7 \S+/HIDDEN", text)
        assert token[-32:] not in text
    assert audited(site, f"content of {run}") == ["reveal", "reveal"]
    with pytest.raises(NotFound):
        site.apps["crm"].content(id)
    with pytest.raises(NotAllowed):
        site.apps["old"].content(id)
    assert f"its messages have the content: {id}" in refusal(site, run)

    assert "dry run" in site.cli("resend", f'"{id}"').stdout
    again = site.until_archived(resend(site, id), "sent")
    assert [each.body for each in site.accepted(who.email)] == [first.body] * 2
    assert site.shop.status(again.id).labels.keys() == {
        *("order", "notify.person", "notify.category", "notify.resend_of")
    }
    assert site.shop.status(run).descendants == {"sent": 1}
    assert site.cli("status", again.id).returncode == 0
    assert f"already sent again, as {again.id}" in refusal(site, id)
    assert f"send its original again, {id}" in refusal(site, until_kept(site, again.id))

    site.people.set_preferences(who.id, {"news": {"email": False}})
    assert "would be stopped as opted_out" in refusal(site, id)
    site.people.set_preferences(who.id, {"news": {"email": True}})
    site.people.put(who.id, email=f"new-{who.email}")
    assert "would be stopped as unreachable" in refusal(site, id)
    assert len(site.accepted(who.email)) == 2


def test_a_resend_has_the_expiry_of_the_run_and_not_of_its_step(site):
    who, ends = site.someone(), datetime.now(UTC) + timedelta(hours=1)
    site.sandbox.script(who.sms, then=Answer(receipts="none"))
    run = site.shop.send_to(who.id, "short", CODE, id=who.run, expires_at=ends).id
    until_kept(site, f"{run}:email")
    again = site.until_archived(until_kept(site, resend(site, f"{run}:sms")), "sent")
    expiry = content_of_record(again, site.stores).notification["expires_at"]
    assert datetime.fromisoformat(expiry) == ends.replace(microsecond=0)


def test_a_broadcasts_resend_keeps_its_tenant_and_needs_the_subscription(site):
    who = site.someone()
    Tenants.on(site.stores, by="test").put("acme", name="Acme")
    site.stores.topics.change([("offers", who.id, True)], by="test")
    site.client.broadcast("mail", CODE, topics=["offers"], id="offer", tenant="acme")
    id = until_kept(site, f"{run_id('offer', person_key(who.id))}:email")
    again = site.until_archived(resend(site, id), "sent")
    assert (again.labels["notify.tenant"], again.labels.get("notify.broadcast")) == ("acme", None)
    site.stores.topics.change([("offers", who.id, False)], by="test")
    assert "would be stopped as left_topic" in refusal(site, id)


def test_a_resent_email_goes_to_its_recipient_alone_with_a_new_message_id(site):
    ada, bo, cy = (Someone().email for _ in range(3))
    message = finished(f"Ada <{ada}>, {bo}", attachment=b"%PDF", Message_ID="<1@example.com>")
    whole = site.shop.send_email(message, [ada, bo], id="whole").id
    copied = site.shop.send("email", cy, subject="Hi", body="Hello", cc=[bo], id="copied").id
    for id in (whole, copied):
        site.until_archived(resend(site, until_kept(site, id)), "sent")
    assert [len(site.accepted(each)) for each in (ada, bo, cy)] == [2, 2, 2]
    first, second = (message_from_bytes(b64decode(each.raw)) for each in site.accepted(ada))
    assert second["To"] == f"Ada <{ada}>"
    assert second["Message-ID"] not in (None, first["Message-ID"])
    assert second.get_payload(1).get_payload(decode=True) == b"%PDF"
    assert site.shop.content(whole).files == ["a, b.pdf"]


def test_what_must_not_be_sent_again_is_refused_with_its_cause(site):
    who, shop = site.someone(), site.shop
    soon = datetime.now(UTC) + timedelta(seconds=4)
    large = [{"filename": "a.pdf", "content": "eHh4" * 270_000}]
    shop.send("sms", who.sms, body="Hi", id="expired", expires_at=soon)
    shop.send("sms", who.sms, body="Hi", id="cancelled", labels={"sale": "1"})
    shop.send("inbox", who.id, body="Hi", id="withdrawn")
    shop.send("email", who.email, subject="Hi", body="Hi", attachments=large, id="large")
    shop.send("webhook", f"{site.sandbox.http_url}/hook/a", body="Hi", id="off")
    for id in ("expired", "cancelled", "withdrawn", "large"):
        until_kept(site, f"shop:{id}")
    site.until_archived("shop:off", "sent")
    shop.cancel_labelled("sale", "1")
    shop.cancel("withdrawn", withdraw=True)
    eventually(lambda: datetime.now(UTC) > soon, "the expiry")
    for id, cause in {
        "expired": "it expired at",
        "cancelled": "a cancellation covers it",
        "withdrawn": "it was withdrawn",
        "large": "lacks its attachments",
        "off": "this channel keeps no content",
    }.items():
        assert cause in refusal(site, id)
    assert shop.content("large").dropped == ["attachments"]
    with pytest.raises(NotFound, match="this channel keeps no content"):
        shop.content("off")
    assert "a.pdf" in site.cli("status", "large", "--reveal").stdout
    site.people.erase(who.id)
    assert site.cli("resend", "shop:large", "--yes").returncode != 0
    assert not [e for _, e in site.stores.content.contents() if who.sms in str(e.notification)]


def test_an_idempotency_key_may_still_end_in_content(site):
    url, key = f"{site.deployment.api_url}/v1/notifications", site.deployment.api_key("keyed")
    headers = {"Authorization": f"Bearer {key}", "Idempotency-Key": "pages/content"}
    body = {"channel": "sms", "recipient": Someone().sms, "body": "Hi"}
    eventually(lambda: httpx.post(url, json=body, headers=headers).is_success, "the new key")
    assert "state" in httpx.get(f"{url}/pages%2Fcontent", headers=headers).json()
    assert "state" in httpx.get(f"{url}/pages/content", headers=headers).json()
    refused = httpx.get(f"{url}/other/content", headers=headers)
    assert refused.status_code == 403 and "lacks the scope content" in refused.json()["detail"]


def test_the_fake_client_has_the_content_once_it_is_sent():
    fake = FakeClient()
    id = fake.send("sms", "+491701234567", body="Hi").id
    with pytest.raises(NotFound):
        fake.content(id)
    fake.set_state(id, "sent")
    assert (fake.content(id).id, fake.content(id).body) == (id, "Hi")


def click(page, name):
    with page.expect_navigation():
        page.locator("main :is(a, button)", has_text=name).first.click()


def search_and_open(page, text):
    """Two clicks."""
    page.goto("/")
    with page.expect_navigation():
        page.get_by_role("searchbox").first.fill(text)
        page.keyboard.press("Enter")
    with page.expect_navigation():
        page.locator("main a[href^='/notifications/']").first.click()


@pytest.mark.parametrize(("size", "as_run"), [(DESK, True), (PHONE, False)])
def test_support_reveals_in_three_clicks_and_resends_in_four(site, browser, size, as_run):
    who = site.someone("sms")
    site.sandbox.script(who.sms, Answer(receipts="undelivered"))
    if as_run:
        id = site.shop.send_to(who.id, "short", CODE, id=who.run).id + ":sms"
    else:
        id = site.shop.send("sms", who.sms, body=f"Code 7 {HOSTILE}", id=who.run).id
    site.until_archived(until_kept(site, id), "undelivered")
    name = "run" if as_run else "sms"
    with watched_page(browser, site.deployment.console_url) as page:
        page.set_viewport_size(size)
        search_and_open(page, who.sms)
        assert "Code 7" not in page.content()
        click(page, "Reveal content")
        expect(page.locator("pre")).to_have_text("Code 7" if as_run else f"Code 7 {HOSTILE}")
        search_and_open(page, who.sms)
        click(page, "Send again")
        click(page, "Continue")
        action = page.locator("main form.card").get_attribute("action")
        click(page, "Yes, send it again")
        expect(page.get_by_role("status")).to_contain_text("queued to be sent again")
        origin = {"Origin": site.deployment.console_url}
        assert page.request.post(action, form={"number": "1"}, headers=origin).ok  # a double click
        eventually(lambda: len(site.accepted(who.sms)) == 2, "the resend")

        page.set_viewport_size(DESK)
        page.goto(f"/notifications/shop:{who.run}")
        check_page(page, f"content-{name}")
        click(page, "Send again")
        click(page, "Continue")
        expect(page.get_by_text("already been sent again once")).to_be_visible()
        check_page(page, f"content-{name}-resend")
        click(page, "Go back")
        click(page, "Go back")
        click(page, ":resend-")
        expect(page.get_by_text("Resend of")).to_be_visible()
        check_page(page, f"content-{name}-resent")
    assert len(site.accepted(who.sms)) == 2
    assert audited(site, id)[:2] == ["reveal", "resend"]


def test_the_values_of_a_providers_template_are_shown_by_name(site, browser):
    values = {"provider_template": "note", "provider_variables": {"text": HOSTILE}}
    site.client.send(sms(id="values", **values))
    with watched_page(browser, site.deployment.console_url) as page:
        page.goto(f"/notifications/{until_kept(site, 'values')}")
        click(page, "Reveal content")
        expect(page.locator("dt:text-is('text') + dd")).to_have_text(HOSTILE)


def test_a_revealed_email_has_its_styles_and_images_but_runs_and_loads_nothing(site, browser):
    with socket.create_server(("127.0.0.1", 0)) as remote, browser.new_context() as context:
        url = f"http://127.0.0.1:{remote.getsockname()[1]}/"
        html = (
            f'<meta http-equiv="refresh" content="0;{url}"><link rel="preconnect" href="{url}">'
            f'<h1 style="color: rgb(1, 2, 3); background: url({url})">Inert</h1><img src="{url}">'
            '<script>document.querySelector("h1").remove()</script><img id="own" src="cid:a.gif">'
            f'<style>@import "{url}";</style><iframe src="{url}"></iframe><a href="{url}">Open</a>'
        )
        image = Attachment.from_bytes("a.gif", GIF, inline=True)
        fields = {"subject": HOSTILE, "html": html, "attachments": (image,)}
        site.client.send(
            Notification(id="html", channel="email", recipient="a@example.com", **fields)
        )
        page = context.new_page()
        page.goto(f"{site.deployment.console_url}/notifications/{until_kept(site, 'html')}")
        click(page, "Reveal content")
        frame = page.frame_locator("iframe")
        expect(frame.get_by_role("heading")).to_have_css("color", "rgb(1, 2, 3)")
        expect(frame.locator("#own")).to_have_js_property("naturalWidth", 1)
        with page.expect_console_message(lambda each: "in a new window" in each.text):
            frame.get_by_role("link").click()
        assert select.select([remote], [], [], 0)[0] == []
        check_page(page, "content-email")


@pytest.mark.parametrize("trouble", ["no archiver", "full queue", "no permission"])
def test_sending_goes_on_whatever_becomes_of_the_copies(deploy, vhost, trouble):
    site = deploy(providers={"sms": PROVIDERS["sms"] + KEEP, "email": None, "webhook": None})
    api, host = f"{site.servers.management_url}/api", vhost.url.rpartition("/")[2]
    if trouble == "full queue":
        policy = {"pattern": r"^notify\.content$", "definition": {"max-length-bytes": 1}}
        httpx.put(f"{api}/policies/{host}/small", json=policy).raise_for_status()
    elif trouble == "no permission":  # those of the previous release
        site.environ["NOTIFY_BROKER_URLS"] = site.worker_url()
        site.environ["NOTIFY_BROKER_CONFIRM_TIMEOUT"] = "2s"
        path = f"{api}/permissions/{host}/worker-{site.prefix}"
        rights = httpx.get(path).text.replace("|content", "")
        httpx.put(path, json=json.loads(rights)).raise_for_status()
    worker, ids = site.worker(), []

    def send_one():
        site.send(message := sms())
        ids.append(site.until_sent(message.id).id)

    if trouble == "no archiver":
        send_one()
    else:
        eventually(lambda: send_one() or "content not kept" in worker.text(), "a dropped copy")
        assert ("is full" if trouble == "full queue" else "ACCESS_REFUSED") in worker.text()
    send_one()
    assert (len(site.sandbox.received()), worker.stop()) == (len(ids), 0)
    if trouble == "no archiver":
        site.archiver()
        with Stores(site.settings) as stores:
            eventually(lambda: len([*stores.content.contents()]) == 2, "both copies")
