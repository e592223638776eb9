"""Bounces and complaints by email, and one meaning for a reply however it arrives."""

from base64 import encodebytes

import pytest

from notify.errors import ForgedReceipt, InvalidInput
from notify.formats.recipients import hash_recipient
from notify.providers.email.smtp_replies import SmtpStage, refusal
from notify.providers.receipts.bounces import read_bounces
from notify.providers.receipts.reading import read_receipt
from tests.support.providers.bounces import (
    ADA,
    DAEMON,
    EXIM,
    bounced,
    complaint,
    fields,
    original,
    plain,
    report,
)
from tests.support.providers.receipt_examples import NOW, provider_named, settings
from tests.support.providers.smtp_refusals import REPLIES

pytestmark = pytest.mark.essential

__all__ = ["original", "settings"]


def read(mail, settings):
    (receipt,) = read_bounces(mail, settings, NOW)
    assert (receipt.provider, receipt.id, receipt.generation) == ("dsn", "shop:7", 2)
    return receipt


def effects(mail, settings):
    return [(each.recipient_key, each.suppress) for each in read_bounces(mail, settings, NOW)]


@pytest.mark.parametrize(
    ("action", "status", "reply", "expected"),
    [
        ("failed", "5.1.1", "550 <ada@example.com> ungültig", ("undelivered", "5.1.1", True)),
        ("Failed (for good)", "5.0.0", "550-5.1.1 Who?", ("undelivered", "5.1.1", True)),
        ("failed", "5.0.0", "550 No such user here", ("undelivered", "5.0.0", True)),
        ("failed", "5.4.4", "Host or domain name not found", ("undelivered", "5.4.4", True)),
        ("failed", "5.0.0", f"550 Unknown user {ADA}", ("undelivered", "5.0.0", False)),
        ("error", "5.2.2", "552 Full", ("undelivered", "5.2.2", False)),
        ("failed", "5.2.2", "552 Full", ("undelivered", "5.2.2", False)),
        ("failed", "5.1.1", "552 5.1.1 Over quota", ("undelivered", "5.1.1", False)),
        ("failed", "5.1.1", "550 Client host blocked", ("undelivered", "5.1.1", False)),
        ("failed", "5.7.1", "554 Blocked using Spamhaus", ("undelivered", "5.7.1", False)),
        ("failed", "5.1.3", "553 https://blocklist.example/", ("undelivered", "5.1.3", False)),
        ("failed", "4.4.7", "", ("undelivered", "4.4.7", False)),
        ("failed", "5.0.0", "450 User unknown", ("undelivered", "5.0.0", False)),
        ("expired", "", "", ("undelivered", "", False)),
        ("delayed", "4.1.1", "450 User unknown", ("pending", "4.1.1", False)),
        ("delivered", "2.0.0", "250 OK", ("delivered", "", False)),
        ("lost", "5.1.1", "550 User unknown", ("unlisted", "lost", False)),
    ],
)
def test_only_a_dead_address_is_suppressed(settings, original, action, status, reply, expected):
    receipt = read(bounced(original, action, status, reply), settings)
    assert (receipt.state, receipt.code, receipt.suppress) == expected
    assert receipt.recipient_key == hash_recipient("email", ADA)


@pytest.mark.parametrize(
    ("reply", "detail"),
    [
        ("550 5.1.1 has sent to too many recipients this hour", "we exceeded the server's rate"),
        ("550 5.4.1 Recipient address rejected: Access denied", "the address does not exist"),
        ("552 5.2.2 Sorry", "the mailbox is full"),
    ],
)
def test_the_explanation_follows_the_words_if_they_decide(settings, original, reply, detail):
    assert read(bounced(original, reply=reply), settings).detail.startswith(detail)


def vendor_events(reply):
    """Returns each vendor's report of the reply, under its label for a dead address."""
    quoted = f"smtp; {reply}"
    recipients = [{"emailAddress": ADA, "diagnosticCode": quoted}]
    resend = {"type": "Permanent", "diagnosticCode": [quoted]}
    mailgun = {"severity": "permanent", "recipient": ADA, "delivery-status": {"message": reply}}
    return {
        "ses": {
            "eventType": "Bounce",
            "mail": {"messageId": "m"},
            "bounce": {"bounceType": "Permanent", "bouncedRecipients": recipients},
        },
        "postmark": {"MessageID": "m", "Type": "HardBounce", "Email": ADA, "Details": quoted},
        "resend": {
            "type": "email.bounced",
            "data": {"email_id": "m", "to": [ADA], "bounce": resend},
        },
        "mailgun": {"event-data": mailgun | {"user-variables": {"notify-id": "shop:7"}}},
    }


def test_a_reply_means_the_same_however_it_arrives(settings, original):
    replies = [reply.format(to=ADA) for stage, reply, _ in REPLIES if stage is SmtpStage.RCPT]
    replies += ["552 5.1.1 Mailbox is over quota", "550 Client host blocked using a blocklist"]
    for reply in replies:
        receipts = [
            read(bounced(original, status="5.0.0", reply=reply.replace("\n", "\n ")), settings),
            read(plain(original, f"<{ADA}>: host mx.example.com said: {reply}"), settings),
        ]
        for name, event in vendor_events(reply).items():
            scope, provider = provider_named(settings, name)
            receipts.append(read_receipt(event, provider.receipt_spec, scope, NOW))
        dialogue = refusal(SmtpStage.RCPT, int(reply[:3]), reply[4:], recipient=ADA)
        assert {each.suppress for each in receipts} == {dialogue.suppress}, reply
        assert len({(each.state, each.reason) for each in receipts}) == 1, reply


@pytest.mark.parametrize(
    ("old", "new", "is_ada"),
    [
        (b"message/rfc822", b"text/rfc822-headers", True),
        (b"message/rfc822", b"message/global-headers", True),
        (b"message/delivery", b"message/global-delivery", True),
        (b"boundary=b", b"boundary=broken", True),
        (b"<Ada@example.com>", b"forwarded@example.org", False),
    ],
)
def test_other_forms_of_a_report(settings, original, old, new, is_ada):
    receipt = read(bounced(original).replace(old, new), settings)
    assert (receipt.state, receipt.suppress) == ("undelivered", True)
    # The other address may be a hidden copy. If it is not, the archiver suppresses nobody.
    assert (receipt.recipient_key == hash_recipient("email", ADA)) == is_ada


QMAIL = """Hi. This is the qmail-send program at mx.example.com.
This is a permanent error; I've given up. Sorry it didn't work out.

<ada@example.com>:
{}

--- Below this line is a copy of the message."""
WARNING = """Your message to ada@example.com has not yet been delivered after 24 hours.
The last reply was: 550 5.1.1 User unknown

This is only a warning; the server will keep trying."""


@pytest.mark.parametrize(
    ("text", "state", "suppress"),
    [
        (EXIM.format(f"{ADA}\n    SMTP error after RCPT: 550 No such user"), "undelivered", True),
        (EXIM.format(f"{ADA}\n    after end of data: 550 Unknown user"), "undelivered", False),
        (EXIM.format(f"{ADA}\n    mailbox is full"), "undelivered", False),
        (EXIM.format(f"{ADA}\n    retry timeout exceeded"), "undelivered", False),
        (QMAIL.format("Sorry, no mailbox here by that name. (#5.1.1)"), "undelivered", True),
        (QMAIL.format("Remote host said: 554 5.7.1 Rejected as spam"), "undelivered", False),
        (f"{ADA}: 550 Rejected\n\nTip: perhaps the address does not exist.", "undelivered", False),
        ("550 5.1.1 User unknown", "undelivered", True),
        (WARNING, "pending", False),
        (QMAIL.format("This user doesn't have a yahoo.com account [0]"), "undelivered", True),
        (QMAIL.format("This account has been disabled or discontinued."), "undelivered", True),
        (QMAIL.format("User ada not listed in Domino Directory"), "undelivered", True),
        (QMAIL.format("Your account has been disabled."), "undelivered", False),
        (QMAIL.format("The mailbox is disabled temporarily."), "undelivered", False),
    ],
)
def test_a_bounce_in_plain_text(settings, original, text, state, suppress):
    receipt = read(plain(original, text), settings)
    assert (receipt.state, receipt.suppress) == (state, suppress)


@pytest.mark.parametrize("subject", ["Mail could not be delivered", "User unknown"])
def test_a_bounce_from_an_ordinary_sender_is_known_by_its_subject(settings, original, subject):
    head = f"From: gateway@example.net\nSubject: {subject}\n"
    receipt = read(plain(original, f"{ADA}: 550 5.1.1 Who?", head), settings)
    assert (receipt.state, receipt.suppress) == ("undelivered", True)


def test_the_original_may_be_quoted_or_encoded(settings, original):
    text = EXIM.format(f"{ADA}\n    550 5.1.1 User unknown")
    quoted = b"".join(b"> " + line for line in original.splitlines(keepends=True))
    encoded = encodebytes(plain(original, text, ""))
    head = f"{DAEMON}Content-Transfer-Encoding: base64\n\n".encode()
    assert read(plain(quoted, text), settings).suppress
    assert read(head + encoded, settings).suppress


def test_each_address_gets_its_own_receipt(settings, original):
    copied = b"Cc: Bob <bob@example.com>\r\n" + original
    full, dead = "552 5.2.2 Mailbox full", "550 5.1.1 User unknown"
    expected = [
        (hash_recipient("email", ADA), False),
        (hash_recipient("email", "bob@example.com"), True),
    ]
    groups = fields(reply=full) + fields("bob@example.com", reply=dead)
    assert effects(report(copied, groups), settings) == expected
    text = EXIM.format(f"{ADA}\n    {full}\n  bob@example.com\n    {dead}")
    assert effects(plain(copied, text), settings) == expected


def test_an_alias_is_not_suppressed_for_the_address_behind_it(settings, original):
    groups = f"Original-Recipient: rfc822;{ADA}\n" + fields("old@example.org")
    text = EXIM.format(f"old@example.org\n    (generated from {ADA})\n    550 5.1.1 User unknown")
    for mail in (report(original, groups), plain(original, text)):
        assert effects(mail, settings) == [(hash_recipient("email", ADA), False)]


def test_the_content_of_the_original_is_not_read_as_a_report(settings, original):
    content = f"\r\n\r\n{fields(reply='550 5.1.1 User unknown')}".encode()
    for mail in (plain(original + content, WARNING), bounced(original + content, "delayed")):
        assert read(mail, settings).state == "pending"


@pytest.mark.parametrize(
    "head",
    [
        f"From: {ADA}\nSubject: Automatic reply: Hello\nAuto-Submitted: auto-replied\n",
        f"From: {ADA}\nSubject: Re: Undeliverable parcel\n",
        f"From: {ADA}\nSubject: Abwesend\nReturn-Path: <>\n",
        "From: postmaster@example.com\nSubject: Out of office\n",
    ],
)
def test_a_reply_that_quotes_our_headers_is_no_bounce(settings, original, head):
    text = "I cannot be reached until May; call 550 1234. My old address does not exist."
    with pytest.raises(InvalidInput, match="neither a bounce"):
        read_bounces(plain(original, text, head), settings, NOW)


def test_our_subject_is_not_read_as_the_servers_words(settings, original):
    titled = b"Subject: Undeliverable: user unknown\r\n" + original
    quoting = '550 Rejected "Undeliverable: user unknown"'
    for mail in (bounced(titled, status="5.0.0", reply=quoting), plain(titled, quoting)):
        assert not read(mail, settings).suppress
    away = f"From: {ADA}\nSubject: Abwesend: Undeliverable: user unknown\n"
    with pytest.raises(InvalidInput, match="neither a bounce"):
        read_bounces(plain(titled, "Back in May.", away), settings, NOW)


def test_a_complaint_is_an_opt_out(settings, original):
    named = read(complaint(original, more=f"Original-Rcpt-To: <{ADA}>\n"), settings)
    assert (named.state, named.suppress) == ("opted_out", True)
    assert named.recipient_key == hash_recipient("email", ADA)
    assert effects(complaint(original, "Fraud"), settings) == [("", True)]
    for kind in ("not-spam", "auth-failure"):
        with pytest.raises(InvalidInput, match="not a complaint"):
            read_bounces(complaint(original, kind), settings, NOW)


@pytest.mark.parametrize("form", [bounced, complaint, lambda each: plain(each, "550 5.1.1 No")])
def test_a_report_counts_only_with_the_token_of_its_own_email(settings, original, form):
    for old, new in ((b"shop:7", b"shop:8"), (b"shop:7", b"\xff"), (b"ration: 2", b"ration: 1")):
        with pytest.raises(ForgedReceipt):
            read_bounces(form(original.replace(old, new)), settings, NOW)
    nested = b"Content-Type: message/rfc822\n\n" * 2000
    for other in (form(b"X-Notification-Id: shop:7\n"), original, b"", nested):
        with pytest.raises(InvalidInput):
            read_bounces(other, settings, NOW)
