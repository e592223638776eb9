"""The sums behind delivery rates count each message once, in the period in which it was sent."""

from contextlib import closing
from itertools import permutations

import pytest

from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import State
from notify.stores.archive import RecordStore
from notify.stores.archive.records.sums import quarters
from tests.support.archive.dead_letters import NOW
from tests.support.archive.records import DAY, sent


@pytest.fixture(params=["sqlite", "postgresql"])
def records(request, tmp_path):
    if request.param == "sqlite":
        with closing(RecordStore(f"sqlite:///{tmp_path}/archive.db")) as store:
            store.create()
            yield store
    else:
        with (
            request.getfixturevalue("postgres").database() as url,
            closing(RecordStore(url)) as store,
        ):
            yield store


def receipt(id, state, channel="email", **more):
    times = {"at": NOW + 2 * DAY, "received_at": NOW + 2 * DAY}
    return DeliveryReceipt(
        id=id, channel=channel, provider="acme", state=ReceiptState(state), **times, **more
    )


def sums(records):
    found = records.deliveries(quarters(NOW, NOW + DAY))
    return {e.template: (e.sent, e.delivered, e.undelivered, e.complaints) for e in found}


def test_order_and_repeats_make_no_difference(records):
    for order in permutations(["sent", "delivered", "undelivered", "opted_out"]):
        id = "-".join(order)
        for event in order * 2:
            if event == "sent":
                records.add([sent(id, channel="email", template=id)])
            else:
                records.add_receipts([receipt(id, event)], writers=2)
        assert sums(records)[id] == (1, 0, 1, 1)


def test_only_sent_messages_and_real_complaints_count(records):
    unsent = {"state": State.FAILED, "sent_at": None}
    records.add(
        [sent("text"), sent("mail", channel="email", template="news"), sent("dead", **unsent)]
    )
    records.add(
        [
            sent("status:1", channel="webhook", template="callback"),
            sent("i", channel="inbox", template="item"),
        ]
    )
    stops = receipt("text", "opted_out", "sms"), receipt("mail", "opted_out", unsubscribe=True)
    records.add_receipts([*stops, receipt("mail", "delivered")])
    assert sums(records) == {"": (1, 0, 0, 0), "news": (1, 1, 0, 0)}
    records.purge(NOW + 16 * DAY)
    assert sums(records) == {}


def test_receipts_of_messages_that_an_earlier_release_stored_give_no_impossible_rate(records):
    records.add(sent(id, channel="email", state=State.DELIVERED) for id in "ab")
    with records.writing() as connection:
        connection.exec_driver_sql("DELETE FROM delivery_sums")
    records.add_receipts(receipt(id, "undelivered") for id in "ab")
    assert sums(records) == {}
    records.add([sent("c", channel="email")])
    assert sums(records) == {"": (2, 0, 2, 0)}


def test_only_a_providers_final_refusal_counts_as_rejected(records):
    rejections = ["refused", "recipient_refused", "endpoint_gone"]
    others = ["suppressed", "expired", "retries_exhausted", "invalid", "address_forbidden"]
    for reason in 2 * [*rejections, *others]:
        records.add(
            [sent(reason, template=reason, state=State.FAILED, sent_at=None, reason=reason)]
        )
    found = records.deliveries(quarters(NOW, NOW + DAY))
    assert {e.template: (e.sent, e.rejected) for e in found} == dict.fromkeys(rejections, (0, 1))
