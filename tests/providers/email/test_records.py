"""Copies in the archive, on SQLite and PostgreSQL: what receipts mean for them, and erasure."""

from contextlib import closing
from dataclasses import replace

import pytest

from notify.core.copies import LeftOut
from notify.core.deadletter import from_envelope
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.settlement import apply_receipt, settle, whom_to_suppress
from notify.core.lifecycle.status import Ending, StatusEvidence, may_have_arrived
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.formats.recipients import hash_recipient, mask
from notify.formats.recipients.copies import copy_records
from notify.lookup.story import copy_status
from notify.stores.archive import DeadLetterStore, PrivacyStore, RecordStore
from tests.support.archive.dead_letters import NOW
from tests.support.providers.receipt_values import receipt
from tests.support.providers.values import ADDRESS, mail

MARY = "mary@bücher.example"
EMAIL = mail(id="n-1", cc=[MARY])
RECORD = NotificationRecord(
    id="n-1",
    generation=1,
    state=State.SENT,
    channel="email",
    priority="normal",
    recipient=mask(ADDRESS),
    recipient_key=hash_recipient("email", ADDRESS),
    created_at=NOW,
    changed_at=NOW,
    sent_at=NOW,
    provider="acme",
    copies=copy_records(EMAIL),
)


def about(address, state="undelivered", **changes):
    key = address and hash_recipient("email", address)
    suppress = state != "delivered"
    return receipt(state, channel="email", recipient_key=key, suppress=suppress, **changes)


@pytest.mark.parametrize(
    ("event", "state", "copy_state", "suppressed"),
    [
        (about(ADDRESS), "undelivered", "sent", ADDRESS),
        (about(ADDRESS, "delivered"), "delivered", "sent", None),
        (about("MARY@xn--bcher-kva.example"), "sent", "undelivered", MARY),
        (about(MARY, "delivered"), "sent", "delivered", None),
        (about(MARY, "opted_out"), "sent", "sent", MARY),
        (about(MARY, provider="another"), "sent", "sent", None),
        (about("other@example.com"), "sent", "sent", None),
        (about(""), "sent", "sent", None),
        (about("", "opted_out"), "sent", "sent", None),
    ],
)
def test_a_receipt_counts_for_the_address_that_it_names(event, state, copy_state, suppressed):
    record = settle(RECORD, [event])
    assert (record.state, copy_status(record, *record.copies, [event]).state) == (state, copy_state)
    named = whom_to_suppress(event, record)
    assert (named and named.recipient_key) == (suppressed and hash_recipient("email", suppressed))


def test_a_receipt_needs_no_address_if_every_copy_was_left_out():
    copies = copy_records(EMAIL, [LeftOut(address=MARY, reason=Reason.SUPPRESSED)])
    record = settle(replace(RECORD, copies=copies), [about("")])
    assert (record.state, whom_to_suppress(about(""), record)) == ("undelivered", record)


def test_the_bounce_of_a_copy_does_not_make_a_replay_safe():
    record = replace(RECORD, state=State.UNKNOWN, sent_at=None)
    attempt = {"generation": 1, "provider": "acme", "outcome": "unknown"}
    letter = Ending(generation=1, reason=Reason.UNKNOWN_OUTCOME, attempts=[attempt])
    receipts = [apply_receipt(about(MARY), record)]
    assert may_have_arrived(StatusEvidence(record=record, letter=letter, receipts=receipts))


def test_an_erased_copy_stays_apart_from_the_recipient(archive_url):
    keys = [hash_recipient("email", MARY)]
    dead = Envelope(notification=mail(id="n-2", bcc=["books@example.com", MARY.upper()]))
    with closing(DeadLetterStore(archive_url)) as letters:
        letters.create()
        letters.add([from_envelope(dead, Reason.REFUSED, "", (), NOW)])
        records, privacy = RecordStore(letters), PrivacyStore(letters)
        records.add_receipts([about(MARY)])
        records.add([RECORD])
        assert records.get("n-1") == [RECORD]
        assert [each.copy for each in records.receipts(["n-1"])["n-1"]] == [*RECORD.copies]

        assert (privacy.erase_copies(keys), privacy.erase_copies(keys)) == (3, 0)

        assert records.receipts(["n-1"]) == {}
        assert letters.get("n-2")[0].letter.notification["bcc"] == ["books@example.com"]
        records.add_receipts([about(MARY, second=20), about("", second=30)])
        assert (records.get("n-1")[0].state, records.due_receipts(9)) == ("sent", [])
