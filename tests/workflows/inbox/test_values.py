"""The inbox's configuration, topology and message format, without servers."""

import json

import pytest

from notify import InvalidNotification, Notification, load_settings
from notify.core.workflows.inbox import decode_item, encode_item
from notify.errors import MessageError
from notify.stores import provision
from notify.stores.broker import topology
from tests.support.archive.inbox_items import new_item


def settings_with(directory, **channels):
    (directory / "channels").mkdir()
    (directory / "notify.toml").touch()
    for name, text in channels.items():
        (directory / "channels" / f"{name}.toml").write_text(text)
    return load_settings(directory, environ={})


def test_an_empty_file_enables_the_channel_with_its_queue_and_policy(tmp_path):
    settings = settings_with(tmp_path, inbox="")
    assert settings.problems == []
    assert settings.channel("inbox").policy("normal").resend_unknown
    plan = provision.wanted(settings)
    assert topology.INBOX in [queue.name for queue in plan.queues]
    (policy,) = [each for each in plan.policies((4, 0)) if each.covers(topology.INBOX)]
    assert policy.definition == {"delivery-limit": -1}


def test_a_site_without_the_channel_declares_nothing_for_it(tmp_path):
    plan = provision.wanted(settings_with(tmp_path, webhook=""))
    assert "inbox" not in repr((plan, plan.policies((4, 3))))


@pytest.mark.parametrize(
    ("written", "sent_by_browsers"),
    [
        ("https://App.Example.com/", "https://app.example.com"),
        ("https://app.example.com:443", "https://app.example.com"),
        ("http://localhost:8080", "http://localhost:8080"),
        ("http://[::1]:80", "http://[::1]"),
        ("capacitor://localhost", "capacitor://localhost"),
    ],
)
def test_an_origin_is_read_as_browsers_send_it(tmp_path, written, sent_by_browsers):
    settings = settings_with(tmp_path, inbox=f'inbox.origins = ["{written}"]')
    assert settings.inbox.origins == (sent_by_browsers,)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        *(
            (f'inbox.origins = ["{origin}"]', "inbox.origins.0: must be an origin")
            for origin in (
                "*",
                "null",
                "example.com",
                "https://*.example.com",
                "https://a.example/b",
            )
        ),
        ('inbox.keep = "1h"', "inbox.keep: must be at least a day"),
        ('inbox.token_lifetime = "2d"', "inbox.token_lifetime: must be at least a minute"),
        ('[[providers]]\nname = "a"\ntype = "profile"\nprofile = "plain"', "takes 'built-in'"),
    ],
)
def test_invalid_configuration_is_explained(tmp_path, text, problem):
    (found,) = settings_with(tmp_path, inbox=text).problems
    assert problem in found


@pytest.mark.parametrize(
    "link",
    [
        "javascript:alert(1)",
        "JavaScript://example.com/%0aalert(1)",
        " javascript:alert(1)",
        "\x01javascript:alert(1)",
        "java\tscript:alert(1)",
        "data:text/html,<script>alert(1)</script>",
        "vbscript:x",
        "blob:https://example.com/1",
    ],
)
def test_a_link_that_could_run_a_script_is_refused(link):
    with pytest.raises(InvalidNotification, match=r"^link: "):
        Notification(channel="inbox", recipient="ada", body="Hi", link=link)


STORED = {
    "v": 1,
    "person_key": "0" * 32,
    "created_at": "2027-03-01T09:00:00+00:00",
    "id": "order-7:inbox",
    "at": "2027-03-01T09:00:01+00:00",
    "body": "Grüße",
    "title": "Order 7",
    "link": "/orders/7",
    "data": {"order": 7},
    "category": "orders",
    "run": "order-7",
}


def test_a_message_of_version_1_is_read_and_unknown_fields_are_ignored():
    new = decode_item(json.dumps(STORED | {"later": 1}).encode())
    assert json.loads(encode_item(new).body) == STORED
    assert decode_item(encode_item(new_item("plain")).body) == new_item("plain")


@pytest.mark.parametrize(
    "body",
    [
        *(b"", b"\xff", b"[]", b"null", b'{"v": 1}'),
        *(
            json.dumps(STORED | change).encode()
            for change in (
                {"v": 2},
                {"id": "x" * 129},
                {"person_key": "ada"},
                {"person_key": 7},
                {"at": "soon"},
                {"body": None},
                {"title": ["a"]},
            )
        ),
    ],
)
def test_a_malformed_message_is_refused(body):
    with pytest.raises(MessageError):
        decode_item(body)
