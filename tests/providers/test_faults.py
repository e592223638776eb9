"""What each failure is evidence against, and whether the provider was offered the message."""

import tomllib
from datetime import UTC, datetime
from pathlib import Path

import pytest

from notify.config.profiles import CodeRule, shipped, shipped_names
from notify.core.fields.attachments import Attachment
from notify.core.outcomes import FaultScope, Retry, RetryPolicy, decide
from notify.providers.email.smtp_replies import may_concern_connection, refusal
from notify.providers.explanations import explain
from notify.testing.sandbox import SMTP_CONNECTION, Answer
from tests.support.providers.contracts import contract, localised, serving
from tests.support.providers.smtp_refusals import AUTH, CONNECT, DOT, MAIL, RCPT
from tests.support.providers.values import ADDRESS, failure, mail

pytestmark = pytest.mark.essential

PINNED = tomllib.loads(Path(__file__).with_name("faults.toml").read_text())
OUTAGE, MESSAGE, ACCOUNT = FaultScope.OUTAGE, FaultScope.MESSAGE, FaultScope.ACCOUNT
CHOSEN = "news@client.example"


@pytest.mark.parametrize("name", sorted(shipped_names()))
def test_every_code_that_stops_other_messages_is_pinned(name):
    found = {}
    for rule in shipped(name).answers.codes:
        if rule.outcome == "temporary":
            kind = "slow_down" if rule.action == "slow_down" else rule.fault_for(rule.status)
            code = (rule.prefix or rule.status) if rule.code is None else rule.code
            found.setdefault(kind, []).append(str(code))
    found.pop(MESSAGE, None)
    assert found == PINNED.get(name, {})


def answered(name, case, **changes):
    with serving(name, case) as peer:
        local = localised(name, peer.url)
        return failure(local.provider, local.notification.evolve(**changes))


@pytest.mark.parametrize(
    ("name", "code", "changes", "fault"),
    [
        ("vonage", "4", {}, OUTAGE),
        ("vonage", "9", {}, ACCOUNT),
        ("vonage", "15", {}, MESSAGE),
        ("resend-api", "403", {}, ACCOUNT),
        ("resend-api", "403", {"sender": CHOSEN}, MESSAGE),
        ("ses-api", "AccessDeniedException", {"sender": CHOSEN}, MESSAGE),
        ("ses-api", "MailFromDomainNotVerifiedException", {"sender": CHOSEN}, MESSAGE),
        ("ses-api", "UnrecognizedClientException", {"sender": CHOSEN}, OUTAGE),
        ("ses-api", "TooManyRequestsException", {"sender": CHOSEN}, OUTAGE),
    ],
)
def test_a_listed_code(name, code, changes, fault):
    case = next(each for each in contract(name)["failures"] if each["code"] == code)
    error = answered(name, case, **{"sender": None} | changes)
    assert (error.fault, error.fails_over) == (fault, True)


@pytest.mark.parametrize(
    ("status", "fault"),
    [(400, MESSAGE), (401, OUTAGE), (402, ACCOUNT), (403, ACCOUNT), (407, OUTAGE), (500, OUTAGE)],
)
def test_an_unlisted_status(status, fault):
    error = answered("vonage", {"status": status, "body": ""})
    assert (error.fault, error.offered) == (fault, status != 407)


@pytest.mark.parametrize(
    "keys",
    [
        {"outcome": "permanent", "fault": "account"},
        {"outcome": "sent", "fault": "account"},
        {"reason": "provider_refused", "fault": "outage"},
        {"action": "slow_down", "fault": "message"},
        {"fault": "ours"},
    ],
)
def test_a_contradictory_fault_is_refused(keys):
    with pytest.raises(ValueError, match="fault"):
        CodeRule.model_validate({"code": 1, "outcome": "temporary"} | keys)


def judged(stage, reply, **options):
    return refusal(stage, int(reply[:3]), reply[4:], recipient=ADDRESS, **options)


@pytest.mark.parametrize("stage", [MAIL, RCPT, DOT])
@pytest.mark.parametrize(
    "reply",
    [
        *(f"550 5.{status} no" for status in ("1.7", "1.8", "2.252", "7.23", "7.26", "7.60")),
        "553 5.7.1 Sender address rejected: not owned by user shop",
        "550 The from address does not match a verified Sender Identity.",
        "550 5.7.1 Client does not have permissions to send as this sender",
        "550 5.7.1 Unconfigured Sending Domain <client.example>",
        "550 This API key is not authorized to send emails from client.example",
        "450 The from.email domain must be verified in your account",
        "554 5.7.1 Service unavailable; Sender address blocked using rhs.example",
        "550 Sender address is blacklisted",
        "550 DMARC check failed",
    ],
)
def test_a_refused_sender_counts_only_if_it_is_the_providers(stage, reply):
    assert judged(stage, reply).fault is ACCOUNT
    chosen = judged(stage, reply, own_sender=True)
    # Before the content, the server knows only the provider's address.
    expected = ("provider_refused", MESSAGE) if stage is DOT else ("provider_denied", ACCOUNT)
    assert (chosen.reason, chosen.fault, chosen.fails_over) == (*expected, True)
    assert not may_concern_connection(DOT, int(reply[:3]), reply[4:])


@pytest.mark.parametrize(
    ("stage", "reply", "usual", "with_chosen_sender"),
    [
        (AUTH, "535 5.7.8 Bad credentials", OUTAGE, OUTAGE),
        (AUTH, "451 Authentication failed: Maximum credits exceeded", OUTAGE, OUTAGE),
        (CONNECT, "554 5.7.1 Your account has been suspended", OUTAGE, OUTAGE),
        (MAIL, "530 5.7.57 Client not authenticated to send mail", OUTAGE, OUTAGE),
        (MAIL, "550 Unauthenticated senders not allowed", OUTAGE, OUTAGE),
        (RCPT, "554 5.7.1 Client host blocked using zen.spamhaus.org", OUTAGE, OUTAGE),
        (RCPT, "550 Sender rejected: your IP is blacklisted", OUTAGE, OUTAGE),
        (DOT, "550 5.7.606 Access denied", OUTAGE, OUTAGE),
        (DOT, "550 5.7.1 very low reputation of the sending IP address", OUTAGE, OUTAGE),
        (DOT, "451 4.3.0 local error", OUTAGE, OUTAGE),
        (DOT, "454 Throttling failure: Maximum sending rate exceeded.", OUTAGE, OUTAGE),
        (DOT, "432 4.3.2 STOREDRV.ClientSubmit; sender thread limit exceeded", OUTAGE, OUTAGE),
        (DOT, "554 Sending paused for this account", ACCOUNT, ACCOUNT),
        (DOT, "550 5.7.705 Access denied, tenant has exceeded threshold", ACCOUNT, ACCOUNT),
        (DOT, "550 5.1.8 Access denied, bad outbound sender", ACCOUNT, ACCOUNT),
        (DOT, "550 5.7.1 Service unavailable; [192.0.2.1] blocked using x.example", OUTAGE, OUTAGE),
        (MAIL, "550 no", ACCOUNT, ACCOUNT),
        (RCPT, "554 5.7.1 Relay access denied", ACCOUNT, ACCOUNT),
        (RCPT, "451 4.3.0 Temporary lookup failure", ACCOUNT, ACCOUNT),
        (DOT, "553 Relaying disallowed as news@client.example", ACCOUNT, MESSAGE),
        (DOT, "530 From address not verified", ACCOUNT, MESSAGE),
        (DOT, "550 5.7.1 very low reputation of the sending domain", ACCOUNT, MESSAGE),
        (DOT, "554 Sending is paused for this domain", ACCOUNT, MESSAGE),
        (DOT, "451 Rate limit exceeded for this sender", OUTAGE, MESSAGE),
        (DOT, f"554 Message rejected: Email address is not verified: {ADDRESS}", MESSAGE, MESSAGE),
        (DOT, "421 Domain is not allowed to send: for test purposes only", MESSAGE, MESSAGE),
        (RCPT, "451 Too many messages to this domain", MESSAGE, MESSAGE),
        (RCPT, "451 4.7.1 Rate limit exceeded for recipient domain", MESSAGE, MESSAGE),
        (DOT, "550 5.7.703 Messages to it are blocked by your organization", MESSAGE, MESSAGE),
        (RCPT, "451 4.4.4 Unable to route", MESSAGE, MESSAGE),
    ],
)
def test_other_replies(stage, reply, usual, with_chosen_sender):
    errors = judged(stage, reply), judged(stage, reply, own_sender=True)
    assert [each.fault for each in errors] == [usual, with_chosen_sender]
    assert all(each.at_provider for each in errors if each.slow_down)


@pytest.mark.parametrize(("sender", "fault"), [(None, ACCOUNT), (CHOSEN, MESSAGE)])
@pytest.mark.parametrize("stage", ["mail", "rcpt", "data", "dot"])
def test_an_email_is_offered_with_its_final_dot(mails, sandbox, stage, sender, fault):
    reply = Answer(smtp_stage=stage, smtp_reply="550 Sender address rejected")
    sandbox.script(SMTP_CONNECTION if stage == "mail" else ADDRESS, reply)
    error = failure(mails, mail(sender=sender))
    assert (error.fault, error.offered) == ((fault, True) if stage == "dot" else (ACCOUNT, False))


def test_an_unreadable_attachment_offers_nothing(mails):
    missing = (
        Attachment(folder="nowhere", file="a.pdf", sha256="0" * 64, size=1, type="text/csv"),
    )
    assert not failure(mails, mail(attachments=missing)).offered
    assert not answered("ses-api", {"status": 200, "body": ""}, attachments=missing).offered


def test_a_webhooks_404_is_explained_by_its_url():
    error = answered("plain", {"status": 404, "body": ""})
    assert "URL" in explain(error.reason, channel="webhook").means


def is_retried_for_free(error):
    now, policy = datetime.now(UTC), RetryPolicy(max_retries=0)
    decision = decide(
        error, attempt=1, first_queued=now, expires_at=None, policy=policy, now=now, random=0.5
    )
    return isinstance(decision, Retry) and decision.rate_limited


@pytest.mark.parametrize(
    ("name", "code", "is_limit"),
    [
        ("telegram", "429", True),
        ("tencent", "LimitExceeded.DeliveryFrequencyLimit", True),
        ("tencent", "LimitExceeded.GlobalSmsSendingRateLimit", True),
        ("tencent", "LimitExceeded.PhoneNumberThirtySecondLimit", True),
        ("aliyun", "isv.BUSINESS_LIMIT_CONTROL", True),
        ("infobip", "REJECTED_FLOODING_FILTER", True),
        ("twilio", "14107", True),
        ("whatsapp", "131056", True),
        ("twilio", "30003", False),
        ("vonage", "15", False),
    ],
)
def test_a_limit_on_one_destination_uses_no_retry_and_slows_nobody(name, code, is_limit):
    case = next(each for each in contract(name)["failures"] if each["code"] == code)
    error = answered(name, case)
    assert (is_retried_for_free(error), error.slow_down, error.fault) == (is_limit, False, MESSAGE)


def test_a_listed_429_uses_no_retry_without_an_action():
    error = answered("resend-api", {"status": 429, "body": '{"name": "daily_quota_exceeded"}'})
    assert (is_retried_for_free(error), error.slow_down) == (True, False)


@pytest.mark.parametrize(
    ("reply", "is_limit"),
    [
        ("451 Rate limit exceeded for this sender", True),
        ("451 Too many messages to this domain", True),
        ("432 4.3.2 STOREDRV.Deliver; recipient thread limit exceeded", True),
        ("550 5.2.122 Recipient's per hour message receive limit exceeded", True),
        ("452 4.2.2 Mailbox full", False),
        ("550 Sender address rejected", False),
    ],
)
def test_a_limit_on_one_mailbox_uses_no_retry_and_slows_nobody(reply, is_limit):
    error = judged(DOT, reply, own_sender=True)
    assert (is_retried_for_free(error), error.slow_down, error.fault) == (is_limit, False, MESSAGE)
