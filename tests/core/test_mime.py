"""Locating, limiting and repairing a finished email. Python's own parser is the control."""

from base64 import b64encode
from email import message_from_bytes, policy
from email.message import EmailMessage

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from notify import Notification
from notify.core.fields import mime
from notify.errors import InvalidNotification
from notify.formats.mail.short_lines import with_short_lines

pytestmark = pytest.mark.unit

PLAIN = "Subject: Hi\r\n\r\nHello\r\n"
LONG = "x" * 999


def finished(text=PLAIN, **fields):
    return Notification(**{"channel": "email", "recipient": "ada@example.org"} | fields, mime=text)


def multipart(*parts, kind="mixed", boundary="b"):
    body = "".join(f"--{boundary}\r\n{each}\r\n" for each in parts)
    return f'Content-Type: multipart/{kind}; boundary="{boundary}"\r\n\r\n{body}--{boundary}--\r\n'


def nested(levels):
    text = PLAIN
    for level in range(levels):
        text = multipart(text, boundary=f"b{level}.")
    return text


def leaves(text):
    return [(p.media_type, p.hashed_content(text)) for p in mime.parts(text) if not p.has_parts]


def pythons_leaves(text):
    walked = message_from_bytes(text.encode("latin-1")).walk()
    return [
        (p.get_content_type(), p.get_payload(decode=True)) for p in walked if not p.is_multipart()
    ]


def test_a_finished_email_keeps_every_byte_in_its_json_form():
    note = finished("Subject: \xe4\r\n\r\n\xff\x01\r\n")
    assert Notification.from_dict(note.to_dict()) == note
    assert note.content_hash != finished().content_hash
    assert "\xff" not in repr(note)


@pytest.mark.parametrize(
    ("text", "fields", "problem"),
    [
        (PLAIN, {"channel": "sms", "recipient": "+491701234567"}, "not used by channel sms"),
        (PLAIN, {"body": "Hi"}, "body: cannot be combined"),
        (PLAIN, {"cc": ["bob@example.org"]}, "cc: cannot be combined"),
        (b"Subject: Hi\r\n", {}, "must be text"),
        ("", {}, "CRLF"),
        ("Subject: Hi\nBcc: bob@example.org\r\n\r\n", {}, "CRLF"),
        ("Subject: Hi\r\n\r\nHello\r.\r\n", {}, "CRLF"),
        ("Subject: \u20ac\r\n\r\n", {}, "one character for each byte"),
        ("BCC : bob@example.org\r\n\r\n", {}, "the header BCC"),
        ("From: ceo@example.org\r\n\r\n", {}, "the header From"),
        ("X_SMTPAPI: {}\r\n\r\n", {}, "the header X_SMTPAPI"),
        (nested(mime.MAX_DEPTH + 1), {}, "32 levels"),
        ("Content-Type: message/rfc822\r\n\r\n" * 40, {}, "32 levels"),
        (multipart(*[PLAIN] * 1001), {}, "1000 parts"),
        (multipart(*["A: b\r\n" * 200] * 51), {}, "10000 headers"),
        ("A: b" + "\r\n c" * 70_000 + "\r\n\r\n", {}, "262144 bytes of headers"),
        (multipart("\r\n" + "--bb\r\n" * 1001), {}, "begin like a boundary"),
    ],
    ids=lambda value: value[:20] if isinstance(value, str) else "",
)
def test_workers_refuse_what_no_entrance_would_have_published(text, fields, problem):
    with pytest.raises(InvalidNotification, match=problem):
        finished(text, **fields)


def test_the_limits_themselves_are_accepted():
    assert finished(nested(mime.MAX_DEPTH))
    assert finished(multipart(*[PLAIN] * 1000))


def test_the_first_line_that_is_no_header_begins_the_body():
    assert mime.split("A: b\r\n c\r\nHello you\r\nB: d\r\n") == (
        [("A", " b\r\n c")],
        "Hello you\r\nB: d\r\n",
    )


def test_only_the_parts_that_a_server_would_damage_are_encoded():
    short = "Content-Type: text/plain\r\n\r\n" + "y" * 998
    text = multipart(short, f"Content-Type: text/html\r\n\r\n{LONG}", "\r\na\0b")
    repaired = with_short_lines(text)
    assert short in repaired
    assert LONG not in repaired
    assert "\0" not in repaired
    assert pythons_leaves(repaired) == pythons_leaves(text)


def test_a_signed_part_is_never_changed():
    signed = multipart(f"\r\n{LONG}", "\r\nsignature", kind="signed", boundary="s")
    repaired = with_short_lines(multipart(signed, f"\r\n{LONG}y"))
    assert signed in repaired
    assert f"{LONG}y" not in repaired


def test_a_long_header_is_folded_between_its_words():
    addresses = [f"u{n}@example.org" for n in range(200)]
    repaired = with_short_lines(f"To: {','.join(addresses)}\r\n\r\nHi\r\n")
    assert max(map(len, repaired.split("\r\n"))) < 100
    parsed = message_from_bytes(repaired.encode(), policy=policy.default)
    assert [each.addr_spec for each in parsed["To"].addresses] == addresses


CHINESE = "見積書" * 87
IDS = [f"<{number:020}@example.org>" for number in range(100)]


@pytest.mark.parametrize(
    ("name", "value", "shown", "ignored"),
    [
        ("Subject", f"=?utf-8?b?{b64encode(CHINESE.encode()).decode()}?=", CHINESE, ""),
        ("Subject", CHINESE.encode().decode("latin-1") * 2, CHINESE * 2, ""),
        ("References", "".join(IDS), " ".join(IDS), ""),
        ("X-Info", "QUJD" * 600, "QUJD" * 600, " "),
        ("List-Unsubscribe", f"<https://e/{LONG}>", f"<https://e/{LONG}>", " "),
    ],
    ids=["encoded subject", "raw subject", "ids", "token", "url"],
)
def test_a_long_word_costs_no_email(name, value, shown, ignored):
    repaired = with_short_lines(f"{name}: {value}\r\n{'N' * 999}: a\r\n\r\nHi\r\n")
    assert max(map(len, repaired.split("\r\n"))) <= 998
    parsed = message_from_bytes(repaired.encode("latin-1"), policy=policy.default)
    assert str(parsed[name]).strip().replace(ignored, "") == shown
    assert parsed.get_content() == "Hi\r\n"


@pytest.mark.promise
@pytest.mark.parametrize(
    ("content", "reading"),
    [("見積書".encode("gbk"), "cp1252"), ("見積書見".encode() + b"\xff", "utf-8")],
)
def test_ids_do_not_depend_on_the_detector(content, reading):
    repaired = with_short_lines(f"Subject:{content.decode('latin-1') * 200}\r\n\r\nHi\r\n")
    parsed = message_from_bytes(repaired.encode(), policy=policy.default)
    assert parsed["Subject"].strip() == content.decode(reading, "replace") * 200


def leaf(content):
    part = EmailMessage()
    part.set_content(content, "application", "pdf", cte="base64")
    return part


def text_leaf(content):
    part = EmailMessage()
    part.set_content(content, cte="8bit")
    return part


def container(children):
    part = EmailMessage()
    if len(children) == 1:
        part.set_content(children[0])
    else:
        part.make_mixed()
        for each in children:
            part.attach(each)
    return part


TEXTS = st.lists(st.sampled_from(["ä", "\n", "--", " ", LONG, "A: b"]), max_size=6).map("".join)
TREES = st.recursive(
    st.binary(max_size=80).map(leaf) | TEXTS.map(text_leaf),
    lambda inner: st.lists(inner, min_size=1, max_size=3).map(container),
    max_leaves=6,
)


@seed(110)
@settings(max_examples=60, deadline=None)
@given(TREES)
def test_parts_are_found_as_python_finds_them_and_repairs_keep_their_content(tree):
    text = tree.as_bytes(policy=policy.SMTP).decode("latin-1")
    assert leaves(text) == pythons_leaves(text)
    for repaired in (with_short_lines(text), mime.reencoded(text, lambda t: not t.isascii())):
        assert pythons_leaves(repaired) == pythons_leaves(text)
    assert LONG not in with_short_lines(text)
