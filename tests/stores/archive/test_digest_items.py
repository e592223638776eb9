"""The archive's link between digests and their items, and a broadcast's counts through it."""

import re
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import permutations

import pytest
from sqlalchemy import Engine, event, update

from notify.core.deadletter import DeadLetter
from notify.core.family import left_out_notes
from notify.core.lifecycle.record import NotificationRecord, State
from notify.maintenance.upgrade.release_0_4 import link_digest_items
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.records import RecordStore, descendants
from notify.stores.archive.records.digest_items import digests_of, digests_of_broadcast, items_of
from notify.stores.archive.schema import DEAD_LETTERS, NOTIFICATIONS

NOW = datetime(2026, 1, 1, tzinfo=UTC)
OF_NEWS = {"notify.broadcast": "news"}
DIGEST = {"notify.digest": "true"}
SPLIT = "some items need another version of the template, and have their own digest"


@pytest.fixture
def records(archive_url: str) -> Iterator[RecordStore]:
    with closing(RecordStore(archive_url)) as store:
        store.create()
        yield store


def record(
    id: str,
    labels: dict[str, str],
    *events: tuple[str, str, str],
    state: State = State.ROUTED,
    channel: str = "person",
) -> NotificationRecord:
    return NotificationRecord(
        id=id,
        generation=1,
        state=state,
        channel=channel,
        priority="normal",
        recipient="a***",
        recipient_key="a",
        created_at=NOW,
        changed_at=NOW,
        labels=labels,
        attempts=tuple(
            {"outcome": "event", "reason": kind, "detail": detail, "code": code}
            for kind, detail, code in events
        ),
    )


def test_an_item_follows_splits_in_any_order_and_goes_with_its_record(records: RecordStore) -> None:
    written = [
        record("moved", OF_NEWS, ("digest", "", "d")),
        record("d", DIGEST, ("note", f"{SPLIT}: d-1", "moved,other")),
        record("d-1", DIGEST, ("note", f"{SPLIT}: d-1-1", "moved")),
    ]
    for order in permutations(written):
        for each in (*order, record("stays", {}, ("digest", "", "d"))):
            records.add([each])
        assert digests_of(records, ["moved", "stays", "d"]) == {"moved": "d-1-1", "stays": "d"}
        assert [each.id for each in items_of(records, "d")] == ["stays"]
        assert digests_of_broadcast(records, "news") == ["d-1-1"]
        records.purge(NOW + timedelta(days=1))
        assert digests_of_broadcast(records, "news") == []


def test_what_an_earlier_release_has_written_is_linked_later(records: RecordStore) -> None:
    withdrawn = record("b", {}, ("withdrawn", "", "e"), state=State.CANCELLED)
    records.add([record("a", OF_NEWS, ("digest", "", "d")), withdrawn, record("no-item", {})])
    assert not link_digest_items(records)
    with records.writing() as connection:
        connection.execute(update(NOTIFICATIONS).values(digest=None, digest_broadcast=None))

    assert link_digest_items(records)

    assert not link_digest_items(records)
    assert digests_of_broadcast(records, "news") == ["d"]
    assert items_of(records, "e") == [withdrawn]


def test_a_broadcast_is_counted_through_its_digests_by_key_alone(records: RecordStore) -> None:
    of_digest, failed = DIGEST | {"notify.run": "d"}, State.FAILED
    history = (
        ("message", "sms", "d:sms"),
        left_out_notes({"a": "cancelled"})[0][:3],
        ("message", "email", "d:email"),
    )
    records.add(
        [
            record("news", OF_NEWS),
            record("a", OF_NEWS, ("digest", "", "d")),
            record("b", OF_NEWS, ("digest", "", "queued")),
            record("c", OF_NEWS, ("withdrawn", "", "other"), state=State.CANCELLED),
            record("e", OF_NEWS, ("digest", "", "broken")),
            record("broken", DIGEST, state=failed),
            record("d", DIGEST, *history),
            record("d:sms", of_digest, state=failed, channel="sms"),
            record("d:email", of_digest, state=failed, channel="email"),
            record("taken", {}),
        ]
    )
    conflict = DeadLetter(reason="conflict", dead_at=NOW, channel="person", labels=OF_NEWS)
    letters = [conflict.evolve(id=id) for id in ("taken", "a", "news")]
    letters.append(conflict.evolve(id="d:inbox", channel="inbox", labels=of_digest))
    DeadLetterStore(records).add(letters)
    plans = []

    def explain(connection, cursor, statement, parameters, *_):
        # A probe reads at most one entry of an index that spans all families.
        is_probe = re.match(r"(?s)SELECT dead_letters.dead_at\s+FROM .* LIMIT", statement)
        if "FROM" in statement and not is_probe:
            prefix = "EXPLAIN QUERY PLAN" if records.dialect == "sqlite" else "EXPLAIN"
            plans.extend(row[-1] for row in cursor.execute(f"{prefix} {statement}", parameters))

    event.listen(Engine, "before_cursor_execute", explain)
    try:
        counts = descendants.count_descendants(records, "news")
        digests = descendants.count_digests(records, "news")
        failures = descendants.open_failures(records, "news", limit=9)
        conflicts = descendants.open_conflicts(records, "news", limit=9)
        assert descendants.open_concerns(records, "other", 60, limit=9) == ([], False)
    finally:
        event.remove(Engine, "before_cursor_execute", explain)

    runs = {("person", "routed"): 3, ("person", "cancelled"): 1, ("person", "failed"): 1}
    assert counts == runs | {("sms", "failed"): 1, ("inbox", "failed"): 1}
    assert digests == {"routed": 1, "failed": 1, None: 1}
    assert [each.id for each in (*failures, *conflicts)] == ["broken", "d:sms", "taken", "d:inbox"]
    unkeyed = re.compile(
        r"Seq Scan|SCAN (notif|dead)|AUTOMATIC|labels.*\(name=\?\)|s_(state|reason)"
    )
    assert plans and [*filter(unkeyed.search, plans)] == []


def test_a_replayed_run_is_no_longer_counted_as_failed(records: RecordStore) -> None:
    letter = DeadLetter(reason="unreachable", dead_at=NOW, channel="person", labels=OF_NEWS)
    DeadLetterStore(records).add([letter.evolve(id=id) for id in "abc"])
    with records.writing() as connection:
        for id, state in ("a", "replayed"), ("b", "dismissed"):
            connection.execute(update(DEAD_LETTERS).filter_by(id=id).values(state=state))

    counts = descendants.count_descendants(records, "news")
    assert counts == {("person", "failed"): 2, ("person", None): 1}
    assert [each.id for each in descendants.open_failures(records, "news", limit=9)] == ["c"]
