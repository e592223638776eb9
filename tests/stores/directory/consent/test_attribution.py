"""Which SMS a reply answers, and which application gets it."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from notify.archiver.mover import move_waiting
from notify.archiver.replies import answered_sms
from notify.core.directory.replies import ReplyText
from notify.core.lifecycle.callbacks import reply_callback_for
from notify.formats.recipients import hash_recipient
from tests.support.archive.dead_letters import record_sent, sms
from tests.support.providers.receipt_values import receipt

pytestmark = pytest.mark.redis

# The receipts of each SMS to a number, in the order of sending, and the SMS that is answered.
HISTORIES = [
    (["delivered", "undelivered"], 0),
    (["", "undelivered"], 0),
    (["pending", "pending undelivered", "undelivered pending"], 0),
    (["undelivered", "delivered", "undelivered"], 1),
    (["undelivered", ""], 1),
    *((["delivered", each], 1) for each in ("", "pending", "unlisted", "opted_out", "delivered")),
    (["undelivered"], None),
    (["undelivered", "undelivered"], None),
]


def send(site, id, number, states="", **fields):
    site.records.create()
    record_sent(site.ledger, sms(id, recipient=number, **fields))
    move_waiting(site.stream, site.database)
    now = datetime.now(UTC)
    for each in states.split():
        site.records.add_receipts([receipt(each, id=id, provider="texts", at=now, received_at=now)])


def reply_from(number):
    at = datetime.now(UTC) + timedelta(minutes=1)
    return ReplyText(
        channel="sms",
        provider="texts",
        callback="desk",
        sender=number,
        sender_key=hash_recipient("sms", number),
        text="No",
        partial=False,
        keyword=None,
        at=at,
        received_at=at,
        identity="0" * 32,
    )


def test_an_undelivered_sms_is_passed_over(site):
    for case, (history, expected) in enumerate(HISTORIES):
        number = f"+4917012345{case:02}"
        for position, states in enumerate(history):
            send(site, f"n{case}-{position}", number, states)
        found = answered_sms(reply_from(number), site.records)
        assert (found and int(found.id[-1])) == expected, history


def test_the_latest_sms_to_either_form_of_the_number_counts(site):
    forms = "+5511987654321", "+551187654321"
    for id, number in zip("ab", forms, strict=True):
        send(site, id, number)
        assert [answered_sms(reply_from(each), site.records).id for each in forms] == [id, id]


def test_only_a_listed_callback_gets_the_replies_to_its_own_sms(site):
    reply, repeats = reply_from("+491701234567"), set()
    send(site, "a", reply.sender, labels={"visit": "7"})
    (record,) = site.records.get("a")
    for named, listed, receiver in (
        ("clinic", (), "desk"),
        ("clinic", ("clinic",), "clinic"),
        ("shop", ("clinic",), "desk"),
        ("desk", ("clinic",), "desk"),
        (None, ("clinic",), "desk"),
    ):
        hook = reply_callback_for(replace(reply, routed_to=listed), replace(record, callback=named))
        assert hook.labels["callback"] == receiver
        assert hook.labels["notify.reply_from"] == reply.sender_key
        event, expected = hook.data["data"], ("a", {"visit": "7"})
        assert (event["in_reply_to"], event["labels"]) == (
            expected if named == receiver else (None, {})
        )
        repeats.add((hook.id, hook.request_hash))
    assert len(repeats) == 1
