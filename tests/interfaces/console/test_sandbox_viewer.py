"""The page that shows what the sandbox received, with real workers."""

import json
import re
import select
import socket
from base64 import b64decode
from contextlib import closing
from pathlib import Path
from uuid import uuid4

import pytest
import requests
from playwright.sync_api import expect

from notify import Attachment, Notification, load_settings
from notify.errors import NotFound
from notify.intake import SendRequest, build
from notify.local.application import enter_urls
from notify.local.viewer.feed import ArrivalFeed
from notify.stores import Stores
from notify.testing.sandbox import Answer, Sandbox, SandboxClient
from notify.testing.sandbox.push import example_device
from tests.support.deployment import PROVIDERS, ROOT, Deployment, sms
from tests.support.link_settings import links_environ
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.web.page_checks import DESK, HOSTILE, PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]
PIXEL = b64decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7")
OWN_NUMBERS = {
    "sms": PROVIDERS["sms"].replace("texts", "own-sms") + 'tenant_values = ["sender"]\n',
    "whatsapp": '[[providers]]\nname = "own-whatsapp"\ntype = "profile"\n'
    'profile = "whatsapp-cloud"\nvalues.language = "en"\nsandbox = "${NOTIFY_SANDBOX_HTTP}"\n'
    'tenant_values = ["phone_number_id"]\n',
}


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    directory = tmp_path_factory.mktemp("viewer")
    push, whatsapp = (
        (ROOT / f"config/channels/optional/{e}.toml").read_text() for e in ("push", "whatsapp")
    )
    environ = links_environ(directory)
    secret = environ["NOTIFY_LINKS_SECRET_FILE"]
    (directory / "signing").write_text("whsec_" + "c2VjcmV0" * 4)
    signed = PROVIDERS["webhook"].replace('"plain"', '"standard-webhooks"')
    providers = {
        "inbox": "\n",
        "push": push[push.index("[[providers]]") :],
        "whatsapp": whatsapp[whatsapp.index("[[providers]]") :],
        "webhook": f'{signed}secrets.secret_file = "{directory}/signing"\n',
    }
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        options = {"providers": providers}
        site = Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)
        with closing(site):
            site.environ |= environ | {
                "NOTIFY_API_LISTEN": site.api_url.removeprefix("http://"),
                "NOTIFY_CONSOLE_LISTEN": site.console_url.removeprefix("http://"),
                "NOTIFY_CONSOLE_LOGIN": "none",
                "NOTIFY_RECEIPTS_URL": f"{site.api_url}/receipts",
                "NOTIFY_RECEIPTS_SECRET_FILE": secret,
            }
            site.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = secret
            for channel, text in OWN_NUMBERS.items():
                with (directory / f"config/channels/{channel}.toml").open("a") as file:
                    file.write(text)
            site.settings = load_settings(environ=site.environ)
            enter_urls(sandbox, site.settings)
            api = site.start("api", "--sandbox-viewer", sandbox.http_url)
            worker = site.start("worker", "normal")
            site.archiver()
            for process in (api, worker):
                site.until_logged(process, '"event":"ready"')
            yield site
            assert "is broken" not in api.text(), api.text()


def arrives(site, page, notification):
    """Sends it while the page is open, and returns the opened message."""
    page.goto(f"/sandbox?kind={notification.channel}")
    site.send(notification)
    message = page.get_by_role("article")
    status = message.get_by_role("link", name="See its status")
    expect(status).to_have_attribute("href", f"/notifications/{notification.id}")
    return message


def test_an_email_is_rendered_with_its_headers_and_attachments(site, page):
    email = Notification(
        channel="email",
        recipient="ada@example.com",
        subject=HOSTILE,
        body="Grüße:\nhttps://example.com/text.",
        html='<h1>Grüße</h1><img alt="Logo" src="cid:logo.gif"><a href="https://example.com/a">A</a>',
        attachments=(
            Attachment.from_bytes("logo.gif", PIXEL, inline=True),
            Attachment.from_bytes("Rechnung ü.txt", b"<script>1</script>"),
        ),
    )
    message = arrives(site, page, email)
    expect(message.get_by_role("heading")).to_have_text(HOSTILE)
    frame = message.frame_locator("iframe")
    expect(frame.get_by_role("heading")).to_have_text("Grüße")
    expect(frame.get_by_role("img")).to_have_attribute("src", re.compile("^data:image/gif"))
    with page.expect_download() as download:
        message.get_by_role("link", name="Rechnung ü.txt").click()
    assert Path(download.value.path()).read_bytes() == b"<script>1</script>"
    for name in ("Text part", "Links (2)", "All headers"):
        message.get_by_text(name).click()
    expect(message.get_by_role("link", name="example.com")).to_have_text(
        ["https://example.com/a", "https://example.com/text"]
    )
    expect(message.locator("pre")).to_have_text(email.body)
    expect(message.get_by_text("Message-ID")).to_be_visible()
    message.get_by_role("link", name="See its status").click()
    expect(page.get_by_role("main")).to_contain_text(email.id)


def test_a_whatsapp_message_shows_its_template_and_can_be_answered(site, page):
    fields = {"provider_template": "hello", "provider_variables": [HOSTILE]}
    message = arrives(
        site, page, Notification(channel="whatsapp", recipient="+491701239999", **fields)
    )
    expect(message).to_contain_text("hello (en_US)")
    expect(message.locator(".bubble")).to_have_text(f"body: {HOSTILE}")
    message.get_by_role("button", name="Reply STOP").click()
    expect(page.get_by_role("main")).to_contain_text("has replied")
    listed = json.loads(site.cli("suppression", "list", "--channel", "whatsapp", "--json").stdout)
    assert [each["reason"] for each in listed] == ["opted_out"]


def test_html_runs_no_script_and_reaches_no_other_host(site, browser):
    with socket.create_server(("127.0.0.1", 0)) as remote, browser.new_context() as context:
        url = f"http://127.0.0.1:{remote.getsockname()[1]}/"
        html = (
            f'<meta http-equiv="refresh" content="0;{url}"><link rel="preconnect" href="{url}">'
            f'<link rel="stylesheet" href="{url}"><style>@import "{url}";</style>'
            f'<h1 style="background: url({url})">Inert</h1><img src="{url}">'
            '<script>document.querySelector("h1").remove()</script>'
            f'<a href="{url}">Open</a><video src="{url}"></video><iframe src="{url}"></iframe>'
        )
        email = Notification(channel="email", recipient="bo@example.com", subject="A", html=html)
        page = context.new_page()
        page.goto(f"{site.console_url}/sandbox?kind=email")
        site.send(email)
        expect(page.frame_locator("iframe").get_by_role("heading")).to_have_text("Inert")
        with page.expect_console_message(lambda each: "in a new window" in each.text):
            page.frame_locator("iframe").get_by_role("link").click()
        expect(page.frame_locator("iframe").get_by_role("heading")).to_have_text("Inert")
        # The same holds if the frame's address is opened by itself.
        page.goto(site.console_url + page.locator("iframe").get_attribute("src"))
        expect(page.get_by_role("heading")).to_have_text("Inert")
        assert select.select([remote], [], [], 0)[0] == []


def test_an_sms_has_its_segments_and_a_button_replies_stop(site, page):
    text = sms("Ж" * 71, recipient="+491701230049")
    message = arrives(site, page, text)
    expect(message).to_contain_text(re.compile(r"Segments\s*2\s*Encoding\s*UCS-2, because of Ж"))
    with Stores(site.settings) as stores:
        message.get_by_role("button", name="Reply STOP").click()
        expect(page.get_by_role("status")).to_contain_text("has replied")
        eventually(lambda: stores.suppressions.get("sms", text.recipient), "the opt-out")
        check_page(page, "sandbox-sms")
        with page.expect_event("load"):
            message.get_by_role("button", name="Reply START").click()
        eventually(lambda: not stores.suppressions.get("sms", text.recipient), "the opt-in")
        message.get_by_role("textbox", name="Reply").fill("Please stop texting me")
        message.get_by_role("button", name="Send reply").click()
        eventually(lambda: stores.suppressions.get("sms", text.recipient), "the typed opt-out")


@pytest.mark.parametrize(("channel", "name"), [("sms", "sender"), ("whatsapp", "phone_number_id")])
def test_a_reply_goes_to_the_tenant_whose_message_is_open(site, page, channel, name):
    number = "+491701230050"
    for tenant in "12":
        site.cli("tenant", "set", tenant)
        value = f"--value={name}=1202555010{tenant}"
        assert not site.cli("tenant", "account", "set", tenant, f"own-{channel}", value).returncode
        fields = {"channel": channel, "recipient": number, "body": f"From clinic {tenant}"}
        sent = build(SendRequest(tenant=tenant, **fields))
        expect(arrives(site, page, sent)).to_contain_text(f"1202555010{tenant}")
    page.get_by_role("link", name="From clinic 1").click()
    expect(page.get_by_role("article")).to_contain_text("12025550101")
    page.get_by_role("button", name="Reply STOP").click()
    expect(page.get_by_role("main")).to_contain_text("has replied")
    page.goto(f"/suppressions?channel={channel}")
    expect(page.get_by_role("main")).to_contain_text("Everything of tenant 1")
    eventually(lambda: "delivered" in site.cli("status", sent.id).stdout, "the receipt")
    site.cli("suppression", "remove", channel, number)
    page.goto("/tenants/1")
    check_page(page, "tenant-accounts")


def test_a_link_in_an_sms_can_be_opened(site, page):
    text = sms(f"{HOSTILE} Confirm: https://example.com/p/a.b/acknowledge. Thanks")
    bubble = arrives(site, page, text).locator(".bubble")
    expect(bubble).to_have_text(text.body)
    link = bubble.get_by_role("link")
    expect(link).to_have_attribute("href", "https://example.com/p/a.b/acknowledge")
    page.get_by_role("link", name="Confirm: https").click()
    check_page(page, "sandbox-link")


def test_a_message_from_before_a_restart_is_not_taken_for_a_new_one():
    numbers = []
    for recipient in ("+491701230105", "+491701230999"):
        with Sandbox() as sandbox:
            body = {"to": recipient, "text": "Hi", "id": "n-1"}
            assert requests.post(f"{sandbox.http_url}/sms", json=body, timeout=30).ok
            feed = ArrivalFeed(SandboxClient(sandbox.http_url))
            numbers += [each.number for each in feed.newest_first()]
            assert feed.get(numbers[-1]).recipient == recipient
            if len(numbers) == 2:
                with pytest.raises(NotFound):
                    feed.get(numbers[0])


def test_a_push_and_a_signed_webhook(site, page):
    push = Notification(channel="push", recipient=example_device("ios"), subject="Hi", body=HOSTILE)
    expect(arrives(site, page, push).locator(".banner")).to_contain_text(HOSTILE)
    check_page(page, "sandbox-push")
    url = f"{site.sandbox.http_url}/hook/shop"
    message = arrives(site, page, Notification(channel="webhook", recipient=url, data={"order": 7}))
    (received,) = site.sandbox.received("/hook/shop")
    expect(message).to_contain_text('"order": 7')
    expect(message.get_by_text(received.headers["webhook-signature"]).first).to_be_visible()
    check_page(page, "sandbox-webhook")


def test_a_chosen_message_stays_open_while_others_arrive(site, page):
    site.sandbox.script("+491701230400", Answer(status=400))
    message = arrives(site, page, sms("The first", recipient="+491701230400"))
    expect(message).to_contain_text(re.compile(r"Refused with\s*400"))
    page.set_viewport_size(PHONE)
    page.get_by_role("link", name="The first").click()
    expect(message).to_be_visible()
    page.set_viewport_size(DESK)
    site.send(sms("The second"))
    expect(page.get_by_role("link", name="The second")).to_be_visible()
    expect(page.get_by_role("link", name="The first")).to_have_attribute("aria-current", "true")
    expect(message).to_contain_text("The first")


def test_a_persons_inbox_is_in_the_real_element(site, page):
    page.goto("/sandbox?kind=sms")
    page.get_by_role("link", name="Inbox").click()
    page.get_by_label("The person’s id").fill("org/7 ü")
    page.keyboard.press("Enter")
    expect(page.get_by_text("No notifications yet")).to_be_visible()
    site.send(Notification(id="item-1", channel="inbox", recipient="org/7 ü", body="Hello"))
    page.get_by_role("button", name="Mark as read").click(timeout=25_000)
    expect(page.locator("notify-inbox [part~=unread]")).to_have_count(0)
    check_page(page, "sandbox-inbox")
    page.get_by_role("link", name="item-1").click()
    expect(page.get_by_role("main")).to_contain_text("item-1")


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/sandbox?show=9999", 404),
        ("/sandbox?kind=fax", 400),
        ("/sandbox/9999/html", 404),
        ("/sandbox/inbox?person=..", 400),
        ("/sandbox/inbox?person=ada&tenant=a+b", 400),
        ("/sandbox/api/p/forged/inbox", 403),
    ],
)
def test_what_does_not_exist_is_refused(http, path, status):
    assert http.get(path).status_code == status


def test_the_empty_start_page_leads_only_operators_to_the_sandbox(deployment, http):
    deployment.environ |= {
        "NOTIFY_API_LISTEN": deployment.api_url.removeprefix("http://"),
        "NOTIFY_CONSOLE_LISTEN": deployment.console_url.removeprefix("http://"),
    }
    with (Path(deployment.environ["NOTIFY_CONFIG"]) / "notify.toml").open("a") as file:
        file.write(
            '\n[console]\nlogin = "proxy"\ntrusted_proxies = ["127.0.0.1/32"]\n'
            'groups = { supports = "support", operators = "operator" }\n'
        )
    api = deployment.start("api", "--sandbox-viewer", deployment.sandbox.http_url)
    deployment.until_logged(api, '"event":"ready"')
    for group, links in (("supports", 0), ("operators", 2)):  # in the menu, and in the text
        headers = {"X-Forwarded-User": "ann", "X-Forwarded-Groups": group}
        start = http.get(deployment.console_url, headers=headers).text
        assert "var/up/env" in start and "notify send email" in start
        assert start.count('href="/sandbox"') == links


def test_an_ordinary_api_has_no_viewer_even_with_a_sandbox(deployment, http):
    deployment.api(console=True)
    assert 'href="/sandbox"' in http.get("/").text
    start = http.get(deployment.console_url).text
    assert "notify send email YOUR_ADDRESS" in start
    assert 'href="/sandbox"' not in start and "var/up/env" not in start
    for path in ("sandbox", "sandbox/inbox", "sandbox/api/p/inbox.js"):
        assert http.get(f"{deployment.console_url}/{path}").status_code == 404
