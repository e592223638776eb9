"""Providers on one vendor account share a URL for receipts and replies, with real processes."""

import json
from contextlib import closing
from uuid import uuid4

import pytest
import requests

from notify.config import load_settings
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment, sms
from tests.support.providers.replying import SECRET, url_of
from tests.support.providers.vendor_api import running_vendor
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PROVIDER = """
[[providers]]
name = "{name}"
type = "profile"
profile = "{profile}"
values = {{ {values} }}
secrets.{secret}_file = "secret"
applications = ["{name}"]
replies_callback = "{name}"
{account}
"""
# By profile: its secret, its values, and what tells the first provider from the second.
ACCOUNTS = {
    "vonage": ("api_secret", 'api = "{api}", key = "k", sender = "{own}"', "+1202555010"),
    "generic-http": ("token", 'url = "{api}", sender = "{own}"', "5500"),
    "whatsapp": ("token", 'api = "{api}", phone_number_id = "{own}", language = "en"', "10654"),
    "aliyun": ("secret", 'api = "{api}", key_id = "k", sign_name = "{own}"', "Sign"),
    "tencent": ("secret", 'api = "{api}", key_id = "k", app = "1", sign_name = "{own}"', "Sign"),
}
# The others are inferred.
STATED = {"generic-http": 'vendor_account = "gateway"'}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """Each profile has the providers ``PROFILE-1`` and ``PROFILE-2``. ``other`` is on its own."""
    directory = tmp_path_factory.mktemp("accounts")
    with (
        Sandbox() as sandbox,
        running_vendor() as vendor,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        providers = [(f"{e}-{n}", e, STATED.get(e, ""), n) for e in ACCOUNTS for n in (1, 2)]
        providers.append(("other", "vonage", "", 3))
        tables, callbacks = ["[queues.normal]\nnice = 0\n"], []
        for name, profile, account, n in providers:
            secret, values, own = ACCOUNTS[profile]
            fields = {"name": name, "profile": profile, "account": account, "secret": secret}
            values = values.format(api=vendor.url, own=f"{own}{n}")
            if name == "other":
                values = values.replace('key = "k"', 'key = "another"')
            tables.append(PROVIDER.format(values=values, **fields))
            url = f"{sandbox.http_url}/hook/{name}"
            callbacks.append(f'[{name}]\nurl = "{url}"\nsecret_file = "secret"\nevents = []\n')
        config = directory / "config"
        (config / "secrets").mkdir()
        (config / "secrets/secret").write_text(SECRET)
        (config / "channels/sms.toml").write_text("".join(tables))
        (config / "callbacks.toml").write_text("".join(callbacks))
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = "secret"
        site.settings = load_settings(environ=site.environ)
        vendor.answers(200, {"messages": [{"status": "0", "message-id": "m1"}]})
        site.declare()
        site.start("worker", "normal")
        site.archiver()
        site.api()
        yield site


def send(site, provider, number="+491701234567"):
    site.send(text := sms(recipient=number, id=f"{provider}:{uuid4().hex}"))
    assert site.until_sent(text.id).provider == provider
    return text.id


def post(url, body):
    assert requests.post(url, json=body, timeout=60).ok


def report(site, provider, id, status="delivered", code="0"):
    fields = {"client-ref": id, "messageId": "m1", "status": status, "err-code": code}
    post(url_of(site, provider), fields)


def state(site, id):
    return json.loads(site.cli("status", id, "--json").stdout)["state"]


def test_a_url_is_believed_about_its_own_account_only(site):
    foreign, own = send(site, "other"), send(site, "vonage-2")
    report(site, "vonage-1", foreign)
    report(site, "other", own, "failed", "1")
    report(site, "vonage-1", own)
    eventually(lambda: state(site, own) == "delivered", "the receipt")
    assert "receipt from vonage-2" in site.cli("status", own).stdout
    assert state(site, foreign) == "sent"


def test_an_opt_out_of_the_second_provider_suppresses(site):
    id = send(site, "vonage-2", "+491701234999")
    report(site, "vonage-1", id, "failed", "9")
    listed = ("suppression", "list", "--json")
    eventually(lambda: "vonage-2" in site.cli(*listed).stdout, "the suppression")
    assert state(site, id) == "undelivered"


def test_the_url_of_one_notification_speaks_only_for_its_provider(site):
    first, second = send(site, "generic-http-2"), send(site, "generic-http-2")
    post(url_of(site, "generic-http-1", "sms", first, "1"), {"status": "delivered"})
    post(url_of(site, "generic-http-2", "sms", second, "1"), {"status": "delivered"})
    eventually(lambda: state(site, second) == "delivered", "the later receipt")
    assert state(site, first) == "sent"


def reply(profile, to, text):
    sender = "8613800138000"
    message = {"id": text, "from": sender, "type": "text", "text": {"body": text}}
    value = {"metadata": {"phone_number_id": to}, "messages": [message]}
    return {
        "vonage": {"messageId": text, "msisdn": sender, "to": to, "text": text},
        "whatsapp": {"entry": [{"changes": [{"value": value}]}]},
        "aliyun": [{"phone_number": sender[2:], "sign_name": to, "content": text}],
        "tencent": {"mobile": sender[2:], "nationcode": "86", "sign": to, "text": text},
    }[profile]


def until_forwarded(site, text):
    """Returns the application that has got the reply, and the event."""
    (hook,) = eventually(
        lambda: [e for e in site.sandbox.received() if text in e.body], "the reply"
    )
    return hook.recipient.removeprefix("/hook/"), json.loads(hook.body)["data"]


@pytest.mark.parametrize(
    ("profile", "to", "expected"),
    [
        ("vonage", "12025550102", "vonage-2"),
        ("vonage", "12025550101", "vonage-1"),
        pytest.param("vonage", "12025550103", "vonage-1", id="another account's number"),
        ("whatsapp", "106542", "whatsapp-2"),
        ("aliyun", "【Sign2】", "aliyun-2"),
        ("tencent", "Sign2", "tencent-2"),
        ("tencent", "", "tencent-1"),
    ],
)
def test_a_reply_goes_to_the_provider_that_was_written_to(site, profile, to, expected):
    text = uuid4().hex
    post(url_of(site, f"{profile}-1"), reply(profile, to, text))
    application, event = until_forwarded(site, text)
    assert (application, event["provider"]) == (expected, expected)
