"""Real Django sends through the backend, the API and a worker to a mail server."""

import email
import email.policy
import logging
import socket
from base64 import b64decode
from contextlib import suppress
from email.mime.image import MIMEImage
from email.mime.text import MIMEText
from email.utils import formataddr
from uuid import uuid4

import pytest
from django.core import mail
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from notify_client import Client, InvalidRequest, NotAllowed, Unavailable
from notify_client.django import EmailBackend, ErrorMailHandler, notifications_of

from notify.testing.sandbox.answers import Answer
from tests.support.outbox_applications import configure_django, on, shop, shops
from tests.support.waiting import eventually

__all__ = ["shop", "shops"]
pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.xdist_group("light-client"),
    pytest.mark.usefixtures("environment"),
]


@pytest.fixture(autouse=True, scope="module")
def one_setting():
    configure_django()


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
        [formataddr(("Müller, Bo", "bo@example.com"))],
        cc=["second@example.com", "Cy <cy@example.com>"],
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
        ({"headers": {"X-Notify-Tag": "7"}}, InvalidRequest, "X-Notify-Tag"),
        ({"headers": {"X-Tag": "7\nBcc: b@example.com"}}, InvalidRequest, "contain newlines"),
        ({"attachments": [("a.pdf", b"x" * 8_000_000)]}, InvalidRequest, "limit is 10485760"),
        ({"to": ["a@example.com, b@example.com"]}, InvalidRequest, "recipient"),
        ({"to": ["root@localhost"]}, InvalidRequest, "entry 1 of to"),
    ],
)
def test_nothing_is_dropped_silently(fields, error, cause, caplog):
    message = mail.EmailMultiAlternatives("Hello", "Text", **{"to": ["a@example.com"]} | fields)
    with pytest.raises(error, match=cause):
        message.send()
    assert mail.get_connection(fail_silently=True).send_messages([message]) == 0
    assert cause in caplog.text


def test_a_missing_key_is_silent_only_on_request(monkeypatch, caplog):
    monkeypatch.delenv("NOTIFY_API_KEY")
    with pytest.raises(ValueError, match="NOTIFY_API_KEY"):
        mail.send_mail("Hello", "Text", None, ["a@example.com"])
    assert mail.send_mail("Hello", "Text", None, ["a@example.com"], fail_silently=True) == 0
    assert "NOTIFY_API_KEY" in caplog.text


def test_a_message_overrides_the_default_fields():
    defaults = {"priority": "bulk", "reply_to": "a@example.com", "labels": {"a": "1", "b": "1"}}
    message = mail.EmailMessage("Hello", "Text", to=["a@example.com"])
    assert notifications_of(message, defaults)[0].items() >= defaults.items()
    message.reply_to = ["b@example.com"]
    message.notify = {"priority": "urgent", "labels": {"b": "2"}}
    own = {"priority": "urgent", "reply_to": "b@example.com", "labels": {"a": "1", "b": "2"}}
    assert notifications_of(message, defaults)[0].items() >= own.items()


@pytest.mark.parametrize("name", ["id", "recipient", "bcc", "priorty"])
def test_a_default_that_cannot_work_is_refused(name):
    with pytest.raises(ImproperlyConfigured, match=name):
        EmailBackend(fields={name: "x"})


def test_the_timeout_ends_the_request_and_its_retries():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        impatient = override_settings(NOTIFY_API_URL=url, EMAIL_TIMEOUT=0.1)
        with impatient, pytest.raises(Unavailable) as raised:
            mail.send_mail("Hello", "Text", None, ["a@example.com"])
        silent.accept()[0].close()
        silent.setblocking(False)
        with pytest.raises(BlockingIOError):
            silent.accept()
    assert "Timeout" in str(raised.value)


@on("django-sqlite")
def test_the_backend_writes_to_the_outbox(shop, site):
    message = mail.EmailMessage("Rolled back", "Text", to=["outbox@example.com"])
    message.attach("invoice.pdf", b"%PDF-1.7\xff", "application/pdf")
    with override_settings(
        NOTIFY_EMAIL_OUTBOX=shop.alias, NOTIFY_EMAIL_FIELDS={"headers": {"X-Shop": "1"}}
    ):
        with suppress(LookupError), shop.transaction():
            message.send()
            raise LookupError
        message.subject = "Committed"
        assert message.send() == 1
    assert shop.pending() == message.notify_ids
    with Client() as client:
        eventually(lambda: shop.drain(client).done, "the relayed email")
    received = arrived(site, "outbox@example.com")
    assert (received["Subject"], received["X-Shop"]) == ("Committed", "1")
    assert next(received.iter_attachments()).get_content() == b"%PDF-1.7\xff"


def addresses(count):
    return [f"{uuid4().hex}@example.com" for _ in range(count)]


def test_an_email_to_a_team_leaves_the_rate_for_the_next_one(site, monkeypatch):
    monkeypatch.setenv("NOTIFY_API_KEY", (site.directory / "team").read_text())
    gone, *team, ada = addresses(21)
    site.sandbox.script(gone, Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 No such user"))
    assert mail.send_mail("Minutes", "Text", None, [gone, *team]) == 1
    assert mail.send_mail("Reset", "Text", None, [ada]) == 1
    assert [arrived(site, each)["Subject"] for each in (*team, ada)] == ["Minutes"] * 19 + ["Reset"]


def test_no_address_stops_the_others(site, caplog):
    gone, unsubscribed, good, hidden = addresses(4)
    site.sandbox.script(gone, Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 No such user"))
    with Client() as client:
        client.suppress("email", unsubscribed, scope="optional")
        message = mail.EmailMessage("Report", "Text", None, [gone, "root@localhost"], [hidden])
        message.to += [unsubscribed, good]
        assert message.send() == 1
        assert arrived(site, good)["To"] == ", ".join(message.to)
        assert hidden not in arrived(site, hidden).as_string()
        for id in message.notify_ids[:2]:
            eventually(lambda id=id: client.status(id).state == "failed", "the failure")
    assert not site.sandbox.received(unsubscribed)
    assert "unusable address: entry 2 of to" in caplog.text


def leaves(message):
    return [
        (part.get_content_type(), part.get_filename(), part.get_payload(decode=True).splitlines())
        for part in message.walk()
        if not part.is_multipart()
    ]


BEYOND_THE_FIELDS = {
    "message id": {"headers": {"Message-ID": "<1@example.com>", "Feedback-ID": "7:shop"}},
    "mailto": {"headers": {"List-Unsubscribe": "<mailto:off@example.com>"}},
    "no subject": {"subject": ""},
    "no text": {"body": "", "attachments": [("7.pdf", b"%PDF")]},
    "nul": {"body": "a\0b"},
    "invitation": {"alternatives": [("BEGIN:VCALENDAR", "text/calendar")]},
    "path": {"attachments": [("invoices/7.pdf", b"%PDF")]},
    "large": {"attachments": [("7.pdf", b"%PDF" * 600_000)]},
    "forwarded": {"attachments": [("a.eml", "Subject: Old\n\nText", "message/rfc822")]},
    "two replies": {"reply_to": ["a@example.com", "b@example.com"]},
}


@pytest.mark.parametrize("case", BEYOND_THE_FIELDS)
def test_what_the_fields_cannot_hold_arrives_as_django_built_it(site, case):
    [to], fields = addresses(1), {"subject": "Grüße", "body": "Text"} | BEYOND_THE_FIELDS[case]
    message = mail.EmailMultiAlternatives(to=[to], **fields)
    assert message.send() == 1
    built = email.message_from_bytes(message.message().as_bytes(), policy=email.policy.default)
    received = arrived(site, to)
    assert leaves(received) == leaves(built)
    for name in ("Subject", "To", "Reply-To", *message.extra_headers):
        assert received[name] == built[name]


def test_required_email_reaches_who_has_unsubscribed_unless_it_is_a_newsletter(site):
    [to], backend = addresses(1), EmailBackend(finished=True, required=True)
    news = mail.EmailMessage("News", "Text", to=[to], headers={"List-Id": "<news.example.com>"})
    with Client() as client:
        client.suppress("email", to, scope="optional")
        assert backend.send_messages([news, mail.EmailMessage("Reset", "Text", to=[to])]) == 2
        eventually(lambda: client.status(news.notify_ids[0]).state == "failed", "the newsletter")
    assert arrived(site, to)["Subject"] == "Reset"


def test_an_email_that_was_sent_as_fields_is_not_sent_again_as_a_finished_one(site):
    first, copy = addresses(2)
    message = mail.EmailMessage("Hello", "Text", to=[first], cc=[copy])
    message.notify = {"id": uuid4().hex}
    for finished in (False, True):
        assert EmailBackend(finished=finished).send_messages([message]) == 1
        assert message.notify_ids == [f"shop:{message.notify['id']}"]
        arrived(site, first)


def test_error_mail_needs_no_database_and_survives_what_the_error_quotes(site):
    [admin], handler = addresses(1), ErrorMailHandler(timeout=60)
    record = logging.makeLogRecord({"msg": "Bad input: a\0b \ud83c\u2028" + "x" * 2000})
    with override_settings(ADMINS=[("Root", "root"), ("Ops", admin)], NOTIFY_EMAIL_OUTBOX="gone"):
        handler.handle(record)
    received = arrived(site, admin)
    assert r"Bad input: a\x00b \ud83c" in received["Subject"]
    assert "x" * 2000 in received.get_content()


@on("django-sqlite")
def test_a_finished_email_goes_through_the_outbox(shop, site):
    message = mail.EmailMessage("Committed", "Text", to=addresses(2))
    message.notify = {"id": (id := uuid4().hex)}
    assert EmailBackend(outbox=shop.alias).send_messages([message]) == 1
    assert (shop.pending(), message.notify_ids) == ([id], [id, f"{id}:2"])
    with Client() as client:
        eventually(lambda: shop.drain(client).done, "the relayed email")
    assert [arrived(site, each)["Subject"] for each in message.to] == ["Committed"] * 2
