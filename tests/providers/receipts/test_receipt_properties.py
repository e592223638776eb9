"""No input crashes the readers of bounces and receipts, or suppresses anybody without proof."""

import json
from contextlib import suppress

import hypothesis
import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import decode_receipt, encode_receipt
from notify.errors import ForgedReceipt, InvalidInput
from notify.providers.receipts.bounces import read_bounces
from notify.providers.receipts.events import split_events
from notify.providers.receipts.reading import IgnoredEvent, authorize, read_events, read_receipt
from notify.providers.receipts.smtp_reports import judge_report
from tests.support.providers.bounces import ADA, EXIM, bounced, complaint, original, plain
from tests.support.providers.receipt_examples import (
    EXAMPLES,
    NOW,
    content_of,
    posted,
    provider_named,
    settings,
)

__all__ = ["original", "settings"]

seeded = hypothesis.settings(
    derandomize=True,
    database=None,
    max_examples=120,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)

ODD = 'v1,0a=&%{}[]":\0ä '
FORMS = [bounced, complaint, lambda each: plain(each, EXIM.format(f"{ADA}\n 550 User unknown"))]
PIECES = [
    *(b"\n", b"\n\n", b"\r", b"\0", b"\xff", b"--b\n", b"> ", b"<", b"@", b"=?x?q?=FF?=", b"550 "),
    *(b"\nSubject: =?utf-8?b?/w?=\n", b"\nAction:\n", b"\nFinal-Recipient: @\n", b"\nTo: ,<@\n"),
    b"\nContent-Transfer-Encoding: base64\n",
    b"\nContent-Type: message/rfc822\n\n",
    b"\nContent-Type: message/delivery-status\n\n",
    b"\nContent-Type: multipart/mixed\n",
    *(b"\nContent-Type: text/html; charset=%s\n" % each for each in (b"utf-7", b"idna", b"hex")),
]
# Each edit replaces some bytes, at a position that is given in thousandths of the email.
EDITS = st.lists(
    st.tuples(
        st.integers(0, 1000), st.integers(0, 30), st.sampled_from(PIECES) | st.binary(max_size=8)
    ),
    max_size=6,
)
VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.text("a@<>;5.1 -\0\ud800ä", max_size=12),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.just("name"), inner),
    max_leaves=3,
)


def edited(mail, edits):
    for position, length, new in edits:
        at = len(mail) * position // 1000
        mail = mail[:at] + new + mail[at + length :]
    return mail


def bounces_in(mail, settings):
    with suppress(InvalidInput, ForgedReceipt):
        return read_bounces(mail, settings, NOW)
    return []


def assert_publishable(receipt):
    body = encode_receipt(receipt).body
    assert decode_receipt(body) == receipt
    assert ADA.encode() not in body


@seeded
@given(form=st.sampled_from(FORMS), edits=EDITS)
def test_a_damaged_bounce_concerns_only_its_own_notification(settings, original, form, edits):
    for receipt in bounces_in(edited(form(original), edits), settings):
        assert (receipt.id, receipt.generation) == ("shop:7", 2)
        assert_publishable(receipt)


@seeded
@given(form=st.sampled_from(FORMS), edits=EDITS, other=st.integers(8, 99))
def test_no_bounce_counts_with_another_notifications_token(settings, original, form, edits, other):
    own, others = (
        settings.receipts.address(ReceiptScope("email", "dsn", f"shop:{each}", "2")).token.encode()
        for each in (7, other)
    )
    assert own in original
    assert bounces_in(edited(form(original.replace(own, others)), edits), settings) == []


@seeded
@given(
    code=st.sampled_from(["421", "450", "451 5.1.1", "550 4.1.1", "550 5.7.1", "552", "554 5.2.2"]),
    status=st.sampled_from(["", "5.0.0", "5.1.1", "5.1.3"]),
    words=st.lists(st.sampled_from(["user unknown", "no such domain", ADA]) | st.text("a5. <>\n")),
)
def test_no_temporary_or_policy_code_suppresses_whatever_the_words(code, status, words):
    failure = judge_report(" ".join(["smtp;", code, *words]), status=status, recipient=ADA)
    assert not failure.suppress


def places(value):
    """Yields each container in a JSON value with each of its keys."""
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])


@hypothesis.settings(seeded, max_examples=300)
@given(data=st.data(), name=st.sampled_from(sorted(EXAMPLES)), value=VALUES)
def test_no_odd_value_crashes_an_event_or_invents_an_opt_out(settings, data, name, value):
    scope, provider = provider_named(settings, name)
    spec, example = provider.receipt_spec, data.draw(st.sampled_from(EXAMPLES[name]))
    content = content_of(example, spec)
    container, key = data.draw(st.sampled_from([*places(content)]))
    container[key] = value
    with suppress(InvalidInput):
        for event in split_events(content, spec):
            receipt = read_receipt(event, spec, scope, NOW)
            if not isinstance(receipt, IgnoredEvent):
                assert_publishable(receipt)
                assert not receipt.suppress or receipt.state in ("undelivered", "opted_out")
                if example["reads"] != "ignored" and receipt.state == "opted_out":
                    assert example["reads"]["state"] == "opted_out"


@seeded
@given(
    name=st.sampled_from(["twilio", "mailgun", "resend", "ses"]),
    body=st.text(ODD, max_size=20) | VALUES.map(lambda each: json.dumps({"signature": each})),
    signature=st.text(ODD, max_size=30),
    query=st.text(ODD, max_size=20),
)
def test_nothing_is_read_without_the_token_and_the_signature(
    settings, name, body, signature, query
):
    with pytest.raises(ForgedReceipt):
        authorize(settings, name, signature, query)
    _, provider = provider_named(settings, name)
    headers = dict.fromkeys(("x_twilio_signature", "svix_signature", "svix_timestamp"), signature)
    with pytest.raises((ForgedReceipt, InvalidInput)):
        read_events(posted(body, **headers), provider, provider.receipt_spec)
