"""Which callbacks use the bulk queue, whatever has caused them; on both databases."""

from contextlib import closing

import pytest

from notify.core import deadletter
from notify.core.lifecycle.record import State
from notify.core.message import Envelope, encode
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.callbacks import OUTBOXES, add_opt_out_callback, waiting_callbacks
from notify.stores.archive.records import RecordStore
from notify.stores.archive.records.results import update_results
from tests.support.archive.dead_letters import NOW, sms
from tests.support.archive.records import sent
from tests.support.providers.receipt_values import receipt

pytestmark = pytest.mark.essential


def letters(priority, moved):
    """Yields a dead letter from a worker, and one from RabbitMQ."""
    own, rejected = (
        Envelope(notification=sms(id, callback="shop", priority=priority), moved=moved)
        for id in ("own", "rejected")
    )
    letter = deadletter.from_envelope(own, "invalid", "", (), NOW)
    for each in (deadletter.encode(letter, now=NOW), encode(rejected, now=NOW)):
        yield deadletter.read(
            body=each.body,
            headers=each.headers,
            content_type=each.properties["content_type"],
            routing_key=each.routing_key,
            now=NOW,
        )


@pytest.mark.parametrize(
    ("priority", "moved", "in_bulk"),
    [("normal", False, False), ("normal", True, True), ("bulk", False, True)],
)
def test_all_callbacks_but_opt_outs_follow_their_notification(
    archive_url, priority, moved, in_bulk
):
    fields = {"callback": "shop", "priority": priority, "moved": moved}
    made = {"outcome": "event", "reason": "message", "detail": "sms", "code": "run:sms"}
    run = sent("run", state=State.ROUTED, channel="person", attempts=(made,), **fields)
    message = sent("run:sms", labels={"notify.run": "run"}, **fields)
    with (
        closing(RecordStore(archive_url)) as records,
        closing(DeadLetterStore(archive_url)) as dead,
    ):
        records.create()
        records.add([run, message])
        records.add_receipts([receipt(id=message.id, provider=message.provider)])
        update_results(records, 10**9)
        add_opt_out_callback(records, message, "stop", NOW)
        dead.add([*letters(priority, moved)])
        rows = [row for each in OUTBOXES for row in waiting_callbacks(records, ["shop"], 10, each)]
    following = "routed", "sent", "delivered", "reached", "failed", "failed"
    expected = [("opted_out", False), *((state, in_bulk) for state in following)]
    assert sorted((row.state, row.moved) for row in rows) == sorted(expected)
