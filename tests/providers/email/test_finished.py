"""A finished email as mail servers and the APIs that take MIME get it."""

import json
import subprocess
from base64 import b64decode

import pytest

from notify.config import Settings
from notify.config.channels import EmailSettings
from notify.config.provider_warnings import provider_warnings
from notify.config.receipts import ReceiptAddress
from notify.config.web import SmtpSettings
from notify.core.fields.mime import parts
from notify.core.outcomes import Reason
from notify.local.viewer.emails import open_email
from notify.providers import build_provider
from notify.providers.email.smtp_replies import SmtpStage, refusal
from notify.providers.http_provider import RequestComposer
from notify.providers.receipts.smtp_reports import judge_report
from notify.testing import FakeClient
from notify.testing.sandbox import Answer
from tests.providers.email.dkim_signing import signer, verified
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.finished_emails import (
    ADA,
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
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import Peer
from tests.support.providers.receipt_examples import PUBLIC_KEY
from tests.support.providers.values import failure, mail_settings

__all__ = ["signer"]


def delivered(notification, *, eight_bit=True, receipts_to=None, **settings):
    """Returns the commands and the content that a mail server gets."""
    heard = []
    greeting = b"250-peer\r\n250 8BITMIME\r\n" if eight_bit else b"250 peer\r\n"
    with Peer(mail_server({"EHLO": greeting}, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port, **settings))
        provider.send(notification, deadline=30, receipts_to=receipts_to)
    data = heard.index(b"DATA\r\n")
    return b"".join(heard[:data]), b"".join(e.removeprefix(b".") for e in heard[data + 1 : -1])


def body_of(content):
    return content.partition(b"\r\n\r\n")[2]


@pytest.mark.parametrize("build", [letter, everyday, invitation, forwarded])
def test_the_body_arrives_unchanged_with_a_valid_signature(signer, build):
    email = finished(build())
    commands, content = delivered(email, dkim=signer[0])
    assert body_of(content) == body_of(email.mime.encode("latin-1"))
    assert verified(content, signer[1])
    assert commands.count(b"RCPT") == 1 and f"RCPT TO:<{ADA}>".encode() in commands
    assert MARY in parsed(content)["To"] and CHARLES in parsed(content)["Cc"]


@pytest.mark.needs_program
@pytest.mark.parametrize("eight_bit", [True, False])
def test_an_smime_signature_stays_valid(signer, certificate, eight_bit):
    def smime(*arguments, given):
        command = ["openssl", "smime", *arguments]
        return subprocess.run(command, input=given, capture_output=True, check=True, timeout=60)

    part = "Content-Type: text/plain; charset=utf-8\r\n\r\nGrüße\r\n"
    keys = "-signer", certificate[0], "-inkey", certificate[1]
    signed = smime("-sign", *keys, given=part.encode()).stdout
    _, content = delivered(finished(HEAD.encode() + signed), eight_bit=eight_bit, dkim=signer[0])
    assert smime("-verify", "-noverify", given=content).stdout == part.encode()
    assert verified(content, signer[1])


def test_a_server_without_8bitmime_gets_the_same_content_in_seven_bits(signer):
    message = letter(cte="8bit")
    message.add_attachment(letter("Größe\n", cte="8bit"))
    email = finished(message.as_bytes().replace(b"Minutes", "Größe".encode(), 1))
    commands, content = delivered(email, eight_bit=False, dkim=signer[0])
    assert content.isascii() and b"8BITMIME" not in commands and verified(content, signer[1])
    texts = [each.get_content() for each in parsed(content).walk() if not each.is_multipart()]
    assert (parsed(content)["Subject"], texts) == ("Größe", ["Grüße\r\n.\r\n", "Größe\r\n"])
    assert b"BODY=8BITMIME" in delivered(email)[0]


def test_names_and_addresses_outside_ascii_are_encoded_or_left_out():
    head = f"To: Åda <{ADA}>, jörg@example.de, jo@bücher.example\nCc: jörg@example.de\n"
    head += "Reply-To: Jörg <j@example.de>\nX-Shop: Bücher\n"
    file = f'Content-Type: text/csv; name="{"ä" * 190}.csv"; charset=utf-8\n\nä\n'
    email = finished(f"{head}Content-Type: multipart/mixed; boundary=b\n\n--b\n{file}--b--\n")
    content = b64decode(json.loads(request_to("ses-api", email))["Content"]["Raw"]["Data"])
    assert content.isascii() and max(map(len, content.splitlines())) <= 998
    message = parsed(content)
    assert [message[name] for name in ("To", "Cc", "Reply-To", "X-Shop")] == [
        f"Åda <{ADA}>, jo@xn--bcher-kva.example",
        *(None, "Jörg <j@example.de>", "Bücher"),
    ]
    (part,) = message.iter_parts()
    assert (part.get_filename(), part.get_content()) == (f"{'ä' * 190}.csv", "ä")


@pytest.mark.parametrize(
    "head", ["", "To: root\nReply-To: root\nCc: root\n", "To:\nDate: \nMessage-ID:\n"]
)
def test_missing_headers_are_added(head):
    email = finished(f"{head}\nHello\n", reply_to="cron@example.net")
    message = parsed(delivered(email, sender_name="Shop", reply_to="help@example.org")[1])
    assert message["Date"].datetime
    assert sorted(each for each in message.items() if each[0] != "Date") == [
        ("From", "Shop <notify@example.org>"),
        ("Message-ID", "<shop=3A7@example.org>"),
        ("Reply-To", "cron@example.net"),
        ("To", ADA),
        ("X-Notification-Id", "shop:7"),
    ]


def test_given_headers_stay_as_they_are():
    head = (
        "to: undisclosed-recipients:;\r\nREPLY-TO: a@example.net,\r\n\tb@example.net\r\n"
        "Date: Fri, 1 May 2026 12:30:00 +0200\r\nMessage-Id: <1@host>\r\nAuto-Submitted: no\r\n"
    )
    email = finished(f"{head}\nHi\n", sender="Desk <desk@example.org>", reply_to="c@example.net")
    own = "From: Desk <desk@example.org>\r\nX-Notification-Id: shop:7\r\n"
    assert delivered(email)[1] == f"{own}{head}\r\nHi\r\n".encode()


@pytest.mark.parametrize(
    ("head", "count"),
    [
        ("List-Unsubscribe: <mailto:off@example.org>,\n <HTTPS://example.org/off>\n", 0),
        (
            "List-Unsubscribe: <https://e>\nlist-unsubscribe-post: List-Unsubscribe=One-Click\n",
            1,
        ),
        ("List-Unsubscribe: <http://example.org/off>\n", 0),
        ("List-Unsubscribe: <mailto:off@example.org?body=https://example.org>\n", 0),
    ],
)
def test_the_one_click_header_is_passed_on_but_never_added(head, count):
    assert delivered(finished(f"{head}\nHi\n"))[1].count(b"List-Unsubscribe=One-Click") == count


@pytest.mark.parametrize(
    "head", ["Content-Type: multipart/related; boundary=a", "Content-Type: a/b; c*", "To: a@[, :;@"]
)
def test_the_sandbox_takes_and_shows_a_malformed_email(mails, sandbox, head):
    mails.send(finished(f"{head}\nSubject: Broken\n\nHello\n"), deadline=30)
    (item,) = sandbox.received()
    assert "Broken" in dict(open_email(item).headers).values()


def test_sendgrid_gets_the_id_and_the_tracking_option_in_one_header():
    address = ReceiptAddress(generation="2", token="t", url="")
    options = {"receipts": "sendgrid", "receipts_secret_file": PUBLIC_KEY, "click_tracking": False}
    message = parsed(delivered(finished(), receipts_to=address, **options)[1])
    assert [*map(json.loads, message.get_all("X-SMTPAPI"))] == [
        {
            "filters": {"clicktrack": {"settings": {"enable": 0}}},
            "unique_args": {"notify_id": "shop:7", "notify_generation": "2"},
        }
    ]


def request_to(name, email):
    return RequestComposer(settings_of(name, contract(name))).compose(email).body


def test_an_api_with_an_envelope_is_given_only_the_recipient():
    email = finished(invitation())
    request = json.loads(request_to("ses-api", email))
    assert request["Destination"] == {"ToAddresses": [ADA]}
    content = b64decode(request["Content"]["Raw"]["Data"])
    assert MARY in parsed(content)["To"] and CHARLES in parsed(content)["Cc"]
    kinds = [[each.media_type for each in parts(text)] for text in (content.decode(), email.mime)]
    assert kinds[0] == kinds[1]
    form = request_to("mailgun-api", email)
    assert f'name="to"\r\n\r\n{ADA}\r\n'.encode() in form and CHARLES.encode() in form


@pytest.mark.parametrize(
    ("recipient", "to"),
    [("ADA@example.com", '"Lovelace, Ada" <ADA@example.com>'), ("x@example.com", "x@example.com")],
)
def test_graph_is_told_of_nobody_but_the_recipient(recipient, to):
    email = finished(f"{HEAD}TO : more@example.com\n\nHi\n", recipient=recipient)
    message = parsed(b64decode(request_to("microsoft-graph", email)))
    assert (message.get_all("To"), message["Cc"], message["Bcc"]) == ([to], None, None)


@pytest.mark.parametrize(
    ("host", "obeys"),
    [
        ("smtp.resend.com", False),
        ("smtp-broadcasts.postmarkapp.com", False),
        ("myresend.com", True),
    ],
)
def test_the_servers_that_may_read_the_headers(host, obeys):
    assert mail_settings(587, host=host).obeys_envelope is obeys


@pytest.mark.parametrize(
    "quoted", [MARY, CHARLES, "Lovelace, Ada", "Ihr Code lautet 314159", "Rechnung März.pdf"]
)
def test_a_reply_keeps_nothing_that_it_quotes(mails, sandbox, quoted):
    message = letter("Hallo! Ihr Code lautet 314159.\n", cte="base64")
    message.add_attachment(b"%PDF", "application", "pdf", filename="Rechnung März.pdf")
    sandbox.script(ADA, Answer(smtp_stage="dot", smtp_reply=f"554 5.6.0 Refused: {quoted}"))
    answer = failure(mails, finished(message)).answer
    assert answer.replace(" *", "*") == "5.6.0 Refused:***"


@pytest.mark.parametrize("stage", [SmtpStage.RCPT, SmtpStage.DOT])
@pytest.mark.parametrize("text", ["5.4.6 mail for example.com loops back", "5.4.6 Too many hops"])
def test_a_loop_is_explained_and_suppresses_nobody(stage, text):
    refused, bounced = refusal(stage, 554, text), judge_report(f"554 {text}")
    assert (refused.kind, refused.reason) == ("permanent", Reason.REFUSED)
    assert "loop" in refused.detail and "loop" in bounced.detail
    assert not refused.suppress and not bounced.suppress


@pytest.mark.parametrize("text", ["a", "\x01", "ü"])
def test_the_cheap_bound_of_the_size_holds(text):
    email = finished(f"\n{text * 9000}\n", subject="ü" * 900, reply_to=f"{'ü' * 99} <{MARY}>")
    assert email.size <= email.size_at_most


def test_the_fake_client_keeps_one_notification_for_each_recipient():
    client = FakeClient()
    client.send_email(invitation(), [ADA, MARY], id="minutes")
    assert [(each.id, each.recipient, each.subject) for each in client.sent] == [
        ("minutes", ADA, "Minutes"),
        ("minutes:2", MARY, "Minutes"),
    ]
    assert parsed(client.sent[1].mime.encode("latin-1")).get_body().get_content()[:5] == "Grüße"


@pytest.mark.parametrize(
    ("listen", "profiles", "warns"),
    [
        ("127.0.0.1:2587", ["resend-api"], True),
        ("127.0.0.1:2587", ["resend-api", "mailgun-api"], False),
        (None, ["resend-api"], False),
    ],
)
def test_config_check_warns_if_no_provider_takes_what_smtp_brings(listen, profiles, warns):
    providers = [settings_of(each, contract(each)) for each in profiles]
    email = EmailSettings.model_construct(providers=providers)
    values = {"channels": {"email": email}, "smtp": SmtpSettings(listen=listen)}
    found = provider_warnings(Settings().model_copy(update=values), {})
    assert any("no provider takes MIME" in each for each in found) is warns
