"""Receipts and bounces. The sandbox's own receiver of webhooks plays the one who gets them."""

import json
from email import message_from_bytes, policy
from smtplib import SMTP

import pytest

from notify.testing.sandbox import Answer, Sandbox, SandboxClient, bounce
from tests.support.waiting import eventually
from tests.tools.sandbox.clients import Reply, mail, request

NUMBER = "+491701234567"
HOOK = "/hook/secret"


def text(sandbox: Sandbox, to: str = NUMBER) -> Reply:
    body = {"to": to, "text": "Hi", "id": "n-1", "receipt_url": f"{sandbox.http_url}{HOOK}?id=n-1"}
    return request(sandbox.http_url, "POST", "/sms", json.dumps(body).encode())


@pytest.mark.parametrize(
    ("to", "expected"),
    [
        (NUMBER, [{"status": "delivered"}]),
        ("+491709990002", [{"status": "undelivered", "code": "unknown_subscriber"}]),
        ("+491709990003", [{"status": "delivered"}, {"status": "opted_out"}]),
    ],
)
def test_receipts_carry_the_id_that_the_gateway_gave(
    sandbox: Sandbox, to: str, expected: list[dict[str, str]]
) -> None:
    id = text(sandbox, to).json()["id"]
    posted = sandbox.wait_for(len(expected), 10, HOOK)
    assert [json.loads(each.body) for each in posted] == [{"id": id, **each} for each in expected]


def test_an_early_receipt_is_there_before_the_answer(sandbox: Sandbox) -> None:
    sandbox.script(NUMBER, Answer(receipts="early"))
    text(sandbox)
    assert len(sandbox.received(HOOK)) == 1


def test_a_forged_receipt_has_another_secret(sandbox: Sandbox) -> None:
    sandbox.script(NUMBER, Answer(receipts="forged"))
    text(sandbox)
    assert [each.recipient for each in sandbox.wait_for(2, 10)] == [NUMBER, "/hook/terces"]


def test_a_receipt_follows_a_cut_connection_and_is_repeated_until_taken(sandbox: Sandbox) -> None:
    sandbox.script(NUMBER, Answer(reset="after", receipts="delivered"))
    sandbox.script(HOOK, Answer(reset="after"), Answer(status=503))
    with pytest.raises(ConnectionError):
        text(sandbox)
    eventually(lambda: len(sandbox.receipts("n-1")) == 3, "three attempts")
    assert [each.answered for each in sandbox.receipts()] == [None, 503, 200]
    assert SandboxClient(sandbox.http_url).receipts() == sandbox.receipts()


def test_a_bounce_reports_on_the_mail_and_encloses_it(sandbox: Sandbox) -> None:
    with SMTP("127.0.0.1", sandbox.smtp_port) as smtp:
        smtp.send_message(mail("ada@example.org", subject="Grüße"))
    report = message_from_bytes(bounce(sandbox.received()[0]), policy=policy.default)
    assert report.get_content_type() == "multipart/report"
    assert report.get_param("report-type") == "delivery-status"
    *_, recipient, _, original = report.walk()
    assert dict(recipient) == {
        "Final-Recipient": "rfc822; ada@example.org",
        "Action": "failed",
        "Status": "5.1.1",
        "Diagnostic-Code": "smtp; 550 5.1.1 No such user",
    }
    assert original["Subject"] == "Grüße"
