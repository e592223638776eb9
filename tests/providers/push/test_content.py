"""Addresses and content of push notifications, as they are checked on submission. No servers."""

import json
from base64 import b64encode

import pytest

from notify import InvalidNotification, Notification
from notify.config.profiles import shipped
from notify.core.fields.devices import Device
from notify.formats.recipients import channel_of, hash_recipient, mask
from notify.providers.http.answers import lookup, read_body
from notify.providers.http.client import Response
from notify.testing import FakeClient
from notify.testing.sandbox import example_device
from tests.support.providers.push_errors import PUSH_ERRORS
from tests.support.providers.push_values import CONTENT, FCM_TOKEN, push

ANDROID, IOS, WEB = f"android:{FCM_TOKEN}", example_device("ios"), example_device("web")
ENDPOINT, _, KEYS = WEB.partition("#")


@pytest.mark.parametrize(
    ("address", "problem"),
    [
        (FCM_TOKEN, "must be PROVIDER:TOKEN"),
        (f"{IOS}/../x", "must be PROVIDER:TOKEN"),
        (f"{IOS}#{KEYS}", "must be PROVIDER:TOKEN"),
        (WEB.removeprefix("web:"), "must be PROVIDER:TOKEN"),
        (f"ios:{'a' * 2048}", "at most 2048 characters"),
        (ENDPOINT, "must end with #P256DH.AUTH"),
        (WEB[:-1], "must end with #P256DH.AUTH"),
        (f"{ENDPOINT}#B{'A' * 86}.{'A' * 22}", "is not a P-256 public key"),
        (WEB.replace("https", "ftp"), "the endpoint must be a URL"),
        (WEB.replace("//", "//ada@"), "without user name"),
    ],
    ids=lambda text: text[:30],
)
def test_a_malformed_address_is_refused_without_being_quoted(address, problem):
    with pytest.raises(InvalidNotification, match=f"^recipient: .*{problem}") as refused:
        push(address)
    assert address[-16:] not in str(refused.value)


def test_a_browsers_keys_may_be_in_standard_base64():
    keys = ".".join(b64encode(each).decode() for each in Device.parse(WEB).browser_keys())
    assert push(f" {ENDPOINT}#{keys}\n").recipient == WEB


def test_a_device_is_identified_by_its_token_or_endpoint():
    other_keys = example_device("web", "bo").partition("#")[2]
    assert hash_recipient("push", WEB) == hash_recipient("push", f"{ENDPOINT}#{other_keys}")
    assert hash_recipient("push", IOS) == hash_recipient("push", f"ios:{IOS[4:].upper()}")
    assert hash_recipient("push", ANDROID) != hash_recipient("push", ANDROID.lower())


@pytest.mark.parametrize(
    ("address", "masked"),
    [
        (ANDROID, "android:***x-Z9"),
        (IOS, f"ios:***{IOS[-4:]}"),
        ("android:cYw4w9WgXcQ_Hk3x-Z9abc", "***"),
        (WEB, "web:https://push.notify.invalid/***"),
    ],
    ids=lambda text: text[:12],
)
def test_an_address_is_recognised_and_masked(address, masked):
    assert (channel_of(address), mask(address)) == ("push", masked)


def test_other_recipients_are_not_taken_for_devices():
    assert channel_of("https://example.com/?next=https://example.org") == "webhook"
    assert channel_of(f"person:{'a' * 32}") != "push"


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *(
            ("link", each)
            for each in ("", "orders/7", "//example.com", "/\\example.com", "https:x")
        ),
        *(("link", each) for each in ("JavaScript:alert(1)", "data:text/html,x", "https://a b", 7)),
        *(("collapse_key", each) for each in ("", "x" * 65, "größe", " a", "a\r\nb: c", 7)),
        *(("data", each) for each in ([], "text", {"aps": {}}, {"from": "x"}, {"google.c": 1})),
        ("body", None),
        ("html", "<p>"),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_bad_content_is_refused_by_the_name_of_its_field(field, value):
    with pytest.raises(InvalidNotification, match=f"^{field}: "):
        push(IOS, **{field: value})


@pytest.mark.parametrize("field", ["link", "collapse_key"])
def test_other_channels_refuse_the_fields_of_push(field):
    with pytest.raises(InvalidNotification, match=f"^{field}: is not used by channel sms"):
        Notification(channel="sms", recipient="+491701234567", body="x", **{field: "/x"})


@pytest.mark.parametrize("address", [ANDROID, IOS, WEB], ids=lambda text: text[:3])
@pytest.mark.parametrize(
    "content",
    [
        {"body": "ü" * 2000},
        {"subject": "x" * 2000, "link": f"/{'x' * 2000}"},
        # FCM takes only strings, so these quotes are escaped there.
        {"data": {"items": [""] * 1000}},
    ],
    ids=["body", "link", "data"],
)
def test_an_oversized_payload_is_refused_for_every_device(address, content):
    with pytest.raises(InvalidNotification, match="is too large for push"):
        push(address, **content)


def test_the_new_fields_are_stored_and_count_in_the_digest():
    whole = push(IOS, **CONTENT)
    assert Notification.from_dict(json.loads(json.dumps(whole.to_dict()))) == whole
    variants = whole, whole.evolve(link="/8"), whole.evolve(collapse_key=None), push(IOS)
    assert len({each.content_hash for each in variants}) == 4
    assert push(IOS).to_dict().keys().isdisjoint({"link", "collapse_key"})


@pytest.mark.parametrize(
    ("link", "value", "expected"),
    [
        ("https://example.com/o/{{ order }}\n", "7", "https://example.com/o/7"),
        ("shop://o/{{ order }}", "a/b?c=d e.com", "shop://o/a%2Fb%3Fc%3Dd%20e.com"),
        ("/{{ order }}", "/example.com", "/%2Fexample.com"),
        ("/o?id={{ order | urlencode }}", "a b", "/o?id=a%20b"),
        ("{% if order == '7' %}/o{% endif %}", "8", None),
    ],
)
def test_a_template_renders_title_text_link_and_data(tmp_path, link, value, expected):
    files = {
        "template.toml": 'description = "A"\n[variables.order]\ntype = "line"\nsample = "7"\n',
        "title.txt": "Shipped\n",
        "push.txt": "On its way",
        "link.txt": link,
        "push.json": '{"ok": {{ order != "" }}}',
    }
    (tmp_path / "shipped").mkdir()
    for name, text in files.items():
        (tmp_path / "shipped" / name).write_text(text)
    client = FakeClient(templates=tmp_path)
    client.send_template(
        "shipped", {"order": value}, channel="push", recipient=IOS, collapse_key="order"
    )
    (sent,) = client.sent
    assert (sent.subject, sent.body, sent.link) == ("Shipped", "On its way", expected)
    assert (sent.data, sent.collapse_key) == ({"ok": True}, "order")


@pytest.mark.parametrize("name", PUSH_ERRORS)
def test_every_rule_of_a_profile_has_a_case(name):
    answers = shipped(name).answers
    responses = (
        Response(status=case.status, body=case.body.encode(), whole=True)
        for case in PUSH_ERRORS[name]
    )
    used = [lookup(answers.codes, each.status, read_body(each, answers)) for each in responses]
    assert [rule for rule in answers.codes if rule not in used] == []
