"""The archive's link between digests and their items."""

from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import permutations

import pytest
from sqlalchemy import update

from notify.archive.records import RecordStore
from notify.archive.records.digest_items import digests_of, digests_of_broadcast, items_of
from notify.archive.schema import NOTIFICATIONS
from notify.core.record import NotificationRecord, State

NOW = datetime(2026, 1, 1, tzinfo=UTC)
OF_NEWS = {"notify.broadcast": "news"}
DIGEST = {"notify.digest": "true"}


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
        record("d", DIGEST, ("note", "their own digest: d-1", "moved,other")),
        record("d-1", DIGEST, ("note", "their own digest: d-1-1", "moved")),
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
    assert not records.link_digest_items()
    with records.writing() as connection:
        connection.execute(update(NOTIFICATIONS).values(digest=None, digest_broadcast=None))

    assert records.link_digest_items()

    assert not records.link_digest_items()
    assert digests_of_broadcast(records, "news") == ["d"]
    assert items_of(records, "e") == [withdrawn]
