"""From a submitted message to its requests: cleaning, ids, limits, and any input."""

import shutil
from datetime import UTC, datetime

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from notify import Notification, load_settings
from notify.core.fields.required_email import is_required_email
from notify.core.notification import MAX_LABELS
from notify.errors import InvalidNotification
from notify.formats.mail.short_lines import with_short_lines
from notify.intake import build
from notify.intake.finished import FinishedEmail, requests_of
from notify.providers.email.finished import one_click_link
from notify.providers.email.message import MailComposer
from tests.support.deployment import ROOT
from tests.support.providers.values import mail_settings

pytestmark = pytest.mark.unit

ADA = "ada@example.com"
ENVIRON = {
    "NOTIFY_BROKER_URLS": "amqp://notify:notify@127.0.0.1:1/",
    "NOTIFY_REDIS_URL": "redis://127.0.0.1:1/0",
    "NOTIFY_ARCHIVE_URL": "sqlite:///archive.sqlite3",
}
CONTENT_HASH = "db61e11338516c376bf779b40de5d311"
DATED = b"From: a@example.org\nDate: today\nMessage-ID: <1@a>\nSubject: Hi\n\nHello\n"


@pytest.fixture(scope="module")
def site():
    return load_settings(ROOT / "config", ENVIRON)


def built(site, content, **fields):
    email = FinishedEmail(content=content, recipients=[ADA], **fields)
    return build(requests_of(email, site, keeps_from=True)[0])


def test_ids_and_hashes_are_a_stored_format(site):
    found = [built(site, each) for each in (DATED, b"X-Notify-Id: 7\n" + DATED)]
    assert [(each.id, each.request_hash, each.content_hash) for each in found] == [
        ("smtp-bbb69b3511019203d7b32f52ff4e466e", "bbb69b3511019203", CONTENT_HASH),
        ("smtp-0f3d64288b68ddd12b0cf705b3994dc3", "749e0d9f015e626b", CONTENT_HASH),
    ]


@pytest.mark.parametrize(
    ("head", "id", "request_hash"),
    [
        (
            b"From: =?gb2312?B?0oq3ZYJT?= <a@example.org>\n",
            "smtp-f761d4995b4cee136c2405505104ac7c",
            "f761d4995b4cee13",
        ),
        (
            b"X-Notify-Id: 7\nSubject: =?gb2312?B?0oq3ZZX4?=\n",
            "smtp-0f3d64288b68ddd12b0cf705b3994dc3",
            "a3938a311aeaa852",
        ),
        (
            b"X-Notify-Id: =?iso-8859-1?q?=80?=\n",
            "smtp-bbb69b3511019203d7b32f52ff4e466e",
            "bbb69b3511019203",
        ),
        (
            b"X-Notify-Id: 7\nSubject: a\xe2\x80\x8cb\n",
            "smtp-0f3d64288b68ddd12b0cf705b3994dc3",
            "aad3aa297dd09f1c",
        ),
    ],
)
def test_a_retry_across_the_upgrade_from_0_8_is_recognized(site, head, id, request_hash):
    """0.8.0 wrote these values, and misread each of these headers."""
    email = built(site, head + DATED)
    assert (email.id, email.request_hash) == (id, request_hash)


def test_a_raw_name_and_subject_are_read_in_the_charset_of_the_text(site):
    head = "From: Иван <a@example.org>\nSubject: Привет\nContent-Type: text/plain; charset=koi8-r"
    email = built(site, f"{head}\n\nHi\n".encode("koi8-r"))
    assert (email.sender, email.subject) == ("Иван <a@example.org>", "Привет")


@pytest.mark.parametrize("id", [None, "by-http"])
def test_a_list_header_alone_promises_no_one_click(site, id):
    email = built(site, b"List-Unsubscribe: <https://example.org/issues/7>\n" + DATED, id=id)
    assert one_click_link(email) is None
    assert "notify.one_click" not in email.labels


def test_an_email_that_0_10_stored_with_its_label_beyond_the_limit_is_still_read(site):
    labels = {f"label-{n}": "x" for n in range(MAX_LABELS)} | {"notify.one_click": "false"}
    stored = built(site, DATED).to_dict() | {"labels": labels}
    assert Notification.from_dict(stored).labels == labels


@pytest.mark.parametrize("id", [None, "shop:7"])
def test_a_loop_is_known_by_what_only_notify_writes(site, id):
    own_header = b"X-Notification-ID: 42\n"
    email = built(site, own_header + (b"\nHello\n" if id else DATED), id=id)
    composer = MailComposer(mail_settings(25), site.attachments)
    sent = composer.compose(email, datetime.now(UTC)).content
    with pytest.raises(InvalidNotification, match="mail loop"):
        built(site, sent)


def test_what_would_be_untrue_or_private_is_removed(site):
    removed = (
        *("Bcc", "BCC ", "Sender", "Return-Path", "Received", "DKIM-Signature", "Resent-To"),
        *("ARC-Seal", "X-SMTPAPI", "X-SES-Configuration-Set", "X_Mailgun_Tag", "Content-Length"),
    )
    head = "".join(f"{name}: a\n b\n" for name in removed).encode()
    mbox = b"\xef\xbb\xbfFrom cron Sun Jan  3 10:00:00 2027\n"
    assert built(site, mbox + head + DATED).mime == built(site, DATED).mime
    assert (
        built(site, DATED).mime
        == "Date: today\r\nMessage-ID: <1@a>\r\nSubject: Hi\r\n\r\nHello\r\n"
    )


@pytest.mark.parametrize(
    ("header", "sender"),
    [
        (b"Acme, Inc. <j@example.org>", '"Acme, Inc." <j@example.org>'),
        (b"[Wiki] Bot: news <j@example.org>", '"[Wiki] Bot: news" <j@example.org>'),
        (b"j@example.org, Bo <b@example.org>", "j@example.org"),
        (b"Team: Jo <j@example.org>;", "Jo <j@example.org>"),
        (b'"Doe, John" <j@example.org>, b@example.org', '"Doe, John" <j@example.org>'),
        (b"j@example.org (John)", "John <j@example.org>"),
        (b"=?utf-8?q?J=C3=B6rg?= <j@example.org>", "Jörg <j@example.org>"),
        (b"J\xc3\xb6rg <j@example.org>", "Jörg <j@example.org>"),
        (b"=?utf-8?q?a=0D=0ABcc=3A_b?= <j@example.org>", '"a  Bcc: b" <j@example.org>'),
        (
            b'"Bo <b@example.org> via X" <j@example.org>',
            '"Bo <b@example.org> via X" <j@example.org>',
        ),
        (b"(b@example.org) j@example.org", '"b@example.org" <j@example.org>'),
        (b"(" * 1500, None),
        (b"WordPress <wordpress@localhost>", None),
        (b"<>", None),
    ],
)
def test_from_becomes_one_sender_or_none(site, header, sender):
    assert built(site, b"From: " + header + b"\n\nHi").sender == sender


@pytest.mark.parametrize(
    ("author", "reply_to"),
    [("jo@example.com", "jo@example.com"), ("Shop <Notify@example.com>", None)],
)
def test_a_providers_own_address_does_not_replace_its_reply_to(site, author, reply_to):
    email = FinishedEmail(content=f"From: {author}\n\nHi".encode(), recipients=[ADA])
    [request] = requests_of(email, site, keeps_from=False)
    assert (request.sender, request.reply_to) == (None, reply_to)


def test_a_binary_part_is_refused_if_a_repair_would_damage_it(site):
    head = b"Content-Type: image/png\r\nContent-Transfer-Encoding: binary\r\n\r\n"
    assert built(site, head + b"\x89PNG\r\n")
    with pytest.raises(InvalidNotification, match="use base64"):
        built(site, head + b"\x89PNG\n\x1a\r\n")


@pytest.mark.parametrize(
    ("section", "field", "problem"),
    [
        ("send", "max_bytes", "257 bytes of text, but send.max_bytes is 256"),
        ("attachments", "max_bytes", "257 bytes of attachments, but attachments.max_bytes is 256"),
        ("attachments", "max_content_bytes", "attachments.max_content_bytes is 256"),
    ],
)
def test_only_the_size_limits_that_a_site_has_set_apply(site, tmp_path, section, field, problem):
    def message(size):
        parts = "".join(f"--b\n{head}\n{'x' * size}\n" for head in ("", "Content-Type: a/b\n"))
        return f"Content-Type: multipart/mixed; boundary=b\n\n{parts}--b--\n".encode()

    assert built(site, message(3 * 2**20))
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    provider = 'name = "a"\ntype = "smtp"\nhost = "localhost"\nsender = "a@example.com"'
    text = f"[{section}]\n{field} = 256\n[[providers]]\n{provider}\n"
    (config / "channels/email.toml").write_text(text)
    limited = load_settings(config, ENVIRON)
    assert built(limited, message(256))
    with pytest.raises(InvalidNotification, match=problem):
        built(limited, message(257))


@pytest.mark.parametrize(
    ("fields", "is_required"),
    [
        ({}, True),
        ({"headers": {"Precedence": "first-class"}}, True),
        ({"labels": {"notify.required": "false"}}, False),
        ({"labels": {"notify.required": "true", "notify.category": "news"}}, False),
        ({"labels": {"notify.required": "true", "notify.template_category": "news"}}, False),
        ({"priority": "bulk"}, False),
        ({"unsubscribe": "https://example.org/u"}, False),
        ({"headers": {"list-id": "<news.example.org>"}}, False),
        ({"headers": {"Precedence": "Bulk"}}, False),
        ({"body": None, "mime": "Precedence:\r\n bulk\r\n\r\n"}, False),
        ({"body": None, "mime": "LIST-UNSUBSCRIBE: <mailto:a@b>\r\n\r\n"}, False),
        ({"body": None, "mime": "\r\nList-Id: in the body\r\n"}, True),
    ],
)
def test_a_mass_mailing_is_never_required(fields, is_required):
    usual = {"subject": "Hi", "body": "Hello", "labels": {"notify.required": "true"}}
    email = Notification(channel="email", recipient=ADA, **usual | fields)
    assert is_required_email(email) == is_required


PIECES = [
    *(
        b"\r\n",
        b"\n",
        b"\r",
        b"\r\n\r\n",
        b" ",
        b"\t",
        b"\0",
        b"\xff",
        b"\xc3\xa4",
        b'"',
        b"(",
        b"<",
    ),
    *(b"From: ", b"Subject: ", b"Bcc: ", b"X-Notify-Id: ", b"X-Notify-Category: ", b"a@b.example"),
    *(b"Content-Type: multipart/mixed; boundary=b\n", b"Content-Type: message/rfc822\n"),
    *(b"Content-Type: multipart/signed; boundary=b\n", b"\n--b\n", b"\n--b--\n", b"x" * 1000),
    *(
        b"Content-Transfer-Encoding: base64\n",
        b"=?utf-16?b?ANg=?=",
        b"=?idna?q?xn--?=",
        b"=?",
        b"=",
    ),
]


@seed(110)
@settings(max_examples=400)
@given(st.lists(st.sampled_from(PIECES), max_size=14).map(b"".join))
def test_any_bytes_are_refused_with_a_cause_or_can_be_stored(site, content):
    try:
        email = built(site, content)
    except InvalidNotification as error:
        assert error.field == "mime"
        return
    assert Notification.from_dict(email.to_dict()) == email
    assert with_short_lines(email.mime) == email.mime
