"""The record: what is saved, whatever the order, and what is found."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from itertools import permutations
from typing import Any

import pytest
from sqlalchemy import inspect

from notify.archiver import retention
from notify.config import ArchiveSettings
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.errors import InvalidInput
from notify.stores.archive import (
    DeadLetterFilter,
    DeadLetterStore,
    Purge,
    RecordFilter,
    RecordStore,
)
from notify.stores.archive.copying import copy_archive
from tests.support.archive.databases import on_sqlite
from tests.support.archive.dead_letters import ATTEMPT, NOW, dead, raw
from tests.support.archive.older_schemas import rebuild_as
from tests.support.archive.records import ADA, BOB, DAY, SECOND, sent

pytestmark = pytest.mark.essential


def found(records: RecordStore, **wanted: Any) -> list[tuple[str, str]]:
    return [(each.id, each.state) for each in records.find(RecordFilter(**wanted)).records]


def test_order_and_repeats_make_no_difference(records: RecordStore) -> None:
    waiting = sent(state=State.WAITING, sent_at=None, provider_id=None)
    steps = [waiting, sent(), replace(waiting, state=State.DELIVERED), sent()]
    for number, order in enumerate(permutations(steps[:3])):
        id = f"n-{number}"
        for step in [*order, *steps]:
            records.add([replace(step, id=id)])
        assert records.get(id) == [replace(sent(state=State.DELIVERED), id=id)]
        assert records.add(replace(step, id=id) for step in steps) == 0


def test_dead_letters_have_records_that_take_nothing_from_a_sent_one(
    store: DeadLetterStore, records: RecordStore
) -> None:
    records.add([sent("a")])
    late = {"first_queued": NOW + DAY, "dead_at": NOW + DAY, "attempts": ()}
    store.add(
        [
            dead("a", reason=Reason.CONFLICT, recipient=BOB, **late),
            dead("a", reason=Reason.UNROUTABLE, **late),
            dead("b"),
            dead("c", reason=Reason.CANCELLED),
            dead("d", reason=Reason.EXPIRED, attempts=(ATTEMPT | {"outcome": "unknown"},)),
            raw(),
        ]
    )
    assert dict(found(records)) == {"a": "sent", "b": "failed", "c": "cancelled", "d": "unknown"}
    assert records.get("a") == [sent("a")]
    (b,) = records.get("b")
    assert (b.recipient, b.reason, b.code) == ("+49***78", "recipient_refused", "550")


def test_a_replay_is_listed_once_and_found_under_both_recipients(
    store: DeadLetterStore, records: RecordStore
) -> None:
    records.add([sent(to=BOB, day=1, generation=3, labels={"team": "ops"})])
    store.add([dead(), dead(generation=2)])
    lists: list[Any] = [{}, {"recipient": BOB}, {"labels": {"team": "ops"}}, {"changed_after": "0"}]
    for wanted in lists:
        assert found(records, **wanted) == [("n-1", "sent")]
    assert found(records, recipient=ADA) == [("n-1", "failed")]
    assert found(records, state=State.FAILED) == []


def test_an_id_that_is_used_again_begins_anew(store: DeadLetterStore, records: RecordStore) -> None:
    again = sent(day=9, state=State.WAITING, sent_at=None)
    for _ in range(2):
        store.add([dead()])
        records.add([sent(day=1, generation=2, state=State.DELIVERED)])
        records.add([again])
        assert records.get("n-1") == [again]
    store.add([dead(first_queued=again.created_at, dead_at=NOW + 10 * DAY)])
    assert found(records) == [("n-1", "failed")]


@on_sqlite
@pytest.mark.parametrize("ahead", [DAY / 2, 9999 * DAY])
def test_a_publishers_wrong_clock_does_not_hide_a_replay(
    store: DeadLetterStore, records: RecordStore, ahead: timedelta
) -> None:
    store.add([dead(first_queued=NOW + ahead)])
    records.add([sent(generation=2)])
    assert [each.state for each in records.get("n-1")] == ["failed", "sent"]
    assert records.get("n-1")[0].created_at < NOW + DAY


@on_sqlite
def test_a_copy_has_the_records_and_honours_their_cursors(
    records: RecordStore, empty_postgresql: str
) -> None:
    records.add([sent("a", labels={"team": "ops"})])
    cursor = records.find(RecordFilter(changed_after="0")).next
    with closing(RecordStore(empty_postgresql)) as copy:
        copy_archive(records, copy, lambda *_: None)
        copy.add([sent("b")])
        assert copy.find(RecordFilter(labels={"team": "ops"})).records == records.get("a")
        assert found(copy, changed_after=cursor) == [("b", "sent")]


def test_every_filter_pages_through_what_matches(records: RecordStore) -> None:
    ids = [f"shop:{n}" if n % 2 else f"shopping:{n}" for n in range(12)]
    records.add(
        sent(
            id,
            BOB if n % 3 else ADA,
            day=n // 4,
            state=State.SENT if n % 4 else State.DELIVERED,
            channel="email" if n == 5 else "sms",
            template="code" if n > 9 else None,
            labels={"all": "é", "half": str(n // 6)},
        )
        for n, id in enumerate(ids)
    )
    cases: list[tuple[Any, Any]] = [
        ({}, range(12)),
        ({"recipient": ADA}, [0, 3, 6, 9]),
        ({"recipient": ADA, "application": "shop", "labels": {"half": "0"}}, [3]),
        ({"provider": "acme", "provider_id": "p-shop:7"}, [7]),
        ({"provider": "other\0"}, []),
        ({"state": State.DELIVERED}, [0, 4, 8]),
        ({"state": State.QUEUED}, []),
        ({"channel": "email"}, [5]),
        ({"template": "code"}, [10, 11]),
        ({"labels": {"all": "é", "half": "1"}, "application": "shop"}, [7, 9, 11]),
        ({"since": NOW + DAY, "until": NOW + 2 * DAY}, [4, 5, 6, 7]),
    ]
    for wanted, numbers in cases:
        pages = [records.find(RecordFilter(**wanted, limit=3))]
        while cursor := pages[-1].next:
            pages.append(records.find(RecordFilter(**wanted, limit=3, cursor=cursor)))
        expected = [ids[n] for n in numbers]
        assert [each.id for page in pages for each in page.records] == expected[::-1], wanted
        assert [*dict(found(records, **wanted, changed_after="0"))] == expected, wanted
    for name in ("cursor", "changed_after"):
        for cursor in ("x", "99", "9" * 30):
            with pytest.raises(InvalidInput, match=name):
                found(records, **{name: cursor})


def test_a_list_of_changes_misses_nothing_while_several_write(records: RecordStore) -> None:
    seen: list[str] = []
    cursor, done = records.find(RecordFilter(changed_after="0")).next, False
    with ThreadPoolExecutor(4) as pool:
        writes = [pool.submit(records.add, [sent(f"n-{n}", day=-n)]) for n in range(40)]
        while not done:
            written = all(each.done() for each in writes)
            page = records.find(RecordFilter(changed_after=cursor, limit=7))
            seen += [each.id for each in page.records]
            cursor, done = page.next, written and not page.records
    assert sorted(seen) == sorted(f"n-{n}" for n in range(40))
    records.add([sent("n-0", state=State.DELIVERED)])
    assert found(records, changed_after=cursor) == [("n-0", "delivered")]


def test_activity_counts_each_step_once(records: RecordStore) -> None:
    records.add([sent("a"), sent("c", day=1)])
    records.add([sent("a"), sent("b"), sent("b", state=State.DELIVERED)])
    counts = records.activity(NOW, NOW + SECOND)
    assert [(c.state, c.count, c.seconds) for c in counts] == [("delivered", 1, 1), ("sent", 2, 2)]


def test_records_go_by_age_and_those_of_letters_with_them(
    store: DeadLetterStore, records: RecordStore
) -> None:
    store.add([dead("dead"), dead("replayed")])
    records.add([sent("old"), sent("new", day=2), sent("replayed", generation=2)])
    retention.purge(store, ArchiveSettings(), NOW + 8 * DAY, lambda: False)
    assert dict(found(records)) == {"dead": "failed", "new": "sent", "replayed": "sent"}
    store.purge(Purge(filter=DeadLetterFilter(), open_before=None))
    assert records.purge(NOW + DAY) == 1
    assert found(records, recipient=ADA) == [("new", "sent")]


def test_the_letters_of_the_first_schema_get_records(
    store: DeadLetterStore, records: RecordStore
) -> None:
    store.add([dead(), raw()])
    rebuild_as(store, 1)
    with store.reading() as connection:
        assert "notifications" not in inspect(connection).get_table_names()
    store.create()
    assert store.count(DeadLetterFilter()) == 2
    assert found(records, recipient=ADA) == [("n-1", "failed")]
