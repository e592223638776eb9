"""``send_email``: the rules that the client applies at the call, and what the fake records."""

from base64 import b64decode
from datetime import datetime
from email.message import EmailMessage

import pytest
from notify_client import IdReused, InvalidRequest
from notify_client.emails import is_address
from notify_client.testing import FakeClient

from notify.core.fields.recipient_syntax import address_problem, unquoted_address

pytestmark = pytest.mark.unit

PLAIN, ADA, BO = b"Subject: Hi\r\n\r\nHello\r\n", "ada@example.com", "bo@example.com"


def invoice(text="Grüße\n"):
    message = EmailMessage()
    message["Subject"], message["To"], message["Cc"] = "Für Sie", f"Ada <{ADA}>", BO
    message["X-Order"] = "7"
    message.set_content(text)
    message.add_alternative("<p>Hi</p>\n", "html")
    message.add_attachment(b"%PDF\r\n\xff", "application", "pdf", filename="7.pdf")
    return message


def nested(depth):
    return b"Content-Type: message/rfc822\r\n\r\n" * depth + PLAIN


def with_parts(count):
    return b"Content-Type: multipart/mixed; boundary=b\r\n\r\n" + b"--b\r\n\r\nx\r\n" * count


def test_the_fake_records_the_decoded_fields_for_each_recipient():
    client = FakeClient("shop")
    accepted = client.send_email(invoice(), [ADA, BO, ADA], id="7", priority="urgent", labels=None)
    assert (accepted.id, accepted.ids) == ("shop:7", ["shop:7", "shop:7:2"])
    first, second = client.sent
    assert (first["recipient"], first["recipient_name"], second["recipient"]) == (ADA, "Ada", BO)
    expected = {"subject": "Für Sie", "body": "Grüße\n", "html": "<p>Hi</p>\n", "cc": [BO]}
    assert second.items() >= (expected | {"priority": "urgent"}).items()
    assert second["headers"] == {"X-Order": "7"}
    [file] = second["attachments"]
    assert (file["filename"], b64decode(file["content"])) == ("7.pdf", b"%PDF\r\n\xff")


def test_the_fake_compares_a_repeat_by_its_content():
    client = FakeClient()
    assert not client.send_email(invoice(), [ADA, BO], id="7").duplicate
    assert client.send_email(invoice(), [ADA, BO], id="7").duplicate
    with pytest.raises(IdReused):
        client.send_email(invoice("Other"), [ADA, BO, "cy@example.com"], id="7")
    client.cancel("7")
    assert [each.state for each in client.notifications()] == ["cancelled"] * 2


REFUSED = {
    "text": ("Subject: Hi\n\nHello", [ADA], {}, "bytes or an email.message.Message, not str"),
    "empty": (b"", [ADA], {}, "mime: must not be empty"),
    "nobody": (PLAIN, [], {}, "recipients: must have at least one"),
    "no list": (PLAIN, None, {}, "recipients: must be a list"),
    "local": (PLAIN, [ADA, "root@localhost"], {}, "recipients: entry 2"),
    "crowd": (PLAIN, [f"{n}{ADA}" for n in range(1001)], {}, "recipients: must be at most 1000"),
    "large": (PLAIN.ljust(10 * 2**20 + 1), [ADA], {}, "the limit is 10485760"),
    "total": (PLAIN.ljust(2**20), [f"{n}{ADA}" for n in range(51)], {}, "each of 51 recipients"),
    "loop": (b"X-Notification-Id: 7\r\n" + PLAIN, [ADA], {}, "X-Notification-Id"),
    "option": (b"x-notify-tag: 7\r\n" + PLAIN, [ADA], {}, "x-notify-tag"),
    "word": (b"X-Long: %b\r\n" % (b"x" * 2000) + PLAIN, [ADA], {}, "X-Long has a word"),
    "deep": (nested(33), [ADA], {}, "32 levels"),
    "very deep": (nested(3000), [ADA], {}, "32 levels"),
    "parts": (with_parts(1000), [ADA], {}, "1000 parts"),
    "id": (PLAIN, [ADA], {"id": "a b"}, "id: "),
    "priority": (PLAIN, [ADA], {"priority": "high"}, "priority: "),
    "label": (PLAIN, [ADA], {"labels": {"batch": "7"}}, "labels"),
    "expiry": (PLAIN, [ADA], {"expires_at": datetime.fromisoformat("2040-01-01")}, "expires_at: "),
    "field": (PLAIN, [ADA], {"subject": "Hi"}, "subject"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_what_no_site_accepts_is_refused_at_the_call(case):
    message, recipients, fields, cause = REFUSED[case]
    with pytest.raises(InvalidRequest, match=cause):
        FakeClient().send_email(message, recipients, **fields)


@pytest.mark.parametrize(
    "message",
    [nested(32), with_parts(999), b"X-Notify-Category: news\n\n\xff\0", b"no header"],
    ids=["deep", "parts", "option", "bare"],
)
def test_a_message_within_the_limits_is_accepted(message):
    assert len(FakeClient().send_email(message, f" {ADA}\u200b").ids) == 1


@pytest.mark.parametrize(
    "text",
    [
        *(ADA, "o'hara+7@sub.example.co", "zoë@bücher.example", "a@例え。jp", "a@xn--bcher-kva.de"),
        *(
            "root",
            "root@localhost",
            "a@1.2.3.4",
            "a@[::1]",
            "a@b.c",
            "a@-b.com",
            "a@b..com",
            "@b.de",
        ),
        *("a..b@c.de", ".a@c.de", '"a b"@c.de', "a@b@c.de", f"Ada <{ADA}>", "a_b@c_d.com", ""),
        *("a.@c.de", '"a..b"@c.de', '"a."@c.de', '"a"@c.de', '".a."@c.de'),
        *(f"{'a' * n}@c.de" for n in (64, 65)),
        *(f"a@{'c' * n}.de" for n in (63, 64)),
    ],
)
def test_the_client_and_the_server_agree_on_addresses(text):
    assert is_address(text) == (address_problem(unquoted_address(text)) is None)
