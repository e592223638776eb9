"""A finished email at providers that take no MIME message."""

import json
import mimetypes
import random
from base64 import b64decode, b64encode

import pytest

from notify.config.providers import PythonProvider
from notify.core.outcomes import CannotSend
from notify.errors import InvalidNotification
from notify.formats.mail.content import content_of
from notify.formats.mail.headers import readable
from notify.formats.mail.layout import ConversionLoss
from notify.providers import conversion_losses, for_own_class
from notify.providers.email.seven_bits import in_seven_bits
from notify.providers.http_provider import RequestComposer
from notify.providers.redaction import private_to
from notify.providers.routing import capable
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.finished_emails import (
    ADA,
    CALENDAR,
    CHARLES,
    HEAD,
    MARY,
    everyday,
    finished,
    forwarded,
    invitation,
    letter,
    parsed,
)
from tests.support.providers.vendor_api import PDF, PNG

pytestmark = pytest.mark.essential

POSTMARK = RequestComposer(settings_of("postmark-api", contract("postmark-api")))


def request(message, **changes):
    return json.loads(POSTMARK.compose(finished(message, **changes)).body)


def multipart(kind, *parts, boundary="b"):
    inner = "".join(f"--{boundary}\n{each}\n" for each in parts)
    return f"Content-Type: multipart/{kind}; boundary={boundary}\n\n{inner}--{boundary}--\n"


def html(text):
    return f"Content-Type: text/html\n\n{text}"


def losses(message, name="postmark-api"):
    return conversion_losses(finished(message), settings_of(name, contract(name)))


def own_class(name):
    path = f"tests.providers.email.pigeons:{name}"
    return PythonProvider(**{"name": "bird", "type": "python", "class": path})


TEXT, HTML = "\nText", "Content-Type: text/html\n\n<img src=cid:a>"
IMAGE = "Content-Type: image/png; name=logo.png\nContent-ID: <a>\n\nPNG"
FILE = "Content-Type: application/pdf\nContent-Disposition: attachment; filename=a.pdf\n\n%PDF"
UNTYPED = "Content-Type: application/octet-stream\nContent-Transfer-Encoding: base64\n\n"
PRE = '<pre style="white-space: pre-wrap">'


def test_texts_images_and_files_are_converted():
    sent = request(everyday())
    assert (sent["To"], sent["Subject"]) == (f'"Lovelace, Ada" <{ADA}>', "Minutes")
    assert sent["TextBody"] == "Grüße\r\n.\r\n"
    assert sent["HtmlBody"] == '<p>Grüße</p><img src="cid:part1.png">\n'
    assert [tuple(each.values()) for each in sent["Attachments"]] == [
        ("part1.png", b64encode(PNG).decode(), "image/png", "cid:part1.png"),
        ("Rechnung März.pdf", b64encode(PDF).decode(), "application/pdf"),
    ]


@pytest.mark.parametrize("name", ["postmark-api", "resend-api", "sendgrid-api"])
def test_each_api_is_tried_and_told_only_of_the_recipient(name):
    settings, email = settings_of(name, contract(name)), finished(everyday())
    assert capable([settings], email) == [settings]
    body = RequestComposer(settings).compose(email).body.decode()
    assert ADA in body and b64encode(PDF).decode() in body
    assert MARY not in body and CHARLES not in body and "Auto-Submitted" not in body


def test_headers_are_passed_on_where_the_api_allows_them():
    head = "".join(f"X-Tag-{number}: a\n" for number in range(30))
    head += "References: <1@a>\n <2@a>\nReply-To: =?utf-8?q?J=C3=B6?= <jo@example.net>\n"
    head += "List-Unsubscribe: <mailto:off@a.org>, <https://a.org/off>\nOrganization: A\n"
    sent = request(f"{head}Auto-Submitted: auto-replied\n\nHi\n", reply_to="cron@example.net")
    headers = {each["Name"]: each["Value"] for each in sent["Headers"]}
    assert sent["ReplyTo"] == "=?utf-8?b?SsO2?= <jo@example.net>"
    assert {name: text for name, text in headers.items() if "Tag" not in name} == {
        "X-Notification-Id": "shop:7",
        "References": "<1@a> <2@a>",
        "List-Unsubscribe": "<mailto:off@a.org>, <https://a.org/off>",
        "Auto-Submitted": "auto-replied",
    }


@pytest.mark.parametrize(
    ("message", "text", "html", "files"),
    [
        ("\nGrüße\n", "Grüße\r\n", None, []),
        ("Subject: Backup failed\n\n", " ", None, []),
        (b"Content-Type: text/plain; charset=latin1\n\n\x80\xfc\n", "€ü\r\n", None, []),
        ('Content-Type: text/plain; charset="GB2312"\n\n镕\n'.encode("gbk"), "镕\r\n", None, []),
        (b"Content-Type: text/plain; charset=cp1251 (Cyrillic)\n\n\xdf\n", "Я\r\n", None, []),
        ("Content-Transfer-Encoding: quoted-printable\n\na= \nb\n", "ab\r\n", None, []),
        ("Content-Type: application/pdf\n\n%PDF\n", " ", None, ["part1.pdf"]),
        (
            multipart("mixed", TEXT, "Content-Type: text/html\n\n<a href=https://e>Reset</a>"),
            *("Text\r\nReset (https://e)", f"{PRE}Text</pre>\r\n<a href=https://e>Reset</a>", []),
        ),
        (multipart("mixed", "\n", html("<b>A</b>")), None, "<b>A</b>", []),
        (multipart("mixed", "\n<b>", html("A")), "<b>\r\nA", f"{PRE}&lt;b&gt;</pre>\r\nA", []),
        (
            multipart("mixed", html("<html><body>A</body></html>"), FILE, html("<html>B</html>")),
            *(None, "<html><body>A\r\n<html>B</html>", ["a.pdf"]),
        ),
        (multipart("alternative", TEXT, html("A"), FILE), "Text", "A", ["a.pdf"]),
        (multipart("alternative", html("A"), TEXT), "Text", "A", []),
        (
            multipart("alternative", TEXT, HTML, IMAGE),
            "Text",
            "<img src=cid:logo.png>",
            ["logo.png"],
        ),
        (multipart("related", TEXT, html("A")), "Text\r\nA", f"{PRE}Text</pre>\r\nA", []),
        (
            multipart(
                "related", html('<img src="a/b.png">'), f"Content-Location: a/b.png\n{IMAGE}"
            ),
            *(None, '<img src="cid:logo.png">', ["logo.png"]),
        ),
        (
            multipart("related", HTML, f"Content-ID: <a>\n{UNTYPED}{b64encode(PNG).decode()}"),
            *(None, "<img src=cid:part1.png>", ["part1.png"]),
        ),
        (multipart("mixed", TEXT, *[IMAGE] * 21), "Text", None, ["logo.png"] * 21),
        ("Content-Type: multipart/mixed\n\nText\n", "Text\r\n", None, []),
        ("Content-Type: text\n\nText\n", "Text\r\n", None, []),
        ("Content-Transfer-Encoding: 8bits\n\nText\n", "Text\r\n", None, []),
        ("Content-Transfer-Encoding: base64\n\nQQ==\nQg\n", "AB", None, []),
        ("Content-Transfer-Encoding: x-uuencode\n\nbegin 644 a\n#0V%T\n`\nend\n", "Cat", None, []),
        (
            "Content-Type: text/plain; format=flowed; delsp=yes\n\n"
            "https://e/a \nb\n> c  \n> d\n-- \nE\n",
            *("https://e/ab\r\n> c d\r\n-- \r\nE\r\n", None, []),
        ),
        ("Content-Type: text/plain; format=Flowed\n\na \nb\n From\n", "a b\r\nFrom\r\n", None, []),
        (multipart("mixed", TEXT, IMAGE), "Text", None, ["logo.png"]),
        (multipart("related", HTML, IMAGE), None, "<img src=cid:logo.png>", ["logo.png"]),
        (
            multipart("mixed", TEXT, f"Content-Type: text/calendar; name=../a.ics\n\n{CALENDAR}"),
            *("Text", None, ["_a.ics"]),
        ),
        (
            multipart("alternative", TEXT, multipart("mixed", HTML, IMAGE, boundary="c")),
            *("Text", "<img src=cid:logo.png>", ["logo.png"]),
        ),
    ],
)
def test_everyday_structures(message, text, html, files):
    sent = request(message)
    names = [each["Name"] for each in sent.get("Attachments", ())]
    assert (sent.get("TextBody"), sent.get("HtmlBody"), names) == (text, html, files)
    assert losses(message) == ()


@pytest.mark.parametrize(
    ("message", "lost", "files"),
    [
        (
            invitation(),
            [ConversionLoss.INVITATION],
            ["part1.ics text/calendar; charset=utf-8; method=REQUEST"],
        ),
        (
            multipart("mixed", TEXT, f"Content-Type: text/calendar; method=REQUEST\n\n{CALENDAR}"),
            *([ConversionLoss.INVITATION], ["part1.ics text/calendar; method=REQUEST"]),
        ),
        (forwarded(), [ConversionLoss.ENCLOSED], ["part1.eml application/octet-stream"]),
        (
            multipart("signed", TEXT, "Content-Type: application/pgp-signature; name=s.asc\n\nA"),
            *([ConversionLoss.SIGNATURE], ["s.asc application/pgp-signature"]),
        ),
        (
            "Content-Type: application/pkcs7-mime; smime-type=signed-data; name=s.p7m\n\nA\n",
            *([ConversionLoss.SIGNATURE], ["s.p7m application/pkcs7-mime"]),
        ),
        (
            multipart("report", TEXT, "Content-Type: message/delivery-status\n\nStatus: 5.1.1"),
            *([ConversionLoss.REPORT], ["part1.txt text/plain"]),
        ),
        (
            multipart("alternative", TEXT, "Content-Type: text/x-amp-html\n\nA", html("B")),
            *([ConversionLoss.ALTERNATIVE], []),
        ),
        (multipart("alternative", "\nOther", TEXT), [ConversionLoss.ALTERNATIVE], []),
        (
            multipart("related", HTML, "Content-Type: font/a; name=f\nContent-ID: <a>\n\nA"),
            *([ConversionLoss.RESOURCE], ["f font/a"]),
        ),
        (
            b"Content-Type: text/plain; charset=utf-8\n\nGr\xf6\xdfe\n",
            [ConversionLoss.BAD_BYTES],
            [],
        ),
    ],
)
def test_what_a_conversion_loses_is_named(message, lost, files):
    sent = request(message).get("Attachments", ())
    assert [f"{each['Name']} {each['ContentType']}" for each in sent] == files
    assert losses(message) == tuple(lost)
    assert losses(message, "ses-api") == ()


@pytest.mark.parametrize(
    ("element", "reference", "id"),
    [
        ('<img src="cid:{}">', "Our logo (1).png", "Our logo (1).png"),
        ("<img src='cid:{}'>", "logo(1).png", "logo(1).png"),
        ('<img src="cid:{}">', "größe.png", "größe.png"),
        ('<img src="cid:{}">', "a&#64;b", "a@b"),
        ('<img src="cid:{}">', "a&amp;b", "a&b"),
        ('<p style="background: url(&quot;cid:{}&quot;)">', "a", "a"),
        ('<p style="background: url(cid:{}) top">', "a", "a"),
    ],
)
def test_an_image_stays_inline_however_its_id_is_written(element, reference, id):
    image = f"Content-Type: image/png\nContent-ID: <{id}>\n\nPNG"
    sent = request(multipart("related", html(element.format(reference)), image))
    assert sent["HtmlBody"] == element.format("part1.png")
    assert sent["Attachments"][0]["ContentID"] == "cid:part1.png"


@pytest.mark.parametrize(
    ("text", "written_in", "label"),
    [
        ("Привет", "cp1251", "windows-1251"),
        ("Привет", "utf-8", "windows-1251"),
        ("订单确认", "gbk", "gb2312"),
        ("Größe", "latin-1", "utf-8"),
        ("Größe", "latin-1", "utf-16"),
    ],
)
def test_raw_headers_are_read_in_the_charset_of_the_text(text, written_in, label):
    head = f"Subject: {text}\nTo: {text} <{ADA}>\nReply-To: {text} <{MARY}>\n"
    body = multipart("mixed", f"Content-Type: text/plain; charset={label}\n\nHi", FILE)
    message = (head + body).encode(written_in)
    sent = request(message)
    assert sent["Subject"] == text
    assert [readable(sent[each]) for each in ("To", "ReplyTo")] == [
        f"{text} <{each}>" for each in (ADA, MARY)
    ]
    assert content_of(finished(message).mime).to == f"{text} <{ADA}>"
    encoded = parsed(in_seven_bits(finished(message).mime).encode())
    assert (encoded["Subject"], encoded["To"].addresses[0].display_name) == (text, text)


def test_an_enclosed_message_keeps_its_bytes():
    (file,) = request(forwarded())["Attachments"]
    expected = b"From: a@example.net\r\nX-Notification-Id: 1\r\n\r\nHi  \r\n"
    assert b64decode(file["Content"]) == expected


@pytest.mark.parametrize(
    "message",
    [
        multipart("encrypted", "Content-Type: application/pgp-encrypted\n\nVersion: 1", FILE),
        "Content-Type: application/pkcs7-mime; smime-type=enveloped-data\n\nAAAA\n",
        "Content-Type: application/x-pkcs7-mime\n\nAAAA\n",
    ],
)
def test_encrypted_email_needs_a_provider_that_takes_mime(message):
    with pytest.raises(CannotSend, match=r"an encrypted email.*add a provider that takes MIME"):
        request(message)


def files_at(name, *parts):
    composer = RequestComposer(settings_of(name, contract(name)))
    return json.loads(composer.compose(finished(multipart("mixed", *parts))).body)["attachments"]


@pytest.mark.parametrize(
    ("name", "given", "fitting"),
    [
        ("logs.tar.gz", "application/gzip", "application/gzip"),
        ("a.csv", "text/plain", "text/csv"),
        ("a.pdf", "application/x-pdf", "application/pdf"),
        ("a.png", "image/jpeg", "image/png"),
        ("a.eml", "message/rfc822", "message/rfc822"),
        ("core", "application/x-core", "application/x-core"),
    ],
)
def test_resend_gets_no_type_that_contradicts_the_name(name, given, fitting):
    (file,) = files_at("resend-api", TEXT, f"Content-Type: {given}; name={name}\n\nA")
    assert file["filename"] == name
    assert file.get("content_type", fitting) == fitting
    assert mimetypes.guess_type(name)[0] in (None, file.get("content_type")) or (
        "content_type" not in file
    )


def test_sendgrid_gets_an_empty_file_with_a_line_break():
    empty = "Content-Type: text/csv; name=a.csv\n\n"
    assert [each["content"] for each in files_at("sendgrid-api", TEXT, empty)] == ["DQo="]
    assert losses(multipart("mixed", TEXT, empty), "sendgrid-api") == (ConversionLoss.EMPTY_FILE,)
    assert losses(multipart("mixed", TEXT, empty)) == ()


@pytest.mark.parametrize(
    ("labels", "own", "is_promised"),
    [
        ({}, "", False),
        ({"notify.one_click": "false"}, "", False),
        (
            {"notify.one_click": "false"},
            "List-Unsubscribe-Post: List-Unsubscribe=One-Click\n",
            True,
        ),
    ],
)
def test_one_click_is_promised_only_by_the_email_itself(labels, own, is_promised):
    message = f"List-Unsubscribe: <https://a.org/\n off>\n{own}\nHi\n"
    headers = {e["Name"]: e["Value"] for e in request(message, labels=labels)["Headers"]}
    assert headers["List-Unsubscribe"] == "<https://a.org/off>"
    assert ("List-Unsubscribe-Post" in headers) is is_promised
    ses = RequestComposer(settings_of("ses-api", contract("ses-api")))
    raw = json.loads(ses.compose(finished(message, labels=labels)).body)["Content"]["Raw"]["Data"]
    assert b64decode(raw).count(b"One-Click") == is_promised


def test_a_class_gets_fields_or_the_message_but_never_the_other_addressees():
    email = finished(f"X-Mailer: a\n{HEAD}\nHello\n", reply_to="cron@example.net")
    plain = for_own_class(email, own_class("Pigeon"))
    assert (plain.mime, plain.body, plain.email_fields) == (None, "Hello\r\n", ())
    whole = for_own_class(email, own_class("Stork"))
    assert whole.mime == "X-Mailer: a\r\nSubject: Minutes\r\n\r\nHello\r\n"
    assert whole.recipient_name == "Lovelace, Ada"
    with pytest.raises(CannotSend, match="cannot carry attachment_content"):
        for_own_class(finished(everyday()), own_class("Pigeon"))


def test_a_damaged_message_is_converted():
    draw = random.Random(1)
    message = everyday()
    message["Reply-To"], message["References"] = "Jö <jo@example.net>", "<1@a>"
    message.set_boundary("outer")
    pieces = [*(bytes([each]) for each in b"\0\n \"'*;=<>%\\\x85\xff"), b"=?utf-8?q?=0A?=", b"*1*"]
    seeds, converted = [message.as_bytes(), letter().as_bytes()], 0
    for _ in range(600):
        raw = bytearray(draw.choice(seeds))
        for _ in range(draw.randint(1, 6)):
            at = draw.randrange(len(raw) - 3)
            raw[at : at + draw.randint(0, 2)] = draw.choice(pieces)
        try:
            email = finished(bytes(raw))
        except InvalidNotification:
            continue
        content_of(email.mime), private_to(email)
        converted += bool(POSTMARK.compose(email).body and in_seven_bits(email.mime))
    assert converted > 500
