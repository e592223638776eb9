"""What mail servers say when they refuse, and whose fault it is: the recipient's, this mail's, our
account's at the provider, or the server's.

Replies as big providers and servers give them, shortened. Sources: the field manual of SMTP replies
(github.com/ActiveCampaign/smtp-field-manual), the mails that sisimai tries itself on, and the pages
and threads where people ask about them.
"""

from typing import Any

import pytest

from notify.providers.email.smtp_replies import SmtpStage, own_words, refusal
from tests.support.providers.smtp_refusals import BAD_MAIL, DENIED, DOT, RCPT, REPLIES, Meaning
from tests.support.providers.values import ADDRESS

pytestmark = pytest.mark.essential


def judged(stage: SmtpStage, reply: str, **quotable: str) -> Meaning:
    code, _, text = reply.partition(" ")
    error = refusal(stage, int(code), text, **quotable)
    assert text not in str(error)
    kind = type(error)
    return kind, error.reason, error.slow_down, error.suppress, error.at_provider


@pytest.mark.parametrize(("stage", "reply", "meant"), REPLIES)
def test_whose_fault_it_is(stage: SmtpStage, reply: str, meant: Meaning) -> None:
    assert judged(stage, reply.format(to=ADDRESS), recipient=ADDRESS) == meant


TRAPS = [
    "throttle",
    "throttling",
    "greylist",
    "rate-limit",
    "rate.limit.exceeded",
    "too_many_connections",
    "too-many-messages",
    "relay-access-denied",
    "client.host.blocked.using.zen",
    "black-ip",
    "spamhaus",
    "reputation",
    "spam",
    "sender-rejected",
    "sending-paused",
    "submissionquota",
    "dmarc",
    "mailbox-full",
    "no-such-user",
    "100-per-hour",
    "5.4.5",
    "#5.4.5",
    "=?utf-8?q?=0A5.4.5=20?=",
]
# As servers quote the recipient, their domain, their mail server, a page about them.
QUOTING = [
    "450 4.1.2 <{to}>: Recipient address rejected: Domain not found",
    "450 4.1.2 {to}: Domain not found",
    "450 Unknown user {local} at {domain}",
    "550 5.1.1 <{to}>... User unknown",
    "550 no such user: {local}",
    "550 {to}\n{local} is not known here",
    "554 5.7.1 see https://{domain}/{local}?why={local}",
    "550 5.4.4 mx.{domain}[192.0.2.7] has no such domain (rcpt={to})",
]


@pytest.mark.parametrize("reply", QUOTING)
@pytest.mark.parametrize("trap", TRAPS)
def test_what_a_reply_quotes_is_no_part_of_its_meaning(trap: str, reply: str) -> None:
    def verdict(local: str, domain: str) -> Meaning:
        to = f"{local}@{domain}"
        return judged(RCPT, reply.format(to=to, local=local, domain=domain), recipient=to)

    host = f"{trap.strip('#=?').replace('_', '-')}.example"
    assert verdict(trap, "nowhere.example") == verdict("ada.lovelace", "nowhere.example")
    if "=" not in host:
        assert verdict("ada.lovelace", host) == verdict("ada.lovelace", "nowhere.example")


@pytest.mark.parametrize("subject", ["Relay access denied", "Too many connections", "greylisted"])
def test_a_subject_is_no_part_of_it_either(subject: str) -> None:
    reply = f'554 5.7.1 Refused: "{subject}"'
    assert judged(DOT, reply, subject=subject) == BAD_MAIL


def test_the_words_of_a_server() -> None:
    text = (
        f"5.7.1 {ADDRESS}: No; see https://x.example/throttle\n5.7.1 Re-try (mx1.b.example) LATER"
    )
    assert own_words(text) == "no see re try later"


def test_an_ordinary_local_part_takes_no_word_from_the_server() -> None:
    assert judged(RCPT, "554 5.7.1 Relay access denied", recipient="relay@b.example") == DENIED


@pytest.mark.parametrize("status", ["1.1", "1.2", "1.3", "2.0", "2.1", "2.2", "2.3"])
@pytest.mark.parametrize("code", [450, 451, 550, 554])
@pytest.mark.parametrize(
    "words", ["throttled", "rate limit exceeded", "too many messages", "per hour"]
)
def test_a_recipient_slows_nobody_down(status: str, code: int, words: str) -> None:
    error: Any = refusal(RCPT, code, f"{code // 100}.{status} {words}")
    assert (error.slow_down, error.at_provider) == (False, False)


FULL = "5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException"


@pytest.mark.parametrize("subject", ["Hello", "Quota", "Submission", "Spam", "2"])
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (FULL, "provider_denied"),
        (f"{FULL}.MapiExceptionShutoffQuotaExceeded; Failed to process", "provider_denied"),
        ("5.2.0 STOREDRV.Submission.Exception:OutboundSpamException; Failed", "provider_denied"),
        ("5.2.0 STOREDRV.Submission.Exception:SubmissionQuotaExceededException", "provider_busy"),
        (FULL.replace("Submission", "Deliver"), "recipient_unavailable"),
        (f"5.2.2 host mx.example.org said: 554 {FULL}", "recipient_unavailable"),
    ],
)
def test_our_mailbox_at_microsoft_is_not_the_recipients(subject, text, reason):
    failure = refusal(DOT, 554, text, recipient="ada@example.com", subject=subject)
    assert (failure.kind, failure.reason) == ("temporary", reason)
