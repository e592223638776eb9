"""A record that receipts update in place is the one that ``settle`` gives, in every index."""

from dataclasses import replace
from itertools import count

from hypothesis import given, settings
from hypothesis import strategies as st

from notify.config.callbacks import CallbackSettings
from notify.core.lifecycle.record import State
from notify.core.lifecycle.settlement import settle
from notify.stores.archive import RecordFilter
from tests.providers.receipts.records import records
from tests.support.archive.records import sent
from tests.support.providers.receipt_values import receipt

__all__ = ["records"]

SHAPES = st.fixed_dictionaries(
    {"channel": st.sampled_from(["sms", "email"]), "parts": st.sampled_from([None, 2])}
).flatmap(
    # An unknown outcome has no provider's id yet, so its row is written anew.
    lambda shape: st.sampled_from(
        [shape, shape | {"state": State.UNKNOWN, "sent_at": None, "provider_id": None}]
    )
)
EVENTS = st.fixed_dictionaries(
    {
        "state": st.sampled_from(["delivered", "undelivered", "pending"]),
        "part": st.sampled_from(["", "a", "b"]),
        "code": st.sampled_from(["", "30003", "é"]),
    }
)
BATCHES = st.lists(
    EVENTS, min_size=1, max_size=4, unique_by=lambda each: frozenset(each.items())
).flatmap(lambda events: st.integers(0, len(events)).map(lambda n: [events[:n], events[n:]]))


def test_generated_receipts(records):
    numbers = count()

    @settings(max_examples=60, derandomize=True, deadline=None)
    @given(shapes=st.lists(st.tuples(SHAPES, BATCHES), min_size=1, max_size=3))
    def check(shapes):
        labels, seconds = {"example": str(next(numbers))}, count(10)
        expected, transactions, stored = {}, ([], []), []
        for shape, batches in shapes:
            record = sent(f"n-{next(numbers)}", labels=labels, **shape)
            stored.append(record)
            own = {"id": record.id, "channel": record.channel, "provider_id": f"p-{record.id}"}
            earlier = []
            for transaction, batch in zip(transactions, batches, strict=True):
                new = [receipt(second=next(seconds), **own, **each) for each in batch]
                transaction += new
                record = settle(record, earlier * any(each.part for each in new) + new)
                earlier += new
            expected[record.id] = record
        records.add(stored)
        cursor = records.find(RecordFilter(changed_after="0", limit=2000)).next
        for transaction in transactions:
            assert records.add_receipts(transaction) == len(transaction)

        assert {id: records.get(id)[0] for id in expected} == expected
        for state in (State.SENT, State.UNKNOWN, State.DELIVERED, State.UNDELIVERED):
            listed = records.find(RecordFilter(labels=labels, state=state)).records
            assert {each.id for each in listed} == {
                k for k, v in expected.items() if v.state is state
            }
        changed = records.find(RecordFilter(changed_after=cursor)).records
        assert {each.id for each in changed} == {e.id for e in stored if expected[e.id] != e}

    check()


def test_no_callback_is_stored_for_what_the_application_has_not_asked_for(records):
    shop = CallbackSettings.model_construct(channels=("sms",))
    records.subscriptions.configured = lambda: {"shop": shop}
    sms = sent("sms", callback="shop")
    records.add([sms, replace(sms, id="email", channel="email"), sent("new", callback="new")])
    records.add_receipts(
        [receipt(id="sms"), receipt(id="email", channel="email"), receipt(id="new")]
    )
    stored = {id: [each.state for each in records.callbacks(id)] for id in ("sms", "email", "new")}
    assert stored == {"sms": ["delivered"], "email": [], "new": ["sent", "delivered"]}


def test_a_receipt_that_tells_the_providers_id_brings_in_those_that_name_only_that(records):
    records.add([sent(provider_id=None)])
    records.add_receipts([receipt("pending", 5, id=None, provider_id="p")])
    records.add_receipts([receipt(provider_id="p")])
    found = records.receipts(["n-1"])["n-1"]
    assert [each.receipt.state for each in found] == ["pending", "delivered"]
