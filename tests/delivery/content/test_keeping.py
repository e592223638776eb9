"""What the settings keep, and the worker's buffer."""

import json
import threading
import weakref
from contextlib import closing

import pytest

from notify.config.content import ContentSettings
from notify.core.fields.attachments import Attachment
from notify.core.lifecycle.kept_content import decode_kept, encode_kept, unpack
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.text.exact_json import compact_json, parse_json
from notify.delivery.content import ContentKeeper
from notify.errors import MessageError, QueueFull
from notify.lookup.content import shown_content
from notify.runtime.telemetry.metrics import WorkerMetrics
from notify.stores.provision import wanted
from tests.support.archive.content_copies import (
    EVERYTHING,
    CollectingPublisher,
    copies_of,
    dropped,
    finished,
    sent,
    stored_form,
)
from tests.support.configs import EMAIL, SMS, load, problems

pytestmark = pytest.mark.unit

LISTS = {"templates": ["shipped"], "applications": ["shop"]}
MAIL = {"channel": "email", "recipient": "ada@example.com", "subject": "Invoice"}
HOOK = {"channel": "webhook", "recipient": "https://example.com/hook"}
FILE = Attachment.from_bytes("a, b.pdf", b"x" * 800_000)


@pytest.mark.parametrize(
    ("rules", "id", "fields", "is_kept"),
    [
        ({}, "a", {"template": "any"}, True),
        ({}, "a", {}, False),
        ({"untemplated": True}, "a", {}, True),
        ({"untemplated": True}, "a", {"priority": "urgent"}, False),
        ({}, "a", {"template": "t", "via": {"due": "2027-01-01T00:00:00Z", "urgent": True}}, False),
        ({"untemplated": True}, "status:a", HOOK, False),
        ({"untemplated": True}, "a", HOOK, True),
        (LISTS, "shop:a", {"template": "shipped"}, True),
        (LISTS, "shop:a", {"template": "reset"}, False),
        (LISTS, "crm:a", {"template": "shipped"}, False),
        (LISTS, "shop", {"template": "shipped"}, False),
        (LISTS | {"untemplated": True}, "shop:a", {}, True),
        (LISTS | {"untemplated": True}, "crm:a", {}, False),
    ],
)
def test_a_message_must_match_every_rule(rules, id, fields, is_kept):
    copies = copies_of(sent(id, **fields), settings=ContentSettings(keep="1d", **rules))
    assert [each.id for each in copies] == [id] * is_kept


def test_a_heartbeat_is_not_kept():
    assert copies_of(sent("heartbeat:1").evolve(heartbeat=True)) == []


@pytest.mark.parametrize(
    ("file", "text", "problem"),
    [
        ("sms", "untemplated = true", "keep: is required"),
        ("sms", 'keep = "8d"', "content.keep: must not be longer than archive.keep_sent"),
        ("sms", 'keep = "1d"\ntemplates = []', "content.templates: must not be empty"),
        ("sms", 'keep = "1d"\ntemplates = ["order-*"]', "without spaces or wildcards"),
        ("person", 'keep = "1d"', "set it in the channels of the workflows' messages"),
    ],
)
def test_settings_that_would_keep_nothing_are_refused(tmp_path, file, text, problem):
    providers = SMS if file == "sms" else ""
    (found,) = problems(tmp_path, {f"channels/{file}.toml": f"[content]\n{text}\n{providers}"})
    assert problem in found


def test_only_a_site_that_keeps_content_has_the_queue(tmp_path):
    def queues(text):
        plan = wanted(load(tmp_path, {"channels/sms.toml": text + SMS}))
        return {each.name: each.arguments for each in plan.queues}

    assert "notify.content" not in queues("")
    arguments = queues('[content]\nkeep = "1d"\n')["notify.content"]
    assert arguments.keys() == {"x-queue-type", "x-max-length-bytes", "x-overflow", "x-message-ttl"}


def test_notify_up_keeps_only_what_goes_to_the_sandbox_and_obeys_the_file(tmp_path):
    def kept(files):
        channels = load(tmp_path, files, NOTIFY_SANDBOX_CONTENT="true").channels
        return [name for name, each in channels.items() if each.content.untemplated]

    real = EMAIL.replace("127.0.0.1", "mail.example.com")
    assert kept({"channels/email.toml": real, "channels/person.toml": ""}) == ["sms"]
    assert kept({"channels/sms.toml": f"[content]\n{SMS}"}) == []


@pytest.mark.parametrize(
    ("fields", "parts", "body"),
    [
        ({"attachments": (Attachment.from_bytes("a, b.pdf", b"x"),)}, [], "A secret"),
        ({"attachments": (FILE,)}, ["attachments"], "A secret"),
        ({"attachments": (FILE,), "html": "x" * 1_000_001}, ["attachments", "bodies"], None),
        ({"mime": stored_form(finished("a@example.com", attachment=b"x"))}, [], "A secret\n"),
        (
            {"mime": stored_form(finished("a@example.com", attachment=FILE.content))},
            ["attachments"],
            "A secret\n",
        ),
    ],
)
def test_a_large_email_loses_its_attachments_and_then_its_bodies(fields, parts, body):
    (copy,) = copies_of(sent("a", **MAIL, **fields))
    shown = shown_content(unpack(copy.content))
    assert (shown["dropped"], shown.get("body"), shown["files"]) == (parts, body, ["a, b.pdf"])
    assert shown["subject"] == "Invoice"
    assert len(copy.content) < 1000


def test_copies_share_one_message_and_keep_exact_numbers():
    publisher, number = CollectingPublisher(), "0.12345678901234567890123"
    with closing(ContentKeeper(publisher, WorkerMetrics())) as keeper:
        for each in range(50):
            keeper.offer(sent(f"n{each}", **HOOK, data=parse_json(f"[{number}]")), EVERYTHING)
    assert len(publisher.copies) == 50 > len(publisher.messages) * 10
    assert compact_json(unpack(publisher.copies[0].content).notification["data"]) == f"[{number}]"


def test_while_rabbitmq_is_silent_the_buffer_stays_within_its_limit_and_then_recovers():
    class Text(str):
        """Unlike ``str``, it can have weak references."""

    class Silent(CollectingPublisher):
        def publish(self, exchange, message):
            assert responds.wait(60)
            if not refused:
                refused.extend(decode_kept(message.body))
                raise QueueFull("notify.content")
            super().publish(exchange, message)

    responds, refused, publisher, metrics = threading.Event(), [], Silent(), WorkerMetrics()
    bodies = []
    with closing(ContentKeeper(publisher, metrics, buffer_bytes=3_100_000)) as keeper:
        for each in range(200):
            body = Text("x" * 100_000)
            bodies.append(weakref.ref(body))
            message = Notification(id=f"n{each}", body=body, **MAIL)
            keeper.offer(Envelope(notification=message), EVERYTHING)
        del body, message
        assert sum(each() is not None for each in bodies) == 30
        responds.set()
    assert dropped(metrics) == {"buffer_full": 170, "queue_full": len(refused)}
    assert len(publisher.copies) == 30 - len(refused) > 0


@pytest.mark.parametrize(
    "change",
    [{"v": 2}, {"copies": [[1]]}, {"copies": 3}, {0: "a b"}, {2: 2**63}, {5: "x"}, {8: "!"}],
)
def test_a_malformed_message_is_refused(change):
    values = json.loads(encode_kept(copies_of(sent("a"))).body)
    for key, value in change.items():
        (values if isinstance(key, str) else values["copies"][0])[key] = value
    with pytest.raises(MessageError):
        decode_kept(json.dumps(values).encode())
