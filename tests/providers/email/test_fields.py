"""An email's sender, names, copies, headers and attached content, without servers."""

from base64 import encodebytes
from email import message_from_bytes, policy
from email.header import decode_header, make_header
from email.utils import getaddresses

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify import Attachment, InvalidNotification, Notification, Settings
from notify.config.api_keys import ApiKey
from notify.config.senders import SenderList, allows_sender
from notify.core.fields.email_fields import EMAIL_FIELDS, Mailbox
from notify.core.outcomes import PermanentFailure
from notify.errors import NotAllowed
from notify.intake import SendRequest
from notify.intake.permissions import authorize
from notify.providers.email.message import MailComposer
from notify.providers.redaction import excerpt, private_to
from notify.testing import FakeClient
from tests.providers.email.fields import EACH_FIELD, PDF
from tests.support.providers.values import ADDRESS, mail, mail_settings, sms, written


def parsed(notification):
    return message_from_bytes(written(notification), policy=policy.default)


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("a@example.com", ["a@example.com"]),
        (" a@example.com ;<b@example.com>, ", ["a@example.com", "b@example.com"]),
        (
            '"Doe, J; Jr" <a@example.com>,B<b@example.com>',
            ['"Doe, J; Jr" <a@example.com>', "B <b@example.com>"],
        ),
        (["Doe, Jane <a@example.com>"], ['"Doe, Jane" <a@example.com>']),
        (['"Zoë" < a@example.com >'], ["Zoë <a@example.com>"]),
        (['Jane "JD" Doe <a@example.com>'], ['"Jane \\"JD\\" Doe" <a@example.com>']),
        ([], []),
        ("", []),
        (None, []),
    ],
)
def test_copies_are_read_as_people_write_them(given, stored):
    assert list(mail(cc=given).cc) == stored


@pytest.mark.parametrize(
    ("field", "value", "problem"),
    [
        ("cc", ["a@example.com, secret@example.com"], "entry 1: must be one address"),
        ("cc", ["secret@example.com, Bob <b@example.com>"], "entry 1: must be one address"),
        ("cc", "Secret, Jane <a@example.com>", "entry 1: must be one address"),
        ("cc", ["a@example.com", "secret"], "entry 2: must be one address"),
        ("cc", ["a@example.com\r\nBcc: secret@example.com"], "entry 1: must be one address"),
        ("cc", ["secret\ud800@example.com"], "entry 1: must be one address"),
        ("cc", [7], "entry 1: must be text"),
        ("cc", {"secret": 1}, "must be a list"),
        ("bcc", [f"secret{n}@example.com" for n in range(50)], "49 addresses together"),
        ("sender", "Secret\n <a@example.com>", "the name must not contain control"),
        ("sender", "=?utf-8?q?Secret=0A?= <a@example.com>", "the name must be plain text"),
        ("reply_to", "secrët@example.com", "must be ASCII before the @"),
        ("reply_to", ["secret@example.com"], "must be text"),
        ("recipient_name", "Secret\u202e", "must not contain control"),
        ("recipient_name", "secret" * 22, "at most 128"),
        ("headers", {"Bcc": "secret"}, "a name must be X-"),
        ("headers", {"X-A: secret": "1"}, "a name must be X-"),
        ("headers", {"X-A": "secret\r\nBcc: a@example.com"}, "one line"),
        ("headers", {"X-A": "=?utf-8?q?secret=0A?="}, "one line"),
        ("headers", {"X-A": " "}, "1 to 900"),
        ("headers", {"X-A": 7}, "1 to 900"),
        ("headers", {"X-A": "1", "x-a": "2"}, "differ only in case"),
        ("headers", [("X-A", "secret")], "names to strings"),
    ],
)
def test_a_bad_value_is_refused_without_being_quoted(field, value, problem):
    with pytest.raises(InvalidNotification, match=f"^{field}: .*{problem}") as raised:
        mail(**{field: value})
    assert "secret" not in str(raised.value).lower()


@pytest.mark.parametrize(
    "name",
    [
        "X-Notification-Id",
        "x-notification-token",
        "X-SMTPAPI",
        "x-smtpapi",
        "X-Mailgun-Variables",
        "X-PM-KeepID",
        "X-SES-CONFIGURATION-SET",
        "X-MC-BccAddress",
        "X-MSYS-API",
        "X-Failed-Recipients",
        "X-PM_Tag",
    ],
)
def test_control_headers_are_reserved(name):
    with pytest.raises(InvalidNotification, match="is reserved"):
        mail(headers={name: "1"})


def test_a_header_that_a_providers_receipts_need_is_not_replaced():
    composer = MailComposer(mail_settings(25), Settings().attachments)
    with pytest.raises(PermanentFailure, match="reserved"):
        composer.prepare(mail(headers={"x-acme-id": "other"}), {"X-Acme-Id": "7"})


@pytest.mark.parametrize("field", EACH_FIELD)
def test_each_field_is_for_email_only_counts_in_the_digest_and_survives_the_wire(field):
    values = {field: EACH_FIELD[field]}
    with pytest.raises(InvalidNotification, match=f"^{field}: is not used by channel sms"):
        sms(**values)
    email, client = mail(**values), FakeClient()
    client.send(email)
    assert client.sent == [email]
    assert client.sent[0].content_hash == email.content_hash != mail().content_hash


def test_unset_fields_leave_the_wire_and_the_digest_as_older_workers_know_them():
    empty = mail(recipient_name="", sender="", reply_to=None, cc=[], bcc="", headers={})
    assert empty.to_dict().keys().isdisjoint(EMAIL_FIELDS)
    assert empty.content_hash == mail().content_hash


@pytest.mark.parametrize("field", ["cc", "bcc"])
def test_an_email_with_an_unsubscribe_link_has_no_copies(field):
    with pytest.raises(InvalidNotification, match=f"^{field}: cannot be combined with unsubscribe"):
        mail(unsubscribe="https://example.com/u/7", **{field: ["mary@example.com"]})


def test_pythons_parser_reads_what_was_meant():
    message = parsed(
        mail(
            recipient_name="Lovelace, Ada",
            sender="Café Zoë <shop@bücher.example>",
            reply_to='"J. \\"JD\\" Doe" <help@example.com>',
            cc=[
                "山田 <yamada@example.com>",
                "MARY@example.com",
                "mary@example.com",
                ADDRESS.upper(),
            ],
            bcc=["hidden@example.com"],
            headers={"X-Order": "7", "X-Note": "Grüße " * 30 + "!", "X-Json": "x" * 900},
        )
    )
    names = ("To", "From", "Reply-To", "Cc")
    assert [(a.display_name, a.addr_spec) for n in names for a in message[n].addresses] == [
        ("Lovelace, Ada", ADDRESS),
        ("Café Zoë", "shop@xn--bcher-kva.example"),
        ('J. "JD" Doe', "help@example.com"),
        ("山田", "yamada@example.com"),
        ("", "MARY@example.com"),
    ]
    assert (message["X-Order"], message["X-Json"]) == ("7", "x" * 900)
    assert message["X-Note"] == "Grüße " * 30 + "!"
    assert "hidden" not in message.as_string()


@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.text(max_size=128) | st.text(' ",;<>@\\():.=?aü', max_size=20))
def test_no_display_name_adds_a_header_or_an_address(name):
    try:
        email = mail(recipient_name=name, cc=[str(Mailbox("mary@example.com", name))])
    except InvalidNotification:
        return
    assert Notification.from_dict(email.to_dict()) == email
    content = written(email)
    message = message_from_bytes(content)
    assert set(message.keys()) == {*message_from_bytes(written(mail())).keys(), "Cc"}
    assert max(map(len, content.split(b"\r\n"))) <= 998
    found = getaddresses([message[each].replace("\r\n", "") for each in ("To", "Cc")])
    assert [address for _, address in found] == [ADDRESS, "mary@example.com"]
    assert str(make_header(decode_header(found[0][0]))) == (email.recipient_name or "")


def test_a_providers_response_is_kept_without_copies_and_names():
    email = mail(recipient_name="Ada Lovelace", bcc=["Mary Shelley <shelley@bücher.example>"])
    answer = b"550 Ada Lovelace, Mary Shelley <shelley@xn--bcher-kva.example>: shelley unknown"
    assert excerpt(answer, private_to(email)) == "550 ***, *** <***>: *** unknown"


# Attached content


def test_attached_content_needs_no_folder():
    logo = Attachment.from_bytes("logo.png", b"\x89PNG", inline=True)
    wrapped = {"filename": "März.csv", "content": encodebytes(b"a,b\n" * 50).decode()}
    attachments = (PDF, Attachment.from_dict(wrapped), logo)
    message = parsed(mail(html='<img src="cid:logo.png">', attachments=attachments))
    files = [
        (each.get_filename(), each.get_content_type(), each.get_payload(decode=True))
        for each in message.walk()
        if each.get_filename()
    ]
    assert files == [
        ("logo.png", "image/png", b"\x89PNG"),
        ("7.pdf", "application/pdf", b"%PDF\x00\xff"),
        ("März.csv", "text/csv", b"a,b\n" * 50),
    ]


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"content": "not base64!"}, "content must be base64"),
        ({"content": "data:application/pdf;base64,QQ=="}, "content must be base64"),
        ({"content": 7}, "content must be base64"),
        ({"filename": "../7.pdf"}, "filename must have no path"),
        ({"filename": "7\r\n.pdf"}, "filename must have no path"),
        ({"filename": None}, "filename must have 1 to 200"),
        ({"type": "text/plain\r\nBcc: a"}, "type must be a media type"),
        ({"type": 7}, "type must be a media type"),
        ({"inline": True}, "inline is for images"),
        ({"folder": "invoices"}, "each must be an object"),
    ],
)
def test_bad_attached_content_is_refused(changes, problem):
    with pytest.raises(InvalidNotification, match=f"^attachments: {problem}"):
        Attachment.from_dict(PDF.to_dict() | changes)


def test_attached_content_has_a_limit_of_its_own():
    client, half = FakeClient(), Attachment.from_bytes("half", bytes(1 << 20))
    client.send(mail(attachments=(half, half)))
    with pytest.raises(InvalidNotification, match="2097158 bytes of content, but the limit is"):
        client.send(mail(attachments=(half, half, PDF)))


# Who may ask for what


@pytest.mark.parametrize(
    ("pattern", "sender", "allowed"),
    [
        ("shop@example.com", "Any Name <SHOP@Example.com>", True),
        ("shop@example.com", "shop+x@example.com", False),
        ("shop@example.com", '"shop@example.com" <other@example.com>', False),
        ("*@bücher.example", "a@xn--bcher-kva.example", True),
        ("*@example.com", "a@mail.example.com", False),
        ("*@example.com", "a@badexample.com", False),
        ("Shop <shop@example.com>", "Shop <shop@example.com>", True),
        ("Shop <shop@example.com>", "shop@example.com", True),
        ("Shop <shop@example.com>", "Your bank <shop@example.com>", False),
        ("*", "a@example.org", True),
    ],
)
def test_sender_patterns(pattern, sender, allowed):
    assert allows_sender(SenderList(allowed=[pattern]).allowed, sender) == allowed


@pytest.mark.parametrize("pattern", ["example.com", "@example.com", "a*@example.com", "*@*.com"])
def test_a_pattern_that_would_match_nothing_is_a_configuration_error(pattern):
    with pytest.raises(ValueError, match="must be like"):
        SenderList(allowed=[pattern])


@pytest.mark.parametrize("field", EACH_FIELD)
def test_what_a_key_that_is_limited_to_templates_may_add(field):
    key = ApiKey(name="shop", scopes=["send"], sha256="0" * 64, templates=["code"])
    request = SendRequest(
        channel="email", recipient=ADDRESS, template="code", **{field: EACH_FIELD[field]}
    )
    if field in ("cc", "bcc", "attachments", "sender"):
        with pytest.raises(NotAllowed, match=f"^{field}: "):
            authorize(request, key, Settings())
    else:
        assert getattr(authorize(request, key, Settings()), field) == EACH_FIELD[field]


@pytest.mark.parametrize(
    ("templates", "name", "sent"),
    [
        (["code"], "Locked, see https://example.org/x", "Locked, see https:/ /example. org/x"),
        (["code"], "J.Smith", "J.Smith"),
        (None, "Example.org", "Example.org"),
    ],
)
def test_a_key_that_is_limited_to_templates_sends_no_link_in_a_name(templates, name, sent):
    key = ApiKey(name="shop", scopes=["send"], sha256="0" * 64, templates=templates)
    request = SendRequest(
        id="1", channel="email", recipient="ada@example.com", template="code", recipient_name=name
    )
    assert authorize(request, key, Settings()).recipient_name == sent


def test_an_email_joins_a_thread_with_its_ids_neither_encoded_nor_split():
    ids = [f"<{'a+=' * 30}{number}@example.org>" for number in range(30)]
    headers = {"In-Reply-To": ids[-1], "references": ",\r\n\t".join(ids), "Importance": "high"}
    content = written(mail(headers=headers | {"List-Id": "Help <help.example.org>"}))
    message = message_from_bytes(content)
    kept = [ids[0], *ids[-7:]]
    assert (message["In-Reply-To"], message["References"].split()) == (ids[-1], kept)
    # The notification keeps every id, so its hash is the same as in earlier releases.
    assert mail(headers=headers).headers["references"].split() == ids
    assert (message["Importance"], message["List-Id"]) == ("high", "Help <help.example.org>")
    assert max(map(len, content.splitlines())) < 200


@pytest.mark.parametrize("value", ["order 7", "<7@a.org>\r\nBcc: <b@a.org>", "<ü@a.org>"])
def test_a_thread_header_holds_only_message_ids(value):
    with pytest.raises(InvalidNotification, match="References must be message ids in angle"):
        mail(headers={"References": value})


def test_related_parts_name_the_type_of_the_first():
    logo = Attachment.from_bytes("logo.png", b"\x89PNG\r\n\x1a\n", inline=True)
    message = parsed(mail(html='<img src="cid:logo.png">', attachments=(logo,)))
    (related,) = (each for each in message.walk() if each.get_content_subtype() == "related")
    assert related.get_param("type") == related.get_payload(0).get_content_type() == "text/html"
