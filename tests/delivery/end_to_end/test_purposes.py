"""Two streams at Postmark, and two SMS numbers with their own replies, with real processes."""

import json
from contextlib import closing
from uuid import uuid4

import pytest
import requests
from notify_client import verify_callback

from notify.config import load_settings
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment, sms
from tests.support.providers.replying import SECRET, url_of
from tests.support.providers.vendor_api import running_vendor
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

STREAM = """
[[providers]]
name = "{0}"
type = "profile"
profile = "postmark-api"
values = {{ api = "{1}", sender = "shop@example.com", stream = "{0}" }}
secrets.server_token_file = "secret"
"""
NUMBER = """
[[providers]]
name = "{0}"
type = "profile"
profile = "generic-http"
values.url = "${{NOTIFY_SANDBOX_HTTP}}/sms"
replies_callback = "{0}"
"""
APPLICATIONS = ("shop", "clinic")


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("purposes")
    with (
        Sandbox() as sandbox,
        running_vendor() as postmark,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        streams = "".join(STREAM.format(each, postmark.url) for each in ("outbound", "broadcast"))
        numbers = "".join(map(NUMBER.format, APPLICATIONS))
        eager = "[queues.normal]\nnice = 0\n"
        for name, text in {
            "secrets/secret": SECRET,
            "categories.toml": '[news]\ntitle = "News"\nrequired = true\n',
            "templates/letter/workflow.toml": 'category = "news"\n[[steps]]\nsend = ["email"]\n',
            "templates/letter/subject.txt": "News",
            "templates/letter/text.txt": "News",
            "templates/letter/template.toml": 'description = "News"\n',
            "channels/person.toml": eager,
            "channels/email.toml": f'{eager}{streams}categories = ["news"]\n'
            'limits = { quota = "2/d", urgent_share = 0 }\n',
            "channels/sms.toml": f'{eager}{numbers}applications = ["clinic"]\n',
            "callbacks.toml": "".join(
                f'[{name}]\nurl = "{sandbox.http_url}/hook/{name}"\nsecret_file = "secret"\n'
                "events = []\n"
                for name in APPLICATIONS
            ),
        }.items():
            path = directory / "config" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = "secret"
        assert (checked := site.cli("config", "check")).returncode == 0, checked.stderr
        site.settings, site.postmark = load_settings(environ=site.environ), postmark
        scopes = ("--scope", "send", "--scope", "read", "--scope", "people")
        site.keys = {name: site.api_key(name, *scopes, "--callback", name) for name in APPLICATIONS}
        site.declare()
        site.start("worker", "normal")
        site.archiver()
        site.api()
        yield site


def call(site, application, method, path="", **body):
    url, key = f"{site.api_url}/v1/notifications{path}", site.keys[application]
    headers = {"Authorization": f"Bearer {key}"}
    response = requests.request(method, url, json=body or None, headers=headers, timeout=60)
    assert response.ok, response.text
    return response.json()


def test_a_campaign_uses_its_own_stream_even_when_that_has_no_room(site):
    site.postmark.answers(200, {"ErrorCode": 0, "MessageID": "m1"})
    code = {"channel": "email", "recipient": "ada@example.com", "subject": "Hi", "body": "Hi"}
    news = code | {"labels": {"notify.category": "news"}}
    run = {"channel": "person", "recipient": "ada", "template": "letter"}
    run["to"] = {"email": "ada@example.com"}
    site.until_sent(call(site, "shop", "POST", **news)["id"])
    site.until_sent(call(site, "shop", "POST", **run)["id"] + ":email")
    waiting = [call(site, "shop", "POST", **each)["id"] for each in (news, run)]
    site.until_sent(call(site, "shop", "POST", **code)["id"])
    streams = [each.json["MessageStream"] for each in site.postmark.seen]
    assert streams == ["broadcast", "broadcast", "outbound"]

    site.until_settled(waiting[1])
    for id in waiting:
        assert "broadcast: quota 2/d reached" in call(site, "shop", "GET", f"/{id}")["explanation"]
        assert "Command: notify providers" in site.cli("status", id).stdout
    assert "email broadcast: quota 2/d reached" in site.cli("status", "unrecorded").stdout
    rows = json.loads(site.cli("providers", "--json").stdout)
    assert any("only for the category news" in each["notes"] for each in rows)


def test_each_number_has_its_own_replies_but_a_stop_covers_both(site):
    number, sent = "+491701234567", {}
    for name in APPLICATIONS:
        sent[name] = call(site, name, "POST", channel="sms", recipient=number, body="Hi")["id"]
        assert site.until_sent(sent[name]).provider == name
    for name, text in (("shop", "Thanks"), ("clinic", "STOP")):
        reply = {"type": "reply", "id": name, "from": number, "text": text}
        assert requests.post(url_of(site, name), json=reply, timeout=60).ok
        (post,) = eventually(lambda name=name: site.sandbox.received(f"/hook/{name}"), "the reply")
        event = verify_callback(post.body.encode(), post.headers, SECRET)
        assert (event.text, event.in_reply_to) == (text, sent[name])
    site.send(later := sms(recipient=number, id="shop:later"))
    assert site.until_settled(later.id).attempts[0]["reason"] == "suppressed"
