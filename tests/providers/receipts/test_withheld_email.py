"""Events about an email that a provider has withheld, because of its own list of addresses."""

import pytest

from notify.core.directory.suppression_causes import new_cause
from notify.core.lifecycle.receipts import ReceiptState, decode_receipt, encode_receipt
from notify.core.lifecycle.record import State
from notify.core.lifecycle.settlement import is_complaint, settle, whom_to_suppress
from notify.formats.recipients import hash_recipient
from notify.providers.receipts.events import split_events
from notify.providers.receipts.reading import read_receipt
from tests.support.archive.records import sent
from tests.support.providers.receipt_examples import NOW, provider_named, settings

__all__ = ["settings"]

ADA = "ada@example.com"
COMPLAINT, UNSUBSCRIBE = ("complaint", "all"), ("unsubscribe", "optional")


def ses_complaint(subtype, **more):
    complaint = {"complaintSubType": subtype, "complainedRecipients": [{"emailAddress": ADA}]}
    event = {"eventType": "Complaint", "mail": {"messageId": "p-1"}}
    return "ses", event | {"complaint": complaint | more}


def ses_bounce(subtype):
    bounce = {"bounceType": "Permanent", "bounceSubType": subtype}
    bounce["bouncedRecipients"] = [{"emailAddress": ADA, "status": "5.1.1"}]
    return "ses", {"eventType": "Bounce", "mail": {"messageId": "p-1"}, "bounce": bounce}


def sendgrid(reason):
    return "sendgrid", {"event": "dropped", "email": ADA, "reason": reason, "notify_id": "n-1"}


def mailgun(reason):
    data = {"event": "failed", "severity": "permanent", "reason": reason, "recipient": ADA}
    return "mailgun", {"event-data": data | {"user-variables": {"notify-id": "n-1"}}}


def resend(reason):
    data = {"email_id": "p-1", "to": [ADA], "suppressed": {"reason": reason}}
    return "resend", {"type": "email.suppressed", "data": data}


def postmark(kind):
    return "postmark", {"RecordType": "Bounce", "Type": kind, "MessageID": "p-1", "Email": ADA}


def effects(settings, name, body):
    """Returns the email's state, whether a complaint counts, and the suppression's cause."""
    scope, provider = provider_named(settings, name)
    [event] = split_events(body, provider.receipt_spec)
    read = read_receipt(event, provider.receipt_spec, scope, NOW)
    receipt = decode_receipt(encode_receipt(read).body)
    before = sent(channel="email", provider=name, recipient_key=hash_recipient("email", ADA))
    record, suppression = settle(before, [receipt]), None
    if whom_to_suppress(receipt, record):
        cause = new_cause(
            "email",
            reason=receipt.state.value
            if receipt.state is ReceiptState.OPTED_OUT
            else receipt.reason,
            source=name,
            comment=receipt.detail,
            scope="optional" if receipt.unsubscribe else "all",
            since=NOW,
        )
        suppression = cause.kind, cause.scope
    return record.state, is_complaint(receipt), suppression


@pytest.mark.parametrize(
    ("event", "suppression"),
    [
        (ses_complaint("OnAccountSuppressionList"), COMPLAINT),
        (ses_complaint("OnAccountSuppressionList", complaintFeedbackType="abuse"), COMPLAINT),
        (ses_complaint("OnTenantSuppressionList"), COMPLAINT),
        (ses_bounce("UnsubscribedRecipient"), UNSUBSCRIBE),
        (ses_bounce("OnAccountSuppressionList"), None),
        (ses_bounce("OnTenantSuppressionList"), None),
        (ses_bounce("Suppressed"), None),
        (ses_bounce("EmailValidationSuppressed"), None),
        (sendgrid("Spam Reporting Address"), COMPLAINT),
        (sendgrid("Unsubscribed Address"), UNSUBSCRIBE),
        (sendgrid("Bounced Address"), None),
        (mailgun("suppress-complaint"), COMPLAINT),
        (mailgun("suppress-unsubscribe"), UNSUBSCRIBE),
        (mailgun("suppress-bounce"), None),
        (resend("previous_complaint"), COMPLAINT),
        (resend("previous_bounce"), None),
        # These do not say why the address is on Postmark's list.
        (postmark("SMTPApiError"), None),
        (postmark("ManuallyDeactivated"), None),
    ],
)
def test_it_is_undelivered_and_no_new_complaint_but_keeps_an_opt_out(settings, event, suppression):
    assert effects(settings, *event) == (State.UNDELIVERED, False, suppression)


def test_a_withheld_complaint_stays_an_opt_out_for_callbacks(settings):
    scope, provider = provider_named(settings, "ses")
    event = ses_complaint("OnAccountSuppressionList")[1]
    receipt = read_receipt(event, provider.receipt_spec, scope, NOW)
    assert (receipt.state, receipt.reason) == (ReceiptState.OPTED_OUT, "recipient_refused")


@pytest.mark.parametrize("subtype", [None, "SomethingNew"])
def test_any_other_complaint_from_ses_is_a_new_one(settings, subtype):
    assert effects(settings, *ses_complaint(subtype)) == (State.SENT, True, COMPLAINT)
