"""Real Django sends through the backend, the API and a worker to a mail server."""

import email
import email.policy
from base64 import b64decode
from email.mime.image import MIMEImage
from email.mime.text import MIMEText
from email.utils import formataddr

import pytest
from django.conf import settings
from django.core import mail
from notify_client import InvalidRequest, NotAllowed

from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.xdist_group("light-client"),
    pytest.mark.usefixtures("environment"),
]


@pytest.fixture(autouse=True, scope="module")
def one_setting():
    if not settings.configured:
        settings.configure(EMAIL_BACKEND="notify_client.django.EmailBackend")


def arrived(site, address):
    eventually(lambda: site.sandbox.received(address), f"an email to {address}")
    [received] = site.sandbox.received(address)
    return email.message_from_bytes(b64decode(received.raw), policy=email.policy.default)


def test_send_mail_needs_one_setting(site):
    assert mail.send_mail("Welcome", "Hello", None, ["ada@example.com"], html_message="<p>Hi</p>")
    message = arrived(site, "ada@example.com")
    assert (message["Subject"], message["From"]) == ("Welcome", "notify@example.com")
    assert message.get_body(("plain",)).get_content().strip() == "Hello"
    assert "<p>Hi</p>" in message.get_body(("html",)).get_content()


def test_every_part_of_a_message_arrives(site):
    sent = mail.EmailMultiAlternatives(
        "Ihre Bestellbestätigung",
        "Danke",
        "Shop <shop@example.com>",
        [formataddr(("Müller, Bo", "bo@example.com")), "second@example.com"],
        cc=["Cy <cy@example.com>"],
        bcc=["hidden@example.com"],
        reply_to=["help@example.com"],
        headers={"X-Order": "7", "References": None},
    )
    sent.attach_alternative('<p>Danke</p><img src="cid:logo@shop">', "text/html")
    sent.attach("invoice.pdf", b"%PDF-1.7\xff", "application/pdf")
    logo = MIMEImage(b"\x89PNG", "png")
    logo["Content-ID"] = "<logo@shop>"
    sent.attach(logo)
    sent.notify = {"id": "order-70"}

    assert sent.send() == 1

    assert sent.notify_ids == ["shop:order-70"]
    message = arrived(site, "bo@example.com")
    assert message["Subject"] == "Ihre Bestellbestätigung"
    assert message["From"] == "Shop <shop@example.com>"
    assert message["To"].addresses[0].display_name == "Müller, Bo"
    assert message["Cc"] == "second@example.com, Cy <cy@example.com>"
    assert (message["Reply-To"], message["X-Order"]) == ("help@example.com", "7")
    assert "hidden@" not in message.as_string()
    parts = {part.get_content_type(): part for part in message.walk()}
    assert parts["application/pdf"].get_filename() == "invoice.pdf"
    assert parts["application/pdf"].get_content() == b"%PDF-1.7\xff"
    assert (
        f'cid:{parts["image/png"]["Content-ID"].strip("<>")}"' in parts["text/html"].get_content()
    )


def test_an_attachment_keeps_its_charset_and_method(site):
    sent = mail.EmailMessage("Files", "Here", None, ["files@example.com"])
    sent.attach(MIMEText("Grüße", "csv", "iso-8859-1"))
    sent.attach("a.ics", "SUMMARY:Zoë", "text/calendar; name=a.ics; charset=latin1; method=REQUEST")
    sent.send()
    table, calendar = arrived(site, "files@example.com").iter_attachments()
    assert (table.get_content(), calendar.get_content()) == ("Grüße", "SUMMARY:Zoë")
    assert calendar.get_param("method") == "REQUEST"


def test_a_message_with_only_bcc_shows_nobody_the_others(site):
    addresses = ["one@example.com", "two@example.com"]
    assert mail.EmailMessage("News", "Text", bcc=addresses).send() == 1
    for own, other in (addresses, reversed(addresses)):
        assert other not in arrived(site, own).as_string()


@pytest.mark.parametrize(
    ("fields", "error", "cause"),
    [
        ({"from_email": "other@example.com"}, NotAllowed, "sender"),
        ({"headers": {"Return-Path": "<a@example.com>"}}, InvalidRequest, "headers"),
        ({"reply_to": ["a@example.com", "b@example.com"]}, InvalidRequest, "reply_to"),
        ({"alternatives": [("BEGIN:VCALENDAR", "text/calendar")]}, InvalidRequest, "calendar"),
        ({"to": ["a@example.com, b@example.com"]}, InvalidRequest, "recipient"),
    ],
)
def test_nothing_is_dropped_silently(fields, error, cause, caplog):
    message = mail.EmailMultiAlternatives("Hello", "Text", **{"to": ["a@example.com"]} | fields)
    with pytest.raises(error, match=cause):
        message.send()
    assert mail.get_connection(fail_silently=True).send_messages([message]) == 0
    assert cause in caplog.text
