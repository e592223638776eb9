"""Simultaneous purges on PostgreSQL divide the expired records, and leave none behind."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest
from sqlalchemy import event
from sqlalchemy.engine import Engine

from notify.core.time.times import micros
from notify.stores.archive import RecordFilter
from notify.stores.archive.meta import leasing, raise_meta, read_meta
from notify.stores.archive.records import purging
from tests.support.archive.databases import on_postgresql
from tests.support.archive.dead_letters import NOW, dead
from tests.support.archive.records import DAY, sent

pytestmark = on_postgresql

BEFORE, MINUTE = NOW + DAY, timedelta(minutes=1)
SHARE = "purge sent sms 2"


@pytest.fixture
def add_expired(records, monkeypatch):
    """All have the same time, so a purge's position must not skip what shares its time."""

    def add(number, batch=5, channel="sms"):
        monkeypatch.setattr(purging, "PURGE_BATCH", batch)
        records.add(sent(f"{channel}-{n}", channel=channel) for n in range(number))

    return add


def remaining(records):
    return {each.id for each in records.find(RecordFilter(changed_after="0", limit=500)).records}


@pytest.mark.parametrize("writers", [(3,), (16,), (4, 4, 4, 4), (2, 2, 2, 2), (1, 2, 8)], ids=str)
def test_any_purges_together_delete_each_expired_record_once(records, store, add_expired, writers):
    for channel in ("sms", "email"):
        add_expired(60, batch=3, channel=channel)
    records.add([sent("new", day=2), sent("with-letter")])
    store.add([dead("with-letter")])
    rows = read_meta(records).keys()
    with ThreadPoolExecutor(len(writers)) as pool:
        deleted = sum(pool.map(lambda number: records.purge(BEFORE, writers=number), writers))
    assert (deleted, remaining(records)) == (120, {"new", "with-letter"})
    assert read_meta(records).keys() == rows | {"usage_followed"}


def test_a_purge_leaves_out_only_the_share_that_another_has(records, add_expired):
    add_expired(40)
    add_expired(40, channel="email")
    with leasing(records, [SHARE], MINUTE):
        assert records.purge(BEFORE, writers=4) == 70
    assert records.purge(BEFORE, writers=4) == 10


@pytest.mark.parametrize(
    ("ends_in", "deleted"),
    [(MINUTE, 30), (-MINUTE, 40), (DAY, 40)],
    ids=["running", "its holder has died", "from a wrong clock"],
)
def test_a_lease_ends_without_its_holder(records, add_expired, ends_in, deleted):
    add_expired(40)
    raise_meta(records, {SHARE: micros(datetime.now(UTC) + ends_in)})
    assert records.purge(BEFORE, writers=4) == deleted


def test_a_purge_has_no_lease_while_it_pauses(records, add_expired):
    def pause():
        return records.purge(BEFORE, writers=4) == 60

    add_expired(80)
    assert records.purge(BEFORE, pause, writers=4) == 20
    assert remaining(records) == set()


def test_a_lone_purge_passes_over_the_backlog_once(records, monkeypatch):
    monkeypatch.setattr(purging, "PURGE_BATCH", 2)
    for day in range(3):
        records.add(sent(f"{day}-{n}", day=day) for n in range(32))
    pages = count(1)
    assert records.purge(NOW + 4 * DAY, lambda: next(pages) == 8, writers=4) == 64
    assert remaining(records) == {f"2-{n}" for n in range(32)}


@pytest.mark.parametrize(("expired", "in_first_page"), [(20, 20), (24, 6)])
def test_only_a_backlog_of_more_than_a_page_is_divided(
    records, add_expired, expired, in_first_page
):
    add_expired(expired)
    assert records.purge(BEFORE, lambda: True, writers=4) == in_first_page


def test_a_page_does_not_sort_the_backlog(records, add_expired):
    plans = []

    def explain(_connection, cursor, statement, parameters, *_):
        if statement.startswith("SELECT notifications.created_at, notifications.id"):
            plans.append(str(cursor.execute(f"EXPLAIN {statement}", parameters).fetchall()))

    add_expired(2000, batch=50)
    with records.writing() as connection:
        connection.exec_driver_sql("ANALYZE")
    event.listen(Engine, "before_cursor_execute", explain)
    try:
        assert records.purge(BEFORE, lambda: True, writers=4) == 200
    finally:
        event.remove(Engine, "before_cursor_execute", explain)
    (plan,) = plans
    assert "Index Scan using notifications_state" in plan
    assert "Sort" not in plan
