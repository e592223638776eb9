"""An id that is used again after its retention gets a new dead letter and a new inbox item."""

from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from notify import Notification
from notify.core.deadletter import from_envelope
from notify.core.message import Envelope
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.inbox import InboxStore

START, KEY = datetime(2026, 1, 1, tzinfo=UTC), "a" * 32


def letter(day):
    at = START + timedelta(days=day)
    sms = Notification(id="card", channel="sms", recipient="+491701234567", body="Hello")
    return from_envelope(Envelope(notification=sms, first_queued=at), "rejected", "", (), at)


def item(day):
    at = START + timedelta(days=day)
    return NewItem(KEY, at, InboxItem(id="card", at=at, body=f"day {day}"))


@pytest.mark.parametrize("batches", [[[0, 1, 21, 22, 42]], [[21], [0], [22, 1], [42], [42, 0]]])
def test_each_use_has_one_letter(archive_url, batches):
    with closing(DeadLetterStore(archive_url)) as store:
        store.create()
        assert sum(store.add([*map(letter, days)]) for days in batches) == 3
        assert {(row.letter.first_queued - START).days for row in store.get("card")} == {0, 21, 42}


def test_only_a_later_use_replaces_an_item(archive_url):
    with closing(InboxStore(archive_url)) as inbox:
        inbox.create()
        assert [inbox.add([item(day)]) for day in (0, 6, 21)] == [1, 0, 1]
        inbox.mark(KEY, ["card"], START)
        assert inbox.add([item(0), item(21), item(22)]) == 0
        assert [(each.body, each.read_at) for each in inbox.all_items(KEY)] == [("day 21", START)]
