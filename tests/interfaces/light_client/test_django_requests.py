"""Which request the Django backend makes, how it reads its options, and the error mail handler."""

import asyncio
import logging
import socket
from base64 import b64decode
from datetime import UTC, datetime
from email import message_from_bytes
from types import SimpleNamespace

import pytest
from django.core import mail
from django.core.exceptions import ImproperlyConfigured
from django.test import override_settings
from django.utils.translation import gettext_lazy
from notify_client import InvalidRequest, Unavailable
from notify_client.django import EmailBackend, ErrorMailHandler, notifications_of
from notify_client.email_rules import refused_fields, refused_headers
from notify_client.testing import FakeClient

from notify.core.fields import email_fields
from notify.core.fields.attachments import Attachment
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from tests.support.outbox_applications import configure_django

pytestmark = pytest.mark.unit

ADA, BO, LINK = "ada@example.com", "bo@example.com", f"https://example.com/off/{'7' * 200}"


@pytest.fixture(autouse=True, scope="module")
def one_setting():
    configure_django()


@pytest.fixture
def fake(monkeypatch):
    client = FakeClient()
    monkeypatch.setattr("notify_client.django.client_from_settings", lambda **_: client)
    return client


def email(notify=None, **parts):
    message = mail.EmailMultiAlternatives(**{"subject": "Hi", "body": "Text", "to": [ADA]} | parts)
    message.notify = notify or {}
    return message


def send(message, **options):
    assert EmailBackend(**options).send_messages([message]) == 1
    return message.notify_ids


def forms(fake):
    return ["finished" if "mime" in each else "fields" for each in fake.sent]


def headers_of(sent):
    return message_from_bytes(b64decode(sent["mime"]))


PARTS = [
    {},
    *(
        {"subject": each}
        for each in ("", "a\nb", "a\n", "a\r\n b\tc", "\u200fa", "a\0b", "\ud83c", "Grüße")
    ),
    *({"body": each} for each in ("", "a\0b", "a\x1bb")),
    *({"to": [f"{name} <{ADA}>"]} for name in ("Zoë", "x" * 129, "a\u202eb", '"a, b"')),
    *({"cc": [f"{n}{BO}" for n in range(count)]} for count in (49, 50)),
    *({"cc": [each]} for each in (f"{BO} (Bo)", f"Müller, Bo <{BO}>", f" {BO} ")),
    *({"from_email": each} for each in ("root", "zoë@example.com", f"Shop <{BO}>")),
    *({"reply_to": [each]} for each in ("help", f"{ADA}, {BO}", BO)),
    *({"headers": {name: "7"}} for name in ("X-A", "Date", "X-SES-Tag", "x_a", "X-Pm_Tag")),
    *({"headers": {"X-A": value}} for value in ("", "x" * 901, "=?", "a\tb", "ü")),
    *({"headers": {"References": value}} for value in ("<1@a>\r\n <2@a>", "none", "")),
    *({"headers": {f"X-{n}": "7" for n in range(count)}} for count in (20, 21)),
    {"headers": {"X-A": "1", "x-a": "2"}},
    {"headers": {"List-Id": "<bücher.example>"}},
    *({"headers": {"List-Unsubscribe": f"<{each}>"}} for each in (LINK, f"{LINK}#a", f"{LINK}ü")),
    {"headers": {"List-Unsubscribe": f"<{LINK}>"}, "bcc": [BO]},
    *({"attachments": [(n, b"7")]} for n in ("a.pdf", "a/b", "a\\b", ".a", " a", "x" * 201)),
    *({"attachments": [("a", b"7", type)]} for type in ("message/rfc822", "a/b c", "Image/PNG")),
    *({"attachments": [("a.pdf", b"7")] * count} for count in (20, 21)),
]


@pytest.mark.parametrize("parts", PARTS, ids=lambda parts: ascii(parts)[:50])
def test_the_backend_knows_what_the_api_refuses_as_fields(parts):
    [fields] = notifications_of(email(**parts))
    try:
        files = tuple(Attachment.from_bytes(**vars(each)) for each in fields["attachments"])
        Notification(**fields | {"attachments": files})
    except InvalidNotification:
        assert refused_fields(fields)
    else:
        assert not refused_fields(fields)


def test_the_backend_knows_every_reserved_header():
    names = [f"X-{each}-Tag" for each in email_fields._RESERVED_HEADERS]
    assert refused_headers({"headers": dict.fromkeys(["X-Shop", *names], "7")}) == names


@pytest.mark.parametrize(
    ("message", "options", "expected"),
    [
        ({}, {}, ["fields"]),
        ({"cc": [BO]}, {}, ["fields"]),
        ({"to": [ADA, BO]}, {}, ["finished"] * 2),
        ({"to": [ADA, "root@localhost"]}, {}, ["finished"]),
        ({"to": ["root"], "cc": [BO]}, {}, ["fields"]),
        ({"bcc": [f"{n}{BO}" for n in range(60)]}, {}, ["finished"] * 61),
        ({"body": "Text\n" * 50_000}, {}, ["finished"]),
        ({}, {"finished": True}, ["finished"]),
        ({}, {"finished": True, "fields": {"headers": {"X-A": "1"}}}, ["finished"]),
        ({"notify": {"send_at": datetime(2040, 1, 1, tzinfo=UTC)}}, {"finished": True}, ["fields"]),
        ({"notify": {"send_at": None}}, {"finished": True}, ["finished"]),
        ({"subject": "From a file\n"}, {"finished": True}, ["fields"]),
        ({"to": ["zoë@example.com"]}, {"finished": True}, ["fields"]),
        ({"bcc": ["zoë@example.com"]}, {"finished": True}, ["finished"] * 2),
    ],
)
def test_the_form_of_a_message(fake, message, options, expected):
    send(email(**message), **options)
    assert forms(fake) == expected


def test_a_header_that_a_scheduled_email_cannot_have_is_named(fake):
    message = email({"send_at": datetime(2040, 1, 1, tzinfo=UTC)}, headers={"Message-ID": "<1@a>"})
    with pytest.raises(InvalidRequest, match="Message-ID cannot be sent together with send_at"):
        send(message)


def test_what_fits_the_fields_is_not_refused_for_its_size(fake):
    message = email(to=[f"{n}{BO}" for n in range(50)], attachments=[("a.pdf", b"7" * 1_000_000)])
    send(message, finished=True)
    assert (forms(fake), len(fake.sent[0]["cc"])) == (["fields"], 49)


def test_a_large_email_for_many_is_split_and_a_refused_part_is_reported(fake, monkeypatch):
    everybody = [f"{n}{BO}" for n in range(14)]
    message = email({"id": "7"}, to=everybody, attachments=[("a.pdf", b"7" * 3_000_000)])
    assert send(message)[11:] == ["test:7:12", "test:7-part2", "test:7-part2:2"]
    assert [each["recipient"] for each in fake.sent] == everybody

    def only_the_first(mime, addresses, id):
        if id != "7":
            raise Unavailable("Timeout")
        return SimpleNamespace(ids=[id])

    monkeypatch.setattr(fake, "send_email", only_the_first)
    with pytest.raises(Unavailable):
        send(message)


@pytest.mark.parametrize("finished", [False, True])
def test_the_ids_and_recorded_fields_do_not_depend_on_the_form(fake, finished):
    message = email({"id": "7"}, to=[], bcc=[ADA, "root", BO], reply_to=[BO])
    message.attach_alternative("<p>Text</p>", "text/html")
    assert send(message, finished=finished) == ["test:7:1", "test:7:3"]
    same = {"subject": "Hi", "body": "Text", "html": "<p>Text</p>", "reply_to": BO}
    assert [each["recipient"] for each in fake.sent if each.items() >= same.items()] == [ADA, BO]


@pytest.mark.parametrize(
    ("given", "one_click"),
    [
        (gettext_lazy(f"<mailto:{BO}>, <{LINK}>"), "List-Unsubscribe=One-Click"),
        (f"<mailto:{BO}>", None),
    ],
    ids=["https", "mailto"],
)
def test_only_an_https_link_gains_the_one_click_header(fake, given, one_click):
    send(email(headers={"list-unsubscribe": given}), finished=True)
    found = headers_of(fake.sent[0])
    assert (found["List-Unsubscribe"], found["List-Unsubscribe-Post"]) == (given, one_click)


def test_a_finished_email_gets_the_fields_that_are_headers(fake):
    defaults = {"sender": BO, "reply_to": BO, "headers": {"X-A": "1", "X-B": "1"}}
    message = email({"unsubscribe": LINK}, reply_to=[ADA], headers={"x-b": "2"})
    send(message, finished=True, fields=defaults)
    found = headers_of(fake.sent[0])
    expected = {"From": BO, "Reply-To": ADA, "X-A": "1", "X-B": "2"}
    expected["List-Unsubscribe"] = f"<{LINK}>"
    assert {name: ",".join(found.get_all(name)) for name in expected} == expected
    assert message.extra_headers == {"x-b": "2"}


def test_after_an_outage_no_other_form_is_tried(fake):
    fake.fail_next(Unavailable("Timeout"))
    with pytest.raises(Unavailable):
        send(email(), finished=True)
    assert fake.sent == []


@pytest.mark.parametrize(("text", "is_on"), [("true", True), ("1", True), ("False", False)])
def test_settings_may_be_text(fake, text, is_on):
    switches = {"NOTIFY_EMAIL_FINISHED": text, "NOTIFY_EMAIL_REQUIRED": text}
    with override_settings(EMAIL_TIMEOUT="10", NOTIFY_EMAIL_OUTBOX="False", **switches):
        send(email({"labels": {"a": "1"}}))
    [sent] = fake.sent
    required = {"notify.required": "true"} if is_on else {}
    assert ("mime" in sent, sent["labels"]) == (is_on, {"a": "1"} | required)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("EMAIL_TIMEOUT", each) for each in ("10s", -1, "nan")),
        *(
            (f"NOTIFY_EMAIL_{each}", "ture")
            for each in ("OUTBOX", "FINISHED", "REQUIRED", "FIELDS")
        ),
    ],
)
def test_a_setting_that_cannot_be_read_is_named(name, value):
    with override_settings(**{name: value}), pytest.raises(ImproperlyConfigured, match=name):
        EmailBackend()


@pytest.fixture
def logger():
    """The handler also gets the client's own warnings, as it would on the root logger."""
    found, handler = logging.getLogger("notify_client"), ErrorMailHandler(timeout="0.1")
    found.addHandler(handler)
    with override_settings(ADMINS=[ADA], NOTIFY_EMAIL_OUTBOX=True):
        yield found
    found.removeHandler(handler)


def test_error_mail_is_required_and_direct_also_in_an_async_view(fake, logger):
    async def view():
        logger.error("Failed")

    asyncio.run(view())
    [sent] = fake.sent
    assert (sent["subject"], sent["recipient"]) == ("[Django] ERROR: Failed", ADA)
    assert sent["labels"] == {"notify.required": "true"}


def test_a_record_that_cannot_be_formatted_is_still_reported(fake):
    with override_settings(ADMINS=[ADA]):
        ErrorMailHandler().handle(logging.makeLogRecord({"msg": "%d", "args": ("seven",)}))
    assert "TypeError" in fake.sent[0]["body"]


@pytest.mark.parametrize(("key", "cause"), [("key", "Timeout"), (" ", "NOTIFY_API_KEY")])
def test_error_mail_that_fails_leaves_one_warning(logger, caplog, key, cause):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with override_settings(NOTIFY_API_URL=url, NOTIFY_API_KEY=key):
            logger.error("Failed")
    [warning] = (each.getMessage() for each in caplog.records if each.levelname == "WARNING")
    assert cause in warning


def test_under_djangos_test_runner_error_mail_is_collected(fake, logger, monkeypatch):
    monkeypatch.setattr(mail, "outbox", [], raising=False)
    with override_settings(EMAIL_BACKEND="django.core.mail.backends.locmem.EmailBackend"):
        logger.error("Failed")
    assert ([each.to for each in mail.outbox], fake.sent) == ([[ADA]], [])
