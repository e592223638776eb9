"""From a vendor's inbound SMS to the application's callback, with real processes."""

import json
import shutil
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count
from uuid import uuid4

import pytest
import requests
from notify_client import ReplyEvent, verify_callback
from notify_client.testing import FakeClient

from notify.config import load_settings
from notify.config.load import load_before_adding_callback
from notify.core.directory.replies import ReplyText, encode_reply
from notify.core.lifecycle.callbacks import reply_callback_for
from notify.core.lifecycle.receipts import encode_receipt
from notify.formats.recipients import hash_recipient
from notify.maintenance.doctor import rabbitmq
from notify.stores import Stores
from notify.stores.archive.records import RecordFilter
from notify.stores.broker.queues import count_queues
from notify.stores.broker.topology import RECEIPTS, REPLIES
from notify.testing.sandbox import Answer, Sandbox, SandboxClient
from notify.web.api.callback_schema import SmsReply, SmsReplyBody
from tests.support.deployment import ROOT, Deployment, sms
from tests.support.providers.receipt_values import receipt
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

SETTING = 'replies_callback = "desk"\n'
GATEWAY = """
[[providers]]
name = "{}"
type = "profile"
profile = "generic-http"
countries = ["+352"]
values.url = "${{NOTIFY_SANDBOX_HTTP}}/sms"
"""
FAILING = {"refusing": 410, "busy": 500}
_numbers = count(491701240000)


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("replies")
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        (directory / "config/secrets").mkdir(exist_ok=True)
        providers = SETTING + 'replies_routed_to = ["clinic"]\n'
        providers += VENDORS.replace("countries", SETTING + "countries")
        for name, status in FAILING.items():
            providers += GATEWAY.format(name) + SETTING.replace("desk", name)
            sandbox.script(f"/hook/{name}", *[Answer(status=status, body="what is gout?")] * 50)
        for name, text in {
            "secrets/secret": SECRET,
            "secrets/telnyx": TELNYX.key,
            "notify.toml": f'[receipts]\nurl = "{site.api_url}/receipts"\nsecret_file = "secret"\n',
            "channels/sms.toml": providers + GATEWAY.format("silent"),
            "callbacks.toml": "".join(
                f'[{name}]\nurl = "{sandbox.http_url}/hook/{name}"\nsecret_file = "secret"\n'
                "events = []\n"
                for name in ("desk", "clinic", *FAILING)
            ),
        }.items():
            with (directory / "config" / name).open("a") as file:
                file.write(text)
        site.settings = load_settings(environ=site.environ)
        assert not site.settings.problems
        site.declare()
        site.start("worker", "normal")
        site.archiving = site.archiver()
        site.api()
        with Stores(site.settings) as site.stores:
            yield site


@pytest.fixture
def number():
    return f"+{next(_numbers)}"


def gateway(site, sender, text, provider="texts", **more):
    body = {"type": "reply", "id": uuid4().hex, "from": sender, "text": text} | more
    return requests.post(url_of(site, provider), json=body, timeout=30)


def events(site, number, at_least=1, callback="desk"):
    def found():
        posts = site.sandbox.received(f"/hook/{callback}")
        verified = (verify_callback(each.body.encode(), each.headers, SECRET) for each in posts)
        return [each for each in verified if each.sender == number]

    eventually(lambda: len(found()) >= at_least, "the callbacks")
    return found()


def sent(site, number, **fields):
    site.send(notification := sms(recipient=number, **fields))
    site.until_sent(notification.id)
    return notification.id


def erase(site, number):
    erased = site.cli("privacy", "erase", number, "--yes")
    assert erased.returncode == 0, erased.stdout + erased.stderr


def archive_bytes(site):
    return b"".join(each.read_bytes() for each in site.directory.glob("archive.sqlite3*"))


@contextmanager
def without_archiver(site):
    site.archiving.stop()
    try:
        yield
    finally:
        site.archiving = site.archiver()


# How a vendor posts a reply, and the field with its id. test_reply_formats.py has all profiles.
POSTERS = {
    "generic-http": (gateway, "id"),
    "plivo": (plivo, "MessageUUID"),
    "telnyx": (telnyx, "id"),
    "twilio": (twilio, "MessageSid"),
    "vonage": (vonage, "messageId"),
}


@pytest.mark.parametrize("profile", POSTERS)
def test_a_reply_arrives_once_with_its_text_and_its_effect(site, number, profile):
    (post, id), other = POSTERS[profile], f"+{next(_numbers)}"
    text = "Ja, Grüße & <b>1+1=2</b>\n{{ 😎 }}"
    for sender in (number, number, other):
        response = post(site, sender, text, **{id: "same"})
        assert (response.status_code, response.text) == (
            200,
            "<Response/>" if post is twilio else "",
        )
    first = events(site, number)[0]
    assert isinstance(first, ReplyEvent)
    assert first.id != events(site, other)[0].id
    for each, stopped in (("Please stop texting me", True), ("Sure", True), ("start", False)):
        post(site, number, each).raise_for_status()
        assert bool(site.stores.suppressions.get("sms", number)) is stopped
    assert sorted((each.text, each.keyword) for each in events(site, number, 4)) == [
        (text, None),
        ("Please stop texting me", "stop"),
        ("Sure", None),
        ("start", "start"),
    ]
    logs = "".join(each.text() for each in site.processes)
    assert [each for each in ("conflict", "texting me", "TEXTING", number) if each in logs] == []
    eventually(lambda: site.stores.records.get(first.id), "the callback's record")
    assert b"1+1=2" not in archive_bytes(site)


@pytest.mark.parametrize(
    ("post", "text", "more", "expected"),
    [
        (twilio, "Basta", {"OptOutType": "STOP"}, ("Basta", "stop", False)),
        (twilio, "Yes", {"OptOutType": "START"}, ("Yes", "start", False)),
        (telnyx, "Basta", {"autoresponse_type": "STOP"}, ("Basta", "stop", False)),
        (twilio, "", {"NumMedia": "1"}, ("", None, False)),
        (vonage, "stop", {"concat": "true"}, ("stop", None, True)),
        (gateway, "a\0\ud83d", {"id": None}, ("a\0?", None, False)),
        (gateway, "😎" * 5001, {}, ("😎" * 5000, None, True)),
    ],
    ids=range(7),
)
def test_vendors_keywords_and_unusual_texts(site, number, post, text, more, expected):
    post(site, number, text, **more).raise_for_status()
    assert [(each.text, each.keyword, each.partial) for each in events(site, number)] == [expected]


def test_only_the_last_sms_through_the_provider_is_named_and_only_to_its_own_callback(site, number):
    replies = count(1)

    def answered(post):
        post(site, number, "YES").raise_for_status()
        event = events(site, number, next(replies))[-1]
        return event.in_reply_to, event.labels

    assert answered(gateway) == (None, {})
    sent(site, number, callback="desk")
    yesterday = datetime.now(UTC) - timedelta(days=1)
    last = sent(site, number, callback="desk", labels={"visit": "7"}, created_at=yesterday)
    assert answered(gateway) == (last, {"visit": "7"})
    assert answered(twilio) == (None, {})
    for callback in ("busy", None):
        foreign = sent(site, number, callback=callback, labels={"visit": "8"})
        assert answered(gateway) == (None, {})
        assert foreign not in repr(site.sandbox.received("/hook/desk")[-1])
    shown = "reply received, passed to desk"
    eventually(lambda: shown in site.cli("status", foreign).stdout, "an operator sees the reply")


def test_a_routed_reply_reaches_only_its_application_with_all_fields(site, number):
    id = sent(site, number, callback="clinic")
    fields = {"to": "+12025550100", "has_media": True, "button_payload": "visit-7"}
    fields |= {"part_reference": "7", "part_number": 2, "part_count": 3}
    site.sandbox.post_replies_to(url_of(site, "texts"))
    SandboxClient(site.sandbox.http_url).reply(number, "No", **fields)
    (event,) = events(site, number, callback="clinic")
    assert (event.in_reply_to, event.partial) == (id, True)
    assert {name: getattr(event, name) for name in fields} == fields
    assert events(site, number, at_least=0) == []


def test_texts_wait_on_their_own_queue_where_an_erasure_overtakes_them(site, number):
    def ready(queue):
        return count_queues(site.settings.broker, [queue])[queue].ready

    other = f"+{next(_numbers)}"
    with without_archiver(site):
        receipts = ready(RECEIPTS)
        assert twilio(site, number, "YES", secret="forged").status_code == 403
        gateway(site, number, "YES", "silent").raise_for_status()
        gateway(site, number, "before").raise_for_status()
        # The YES has no callback, but may answer a sequence.
        assert (ready(REPLIES), ready(RECEIPTS)) == (1, receipts + 1)
        findings = [*rabbitmq.check(rabbitmq.gather(site.settings))]
        assert f"{REPLIES}: the archiver does not consume it" in str(findings)
        erase(site, number)
        site.stores.publisher.publish(REPLIES, encode_receipt(receipt()))  # unreadable there
        gateway(site, number, "after").raise_for_status()
        unarchived = sent(site, other, callback="desk")
        gateway(site, other, "YES").raise_for_status()
    assert events(site, other)[0].in_reply_to == unarchived
    assert [each.text for each in events(site, number)] == ["after"]


def test_an_erasure_ends_the_retries_of_a_callback(site, number):
    gateway(site, number, "YES", "busy").raise_for_status()
    id = events(site, number, callback="busy")[0].id
    erase(site, number)
    records = site.stores.records
    eventually(lambda: [each.reason for each in records.get(id)] == ["erased"], "its end")


def test_a_dead_letter_hides_the_text_and_is_exported_and_erased_with_the_number(site, number):
    gateway(site, number, "My gout is back", "refusing").raise_for_status()
    id = events(site, number, callback="refusing")[0].id
    (row,) = eventually(lambda: site.store.get(id), "the dead letter")
    for command in (("dead", "show", id), ("dead", "list"), ("status", id)):
        shown = site.cli(*command).stdout + site.cli(*command, "--json").stdout
        assert [each in shown for each in (id, "gout", number)] == [True, False, False]
    assert "My gout" in site.cli("dead", "show", id, "--reveal").stdout
    assert "My gout" in site.cli("privacy", "show", number, "--reveal").stdout

    gateway(site, number, "YES").raise_for_status()
    theirs = RecordFilter(labels={"notify.reply_from": hash_recipient("sms", number)})
    eventually(lambda: len(site.stores.records.find(theirs).records) == 2, "both records")
    erase(site, number)
    assert not site.stores.records.find(theirs).records
    assert b"gout" not in archive_bytes(site)

    # Another letter was still in RabbitMQ.
    assert site.store.add([replace(row.letter, generation=2)]) == 1
    eventually(lambda: not site.store.get(id), "the erasure of the late letter")


def test_a_reply_for_an_unknown_callback_goes_to_no_other_provider(site, number):
    now, key = datetime.now(UTC), hash_recipient("sms", number)
    reply = ReplyText(
        channel="sms",
        provider="texts",
        callback="removed",
        sender=number,
        sender_key=key,
        text="YES",
        partial=False,
        keyword=None,
        at=now,
        received_at=now,
        identity=uuid4().hex,
    )
    site.stores.publisher.publish(REPLIES, encode_reply(reply))
    (row,) = eventually(
        lambda: site.store.get(reply_callback_for(reply, None).id), "its dead letter"
    )
    assert not row.letter.attempts


def test_recovery_warns_of_the_replies_on_a_lost_queue(site):
    assert "SMS replies" not in site.cli("recover").stdout
    site.stores.queue_losses.mark_lost({REPLIES})
    assert "SMS replies" in site.cli("recover").stdout


def test_the_example_and_the_fake_have_the_documented_fields(site):
    assert site.cli("callback", "test", "desk", "--state", "received").returncode == 0
    fake = FakeClient("shop")
    fake.send("sms", "+491701234567", body="Coming?", id="7", labels={"visit": "7"})
    body, headers = fake.reply_callback("+491701234567", "YES", SECRET, in_reply_to="7")
    event = verify_callback(body, headers, SECRET)
    assert (event.text, event.in_reply_to, event.labels) == ("YES", "shop:7", {"visit": "7"})
    for each in (body, site.sandbox.received("/hook/desk")[-1].body):
        assert SmsReplyBody.model_validate_json(each).data.text == "YES"
        assert json.loads(each)["data"].keys() == SmsReply.model_fields.keys()


@pytest.mark.parametrize(
    ("channel", "name", "problem", "usable"),
    [
        ("sms", "desk", "desk: is missing, but is the replies_callback of the provider", True),
        ("sms", "Front desk", "replies_callback: must be a name", False),
        ("webhook", "desk", "reads no replies", False),
    ],
)
def test_a_setting_that_cannot_work_is_an_error(tmp_path, channel, name, problem, usable):
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    file, kind = config / f"channels/{channel}.toml", '\ntype = "profile"\n'
    file.write_text(file.read_text().replace(kind, f'{kind}replies_callback = "{name}"\n', 1))
    settings = load_settings(config, {})
    assert problem in settings.problems[0]
    assert (channel in settings.channels) is usable
    assert bool(load_before_adding_callback(config, {}, "desk").problems) is not usable


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ('replies_routed_to = ["clinic"]', "needs replies_callback"),
        (f'{SETTING}replies_routed_to = ["A b"]', "replies_routed_to: must have names"),
        (f'{SETTING}replies_routed_to = ["clinic"]', "clinic: is missing"),
    ],
)
def test_routing_that_cannot_work_is_an_error(tmp_path, keys, problem):
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    file, kind = config / "channels/sms.toml", '\ntype = "profile"\n'
    file.write_text(file.read_text().replace(kind, f"{kind}{keys}\n", 1))
    assert problem in str(load_settings(config, {}).problems)
