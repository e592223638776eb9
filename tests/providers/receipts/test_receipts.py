"""What vendors report is read right, and believed only as far as it is authentic."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from email import message_from_bytes
from pathlib import Path
from typing import Any

import pytest

from notify.config import Settings
from notify.config.profiles import ReceiptSpec, shipped, shipped_names
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import DeliveryReceipt, decode_receipt, encode_receipt
from notify.errors import ForgedReceipt, InvalidInput
from notify.formats.recipients import hash_recipient
from notify.providers.http_provider import HttpProvider
from notify.providers.receipts.events import split_events
from notify.providers.receipts.reading import read_events, read_receipt
from notify.providers.receipts.signatures import CHECKS, VendorRequest
from notify.testing.sandbox import Answer, Sandbox
from tests.support.configs import EMAIL, SMS, problems
from tests.support.providers.receipt_examples import (
    EMAIL_APIS,
    EXAMPLES,
    GATEWAYS,
    KEY,
    MAIL_SERVERS,
    MAIN,
    NOW,
    WHATSAPP,
    content_of,
    posted,
    provider_named,
    settings,
    with_secrets,
    written,
)
from tests.support.providers.values import sms, sms_settings

pytestmark = pytest.mark.essential

__all__ = ["settings"]


def test_every_shipped_profile_with_receipts_has_examples() -> None:
    reporting = {name for name in shipped_names() if shipped(name).receipts}
    reporting -= {f"{name}-api" for name in MAIL_SERVERS} | {*WHATSAPP}
    named = {*GATEWAYS, *EMAIL_APIS, *MAIL_SERVERS}
    assert {*EXAMPLES, "dsn", "sendgrid"} == named == {*reporting, *EMAIL_APIS, *MAIL_SERVERS}


@pytest.mark.parametrize("name", ["ses", "mailgun", "postmark", "resend", "sendgrid"])
def test_an_email_api_has_the_receipts_of_its_mail_server(settings: Settings, name: str) -> None:
    own = shipped(f"{name}-api").receipts.model_copy(update={"secret": None, "source": None})
    assert own == provider_named(settings, name)[1].receipt_spec


@pytest.mark.parametrize("name", EXAMPLES)
def test_a_vendors_events_are_read_without_personal_data(settings: Settings, name: str) -> None:
    scope, provider = provider_named(settings, name)
    for example in EXAMPLES[name]:
        if "query" in example:
            scope = scope._replace(id="shop:7", generation="2")
        content = content_of(example, provider.receipt_spec)
        (event,) = split_events(content, provider.receipt_spec)
        receipt = read_receipt(event, provider.receipt_spec, scope, NOW)
        if isinstance(example["reads"], str):
            assert receipt == example["reads"], example
        else:
            expected = {"suppress": False, "reason": ""} | example["reads"]
            assert {key: getattr(receipt, key) for key in expected} == expected, example
            assert "1701234567" not in repr(receipt) and "ada@" not in repr(receipt)


@pytest.mark.parametrize("field", ["out_id", "biz_id", "success", "err_code", "report_time"])
def test_no_value_of_a_field_spoils_a_receipt(settings: Settings, field: str) -> None:
    scope, provider = provider_named(settings, "aliyun")
    odd: list[Any] = [None, True, [], [{}], {"a": 1}, -1, 10**400, float("inf"), float("nan")]
    odd += ["", "\x00", "\ud800", "x" * 9999, "0001-01-01", "9999-12-31T23:59-23:00", "1e99"]
    for value in odd:
        event = {"out_id": "a", "biz_id": "b", "success": False, field: value}
        receipt = read_receipt(event, provider.receipt_spec, scope, NOW)
        if isinstance(receipt, DeliveryReceipt):
            body = encode_receipt(receipt).body
            assert decode_receipt(body) == receipt
            assert receipt.at == NOW and len(body) < 500 and b"\\u" not in body


def test_the_url_of_one_notification_cannot_speak_of_another(settings: Settings) -> None:
    spec = provider_named(settings, "aliyun")[1].receipt_spec
    scope = ReceiptScope("sms", "aliyun", "mine", "2")
    assert read_receipt({"success": True, "out_id": "yours"}, spec, scope, NOW) == "unidentified"
    receipt = read_receipt({"success": True, "biz_id": "of-yours"}, spec, scope, NOW)
    assert isinstance(receipt, DeliveryReceipt)
    assert (receipt.id, receipt.generation, receipt.provider_id) == ("mine", 2, None)


def spec_with(**keys: Any) -> ReceiptSpec:
    return ReceiptSpec.model_validate({"state": "s", "states": {"delivered": ["ok"]}} | keys)


def test_events_are_found_in_nested_batches() -> None:
    spec = spec_with(events=["entry.*.changes.*.statuses.*", "single"])
    one, two, three = ({"s": number} for number in range(3))
    changes = [{"statuses": [one, two]}, {"messages": [{}]}, {"statuses": None}]
    body = {"entry": [{"changes": changes}, {"changes": [{"statuses": [three]}]}]}
    assert split_events(body, spec) == [one, two, three]
    assert split_events([{"single": one}, {"other": two}], spec) == [one]
    for wrong in ([1], {"single": 1}, {"entry": [{"changes": [{"statuses": [{}] * 5001}]}]}):
        with pytest.raises(InvalidInput):
            split_events(wrong, spec)


def test_each_recipient_of_an_event_gets_a_receipt(settings: Settings) -> None:
    scope, provider = provider_named(settings, "ses")
    bounced = [
        {"emailAddress": "Ada <ADA@example.com>", "diagnosticCode": "smtp; 550 5.1.1 Unknown"},
        {"emailAddress": "bob@example.com", "diagnosticCode": "smtp; 552 5.2.2 Full"},
    ]
    bounce = {"bounceType": "Permanent", "bouncedRecipients": bounced}
    body = {"eventType": "Bounce", "mail": {"messageId": "m"}, "bounce": bounce}
    events = split_events(body, provider.receipt_spec)
    receipts = [read_receipt(each, provider.receipt_spec, scope, NOW) for each in events]
    assert [(each.recipient_key, each.suppress) for each in receipts] == [
        (hash_recipient("email", "ada@example.com"), True),
        (hash_recipient("email", "bob@example.com"), False),
    ]


@pytest.mark.parametrize(
    ("given", "parts"), [(2, 2), ("3", 3), (0, None), (256, None), (True, None)]
)
def test_a_receipt_names_its_part(given: Any, parts: int | None) -> None:
    spec, scope = spec_with(part="n", parts="of"), ReceiptScope("sms", "acme", "a", "1")
    receipt = read_receipt({"s": "ok", "n": 1, "of": given}, spec, scope, NOW)
    assert (receipt.part, receipt.parts) == ("1", parts)


# The vectors are from the tests of twilio-python, vonage-python-sdk, mailgun-php and
# standard-webhooks.

CALL = (
    "CallSid=CA1234567890ABCDE&Digits=1234&From=%2B14158675309&To=%2B18005551212"
    "&Caller=%2B14158675309"
)
TWILIO = [
    posted(CALL, f"{site}/myapp.php?foo=1&bar=2", x_twilio_signature=signature)
    for site, signature in [
        ("https://mycompany.com", "RSOYDt4T1cUTdK1PDd93/VVr8B8="),
        ("https://mycompany.com:1234", "RSOYDt4T1cUTdK1PDd93/VVr8B8="),
        ("https://mycompany.com", "kvajT1Ptam85bY51eRf/AJRuM3w="),
        ("http://mycompany.com:1234", "Zmvh+3yNM1Phv2jhDCwEM3q5ebU="),
        ("http://mycompany.com", "0ZXoZLH/DfblKGATFgpif+LLRf4="),
    ]
]
VONAGE = [
    posted(f"b=2&a=1&timestamp=1461605396&sig={signature}")
    for signature in (
        "6af838ef94998832dbfc29020b564830",
        "C15C21CED558C93A226C305F58F902F2",
        "a321e824b9b816be7c3f28859a31749a098713d39f613c80d455bbaffae1cd24",
    )
]
MAILGUN = posted(
    '{"signature": {"timestamp": "1403645220",'
    ' "token": "5egbgr1vjgqxtrnp65xfznchgdccwh5d6i09vijqi3whgowmn6",'
    ' "signature": "9cfc5c41582e51246e73c88d34db3af0a3a2692a76fbab81492842f000256d33"}}'
)
SVIX = replace(
    posted(
        '{"test": 2432232314}',
        svix_id="msg_p5jXN8AQM9LWM0D4loKWxJek",
        svix_timestamp="1614265330",
        svix_signature="v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
    ),
    received_at=datetime.fromtimestamp(1614265330, UTC),
)


@pytest.mark.parametrize(
    ("check", "key", "signed"),
    [
        *(("twilio", "12345", each) for each in TWILIO),
        *(("vonage", "secret", each) for each in VONAGE),
        ("mailgun", "key-3ax6xnjp29jd6fds4gc373sgvjxteol0", MAILGUN),
        ("standard-webhooks", KEY, SVIX),
    ],
)
def test_published_signatures_hold(check: str, key: str, signed: VendorRequest) -> None:
    assert CHECKS[check](signed, key)
    assert not CHECKS[check](signed, key[:-1] + "x")
    assert not CHECKS[check](replace(signed, body=signed.body.replace(b"2", b"3", 1)), key)


def test_a_mailgun_subaccount_is_accepted_with_the_main_accounts_key() -> None:
    both = b'"signature": "0", "parent-signature": "9'
    event = replace(MAILGUN, body=MAILGUN.body.replace(b'"signature": "9', both))
    assert CHECKS["mailgun"](event, "key-3ax6xnjp29jd6fds4gc373sgvjxteol0")
    assert not CHECKS["mailgun"](event, "another")


def test_standard_webhooks_sign_the_raw_bytes_and_the_time() -> None:
    compact = replace(SVIX, body=SVIX.body.replace(b" ", b""))
    late = replace(SVIX, received_at=SVIX.received_at + timedelta(minutes=6))
    assert not any(CHECKS["standard-webhooks"](each, KEY) for each in (compact, late))


@pytest.mark.parametrize("name", ["twilio", "mailgun", "resend"])
def test_a_vendor_that_signs_is_not_believed_without(settings: Settings, name: str) -> None:
    _, provider = provider_named(settings, name)
    odd = ("", "[]", "[" * 9999, '{"signature": {"token": "\\ud800", "signature": "ä"}}')
    for body in (EXAMPLES[name][0]["body"], *odd):
        with pytest.raises(ForgedReceipt, match="signature"):
            read_events(posted(body, x_twilio_signature="ä"), provider, provider.receipt_spec)


# Asking for receipts.


def test_an_answer_that_quotes_the_url_is_redacted(settings: Settings, sandbox: Sandbox) -> None:
    text, address = sms(), settings.receipts.address(ReceiptScope("sms", "texts", "a", "1"))
    assert address is not None
    sandbox.script(text.recipient, Answer(status=400, body=f"bad: {address.url}"))
    provider = HttpProvider(sms_settings(f"{sandbox.http_url}/sms"))
    attempt = provider.attempt(text, deadline=10, receipts_to=address)
    assert attempt.excerpt == "bad: https://n.example/receipts/texts/***?id=a&generation=1"


def test_a_mail_carries_what_its_vendor_gives_back(settings: Settings) -> None:
    variables = message_from_bytes(written(settings, "mailgun"))["X-Mailgun-Variables"]
    assert json.loads(variables) == {"notify-id": "shop:7", "notify-generation": "2"}
    assert b"X-PM-Metadata-notify-id: shop:7\r\n" in written(settings, "postmark")
    assert b"X-PM-Metadata-notify-id" not in written(settings, "postmark", "x" * 81)


def test_vendors_are_asked_to_keep_a_duplicate_recognizable(settings: Settings) -> None:
    assert b"X-PM-KeepID: true\r\n" in written(settings, "postmark")
    assert b"Resend-Idempotency-Key: shop:7/2\r\n" in written(settings, "resend")


# The configuration.

HEAD = 'title = "Acme"\nsource = "https://acme.example/"\n'
REQUEST = HEAD + 'channels = ["sms"]\nrequest.url = "https://acme.example/"\n'
TABLE = '[receipts]\nstate = "s"\nstates.delivered = ["ok"]\nid = "ref"\n'
MAILS, OWN = "channels/email.toml", "providers/acme.toml"


@pytest.mark.parametrize(
    ("file", "text", "problem"),
    [
        ("notify.toml", 'receipts.url = "https://n.example"', "secret_file: is required"),
        ("notify.toml", MAIN.replace('"key"', '"short"'), "secret_file: must have at least 24"),
        ("notify.toml", MAIN.replace('/"', '?a"'), "receipts.url: must be ASCII, without"),
        ("notify.toml", MAIN + "[archive]\nkeep_sent = 0", "archive.keep_sent: must not be 0"),
        (MAILS, EMAIL + 'receipts = "postmark"', "0.receipts: needs receipts.url"),
        (MAILS, EMAIL + 'receipts = "dsn"', "0.receipts: needs receipts.secret_file"),
        (MAILS, EMAIL + "receipts = [1]", "known: dsn, mailgun, postmark, resend, sendgrid, ses"),
        (MAILS, EMAIL + 'receipts = "ses"', "receipts_topics: is required"),
        (MAILS, EMAIL + 'receipts = "mailgun"', "receipts_secret_file: is required"),
        (MAILS, EMAIL + 'receipts = "resend"\nreceipts_secret_file = "short"', "24 to 64 bytes"),
        (OWN, REQUEST + 'request.plain = "{receipt_url}"', "receipts: is required"),
        (OWN, REQUEST + TABLE.replace("id =", "code ="), "needs id or provider_id"),
        (OWN, REQUEST + TABLE + 'check = "mailgun"', "needs the name of a secret"),
        (OWN, REQUEST + TABLE + 'check = "twilio"', "check twilio goes with form"),
        (OWN, REQUEST + TABLE + 'states.pending = ["ok"]', "ok is listed twice"),
        (OWN, REQUEST + TABLE + 'ignored = ["ok"]', "ok is listed twice"),
        (OWN, REQUEST + TABLE + 'parts = "count"', "parts: needs part"),
        (OWN, HEAD + 'headers.X-To = "{recipient}"\n' + TABLE, "no placeholder {recipient}"),
    ],
)
def test_a_mistake_is_named(tmp_path: Path, file: str, text: str, problem: str) -> None:
    (found,) = problems(with_secrets(tmp_path), {file: text})
    assert found.startswith(file) and problem in found


def test_an_own_profile_without_a_request_is_for_mail_servers_only(tmp_path: Path) -> None:
    files = {"notify.toml": MAIN, OWN: HEAD + TABLE, MAILS: EMAIL + 'receipts = "acme"'}
    files["channels/sms.toml"] = SMS.replace("generic-http", "acme")
    assert problems(with_secrets(tmp_path), files) == [
        "channels/sms.toml: providers.0.profile: the profile acme has no request"
    ]
