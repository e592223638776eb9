"""From a vendor's event, a reply or an API call to what is sent, with real processes."""

import json
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count
from uuid import uuid4

import pytest
import requests
from notify_client import verify_callback

from notify.config import load_settings
from notify.core.directory.replies import Reply, encode_reply
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState, encode_receipt
from notify.core.notification import Notification
from notify.operations.api_keys import create_key
from notify.stores import Stores
from notify.stores.archive.actions import list_actions
from notify.stores.broker.topology import RECEIPTS
from notify.testing.sandbox import Sandbox, SandboxClient
from tests.support.deployment import Deployment, sms
from tests.support.providers.replying import (
    SECRET,
    TELNYX,
    VENDORS,
    plivo,
    telnyx,
    twilio,
    url_of,
    vonage,
)
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

KEYS = {
    "crm": {"scopes": ["suppress", "suppressions"]},
    "old": {"scopes": ["send", "read", "reveal", "suppress", "people"]},
    "mailer": {"scopes": ["suppressions"], "channels": ["email"]},
    "trial": {"scopes": ["suppressions"], "test": True},
}
NEWS = '[news]\ntitle = "News"\n'
CAMPAIGNS = """
[[providers]]
name = "campaigns"
type = "profile"
profile = "generic-http"
values.url = "${NOTIFY_SANDBOX_HTTP}/sms"
categories = ["news"]
stop_scope = "optional"
limits.rate = "100/s"
"""
_numbers = count(491701230000)


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("opt-outs")
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        config = directory / "config"
        (config / "secrets").mkdir(exist_ok=True)
        callbacks = "".join(
            f'[{name}]\nurl = "{sandbox.http_url}/hook/{name}"\nsecret_file = "secret"\n{events}\n'
            for name, events in (
                ("shop", 'events = ["opted_out"]'),
                ("blog", 'events = ["opted_out"]'),
                ("plain", ""),
            )
        )
        for name, text in {
            "secrets/secret": SECRET,
            "secrets/telnyx": TELNYX.key,
            "notify.toml": f'[receipts]\nurl = "{site.api_url}/receipts"\nsecret_file = "secret"\n',
            "categories.toml": '[account]\ntitle = "Account"\nrequired = true\n' + NEWS,
            "callbacks.toml": callbacks,
            "channels/sms.toml": VENDORS + CAMPAIGNS,
            "channels/email.toml": 'receipts = "postmark"\n',
        }.items():
            with (config / name).open("a") as file:
                file.write(text)
        site.keys = {name: create_key(config, name=name, **more)[1] for name, more in KEYS.items()}
        site.settings = load_settings(environ=site.environ)
        assert not site.settings.problems
        for kind in ("normal", "urgent"):
            site.start("worker", kind)
        site.archiver()
        site.api()
        # A reply must go through the provider of the SMS, and not through the first.
        sandbox.post_replies_to(url_of(site, "twilio"), url_of(site, "texts"))
        with Stores(site.settings) as site.stores:
            yield site


@pytest.fixture
def number():
    return f"+{next(_numbers)}"


def email(address, **values):
    return Notification(channel="email", recipient=address, subject="Hi", body="Hi", **values)


def result(site, notification):
    site.send(notification)
    record = site.until_settled(notification.id)
    return record.attempts[-1]["reason"] if record.state == "dead" else record.state


def archived(site, notification):
    assert result(site, notification) == "sent"
    eventually(lambda: site.stores.records.get(notification.id), "its record")
    return notification.id


def opt_outs(site, application, id):
    posts = site.sandbox.received(f"/hook/{application}")
    events = [verify_callback(each.body.encode(), each.headers, SECRET) for each in posts]
    return [each.reason for each in events if (each.id, each.state) == (id, "opted_out")]


def postmark(site, id, address, kind):
    event = {"Type": kind, "Email": address, "Metadata": {"notify-id": id, "notify-generation": 1}}
    provider = site.settings.channel("email").providers[0].name
    assert requests.post(url_of(site, provider, "email"), json=event, timeout=30).status_code == 200


def test_an_email_withheld_for_an_earlier_complaint_is_undelivered_and_reported(site):
    id, now = archived(site, email("cy@example.com", callback="shop")), datetime.now(UTC)
    receipt = DeliveryReceipt(
        channel="email",
        provider=site.settings.channel("email").providers[0].name,
        state=ReceiptState.OPTED_OUT,
        reason="recipient_refused",
        at=now,
        received_at=now,
        id=id,
    )
    site.stores.publisher.publish(RECEIPTS, encode_receipt(receipt))
    assert eventually(lambda: opt_outs(site, "shop", id), "the callback") == ["complaint"]
    assert [each.state for each in site.stores.records.get(id)] == ["undelivered"]
    assert site.stores.suppressions.get("email", "cy@example.com").protected


@pytest.mark.promise
def test_an_unsubscribe_spares_urgent_and_required_email_and_a_complaint_does_not(site):
    ada = "ada@example.com"
    id = archived(site, email(ada, callback="shop"))
    postmark(site, id, ada, "Unsubscribe")
    assert eventually(lambda: opt_outs(site, "shop", id), "the callback") == ["unsubscribe"]

    def results():
        kinds = {}, {"priority": "bulk"}, {"priority": "urgent"}
        required = {"labels": {"notify.category": "account"}}
        return [result(site, email(ada, **each)) for each in (*kinds, required)]

    assert results() == ["suppressed", "suppressed", "sent", "sent"]
    for priority, left_out in (("normal", True), ("urgent", False)):
        id_with_copy = archived(site, email("bo@example.com", cc=[ada], priority=priority))
        assert ("left out" in site.cli("status", id_with_copy).stdout) is left_out

    postmark(site, id, ada, "SpamComplaint")
    eventually(lambda: opt_outs(site, "shop", id) == ["unsubscribe", "complaint"], "the callback")
    assert results() == ["suppressed"] * 4
    assert opt_outs(site, "blog", id) == []
    assert site.cli("status", id).returncode == 0


@pytest.mark.promise
def test_stop_stops_every_sms_is_reported_to_the_last_sender_and_start_undoes_it(site, number):
    earlier = archived(site, sms(recipient=number, callback="blog"))
    last = archived(site, sms(recipient=number, callback="shop"))
    phone = SandboxClient(site.sandbox.http_url)
    phone.reply(number, "Please stop by tomorrow")
    assert site.stores.suppressions.get("sms", number) is None
    phone.reply(number, " Stop\n")
    assert result(site, sms(recipient=number, priority="urgent")) == "suppressed"
    assert eventually(lambda: opt_outs(site, "shop", last), "the callback") == ["stop"]
    assert opt_outs(site, "blog", earlier) == []

    phone.reply(number, "start")
    assert result(site, sms(recipient=number)) == "sent"
    changes = json.loads(site.cli("suppression", "history", "sms", number, "--json").stdout)
    assert [each["by"] for each in changes] == ["texts", "recipient (START)"]
    logs = "".join(each.text() for each in site.processes)
    assert "tomorrow" not in logs
    assert number not in logs
    assert "notify.replies" not in site.cli("queues").stdout


@pytest.mark.promise
def test_a_stop_to_the_campaigns_number_spares_login_codes_and_outlasts_another_start(site, number):
    def reply(provider, text):
        body = {"type": "reply", "id": uuid4().hex, "from": number, "text": text}
        assert requests.post(url_of(site, provider), json=body, timeout=30).status_code == 200

    def results():
        kinds = {"priority": "urgent"}, {}, {"priority": "urgent", "labels": news}, {"labels": news}
        return [result(site, sms(recipient=number, **each)) for each in kinds]

    news = {"notify.category": "news"}
    reply("campaigns", "STOP")
    reply("texts", "START")
    assert results() == ["sent", "suppressed", "suppressed", "suppressed"]
    assert "is suppressed for optional messages" in site.cli("find", number).stdout
    reply("texts", "STOP")
    code = sms(recipient=number, priority="urgent")
    assert result(site, code) == "suppressed"
    reply("texts", "START")
    advice = "it can be replayed"
    eventually(lambda: advice in site.cli("dead", "show", code.id).stdout, "the advice")
    reply("campaigns", "START")
    assert results() == ["sent"] * 4


def test_the_opt_out_callback_is_off_by_default(site, number):
    id = archived(site, sms(recipient=number, callback="plain"))
    site.sandbox.reply(number, "STOP")
    # Replies and callbacks are handled in order, so this one is reported after the first.
    other = f"+{next(_numbers)}"
    later = archived(site, sms(recipient=other, callback="shop"))
    site.sandbox.reply(other, "STOP")
    eventually(lambda: opt_outs(site, "shop", later), "the later callback")
    assert opt_outs(site, "plain", id) == []


@pytest.mark.parametrize("vendor", [telnyx, plivo])
def test_start_lifts_the_opt_out_that_the_provider_has_reported(site, number, vendor):
    suppressions, comment = site.stores.suppressions, "the recipient has opted out with STOP"
    suppressions.add("sms", number, reason="recipient_refused", source=vendor.__name__, by=comment)
    assert vendor(site, number, "START").status_code == 200
    assert suppressions.get("sms", number) is None
    assert vendor(site, number, "Stop").status_code == 200
    assert suppressions.get("sms", number).protected


@pytest.mark.parametrize(
    ("text", "stops"),
    [
        *((each, True) for each in ("Stop.", "STOP!", "STOP ALL", "OPT-OUT", "ARRET", "Arrêt")),
        *((each, True) for each in ('"stop"', "stop 🛑", "ＳＴＯＰ", "stop\u200b", "stop ❤️")),
        *((each, False) for each in ("Please don't stop", "Bus stop", "stopped", "?", "stop2")),
    ],
)
def test_punctuation_and_accents_do_not_matter_and_a_sentence_is_no_keyword(
    site, number, text, stops
):
    assert vonage(site, number, text).status_code == 200
    assert (site.stores.suppressions.get("sms", number) is not None) == stops


@pytest.mark.parametrize("vendor", [twilio, vonage])
def test_replies_that_a_vendors_own_package_has_signed(site, number, vendor):
    def suppressed_after(text, status=200, **values):
        response = vendor(site, number, text, **values)
        # Twilio would send plain text to the recipient as an SMS.
        is_twiml = vendor is twilio and status == 200
        assert (response.status_code, response.text) == (status, "<Response/>" if is_twiml else "")
        assert response.headers.get("Content-Type", "").startswith("text/xml") is is_twiml
        return site.stores.suppressions.get("sms", number) is not None

    assert not suppressed_after("STOP", 403, secret="forged")
    assert not suppressed_after("Grüße & don't stop = 😎")
    assert suppressed_after("opt  out")
    assert suppressed_after("START", 403, secret="forged")
    assert not suppressed_after("Start")
    if vendor is twilio:
        assert suppressed_after("Arrêt", OptOutType="STOP")
    else:
        assert not suppressed_after("end", concat="true")


@pytest.mark.parametrize("sender", ["12345x", "", None, ["+491701234567"], "+49\ud800"])
def test_a_reply_without_a_number_is_dropped(site, sender):
    before = site.stores.suppressions.count("sms")
    body = {"type": "reply", "from": sender, "text": "STOP"}
    assert requests.post(url_of(site, "texts"), json=body, timeout=30).status_code in (200, 400)
    assert site.stores.suppressions.count("sms") == before


def test_the_url_of_one_notification_takes_no_replies(site, number):
    body = {"type": "reply", "from": number, "text": "STOP"}
    url = url_of(site, "texts", "sms", "order-7", "1")
    assert requests.post(url, json=body, timeout=30).status_code == 200
    assert site.stores.suppressions.get("sms", number) is None


def test_suppressions_are_masked_need_their_own_scope_and_removals_are_audited(site, number):
    def call(key, method, path="", **more):
        headers = {"Authorization": f"Bearer {site.keys[key]}"}
        url = f"{site.api_url}/v1/suppressions{path}"
        return requests.request(method, url, headers=headers, timeout=30, **more)

    wanted = {"channel": "sms", "recipient": number}
    assert call("old", "POST", json=wanted | {"scope": "some"}).status_code == 422
    assert call("old", "POST", json=wanted).status_code == 201
    stored = site.stores.suppressions.get("sms", number)
    listed = call("crm", "GET")
    assert number not in listed.text
    assert stored.recipient_key[:12] not in listed.text
    path = f"/{listed.json()['suppressions'][0]['id']}"

    assert call("old", "GET").status_code == 403
    assert call("old", "POST", "/search", json=wanted).status_code == 403
    assert call("mailer", "POST", "/search", json=wanted).status_code == 403
    assert '"sms"' not in call("mailer", "GET").text
    assert call("trial", "GET").json() == {"suppressions": [], "next": None}
    for bad in ("/sms-", "/sms-٣", f"/sms-{'9' * 5000}", "/fax-1", f"{path}0"):
        assert call("crm", "DELETE", bad).status_code == 404
    keys = "old", "mailer", "trial", "crm", "crm"
    assert [call(key, "DELETE", path).status_code for key in keys] == [403, 404, 404, 204, 404]

    (entry,), _ = list_actions(site.stores.database, limit=1, actor="api:")
    assert (entry.actor, entry.action) == ("api:crm", "suppression remove")
    assert number not in entry.subject
    changes = json.loads(site.cli("suppression", "history", "sms", number, "--json").stdout)
    assert [each["by"] for each in changes] == ["api:old", "api:crm"]


def test_a_reply_that_redis_did_not_take_from_the_api_is_applied_by_the_archiver(site, number):
    stop = {"sender": number, "keyword": "STOP", "stop": True, "identity": "1"}
    message = encode_reply(Reply(channel="sms", provider="texts", at=datetime.now(UTC), **stop))
    for each in (replace(message, body=b'{"v": 1, "at": 7}'), message):
        site.stores.publisher.publish(RECEIPTS, each)
    assert eventually(lambda: site.stores.suppressions.get("sms", number), "the STOP").protected
