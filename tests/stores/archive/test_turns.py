"""Several writers on PostgreSQL: they overlap, and every reader and eraser sees one order."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.storage.partitions import partition_of
from notify.stores.archive import RecordFilter, RecordStore
from notify.stores.archive.records import turns
from notify.stores.archive.records.turns import write_in_turns
from notify.stores.archive.records.usage import count_usage
from notify.stores.archive.records.writing import delete_records, save_records
from tests.support.waiting import eventually

pytestmark = pytest.mark.promise

NOW = datetime.now(UTC)


@pytest.fixture(params=["postgresql"])
def archive(postgres):
    with postgres.database() as url, closing(RecordStore(url)) as store:
        yield store


@pytest.fixture
def pool():
    with ThreadPoolExecutor(8) as threads:
        yield threads


def record(id):
    return NotificationRecord(
        **{"id": id, "generation": 1, "state": State.SENT, "channel": "sms", "priority": "normal"},
        **{"recipient": "+49***67", "recipient_key": "k" * 32, "provider": "texts"},
        **{"created_at": NOW, "changed_at": NOW, "sent_at": NOW, "provider_id": f"p-{id}"},
        callback="shop",
    )


def receipt(id, *, named=True):
    names = {"id": id} if named else {"provider_id": f"p-{id}"}
    state = ReceiptState.DELIVERED
    return DeliveryReceipt(
        channel="sms", provider="texts", state=state, at=NOW, received_at=NOW, **names
    )


def id_in(partition):
    return next(id for n in count() if partition_of(id := f"n{n}") == partition)


def write(archive, records, then=lambda: None):
    def work(connection, partitions):
        own = [each for each in records if partition_of(each.id) in partitions]
        save_records(connection, own, archive.subscriptions)
        then()

    return [*write_in_turns(archive, {partition_of(each.id) for each in records}, 4, work)]


@contextmanager
def held(archive, pool, id, *, dies=False):
    """Keeps a turn open that has written a record."""
    written, release = threading.Event(), threading.Event()

    def hold():
        written.set()
        assert release.wait(60)
        if dies:
            raise InterruptedError

    turn = pool.submit(write, archive, [record(id)], hold)
    try:
        eventually(lambda: written.is_set() or turn.done(), "the turn")
        yield
    finally:
        release.set()
    assert bool(turn.exception(60)) == dies


def until_one_waits(archive):
    def waits():
        with archive.reading() as connection:
            query = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database()"
            return connection.exec_driver_sql(f"{query} AND wait_event_type = 'Lock'").first()

    eventually(waits, "a transaction that waits for a lock")


def changes(archive, after):
    page = archive.find(RecordFilter(changed_after=after, limit=5000))
    return [each.id for each in page.records], page.next


@pytest.mark.parametrize("dies", [False, True])
def test_a_later_turn_writes_meanwhile_and_commits_after_the_earlier(archive, pool, dies):
    archive.add([record("old")])
    _, cursor = changes(archive, "0")
    first, second, written = id_in(0), id_in(1), threading.Event()
    with held(archive, pool, first, dies=dies):
        later = pool.submit(write, archive, [record(second)], written.set)
        assert written.wait(60)
        until_one_waits(archive)
        assert changes(archive, cursor) == ([], cursor)
    later.result(60)
    archive.add([record("last")])
    assert changes(archive, cursor)[0] == [first, second, "last"][dies:]


def test_a_turn_that_is_overtaken_gets_new_numbers(archive, pool, monkeypatch):
    monkeypatch.setattr(turns, "_AWAIT_BLOCKS", turns._COUNTER)
    with held(archive, pool, id_in(0)):
        write(archive, [record(id_in(1))])
        seen, cursor = changes(archive, "0")
    assert (seen, changes(archive, cursor)[0]) == ([id_in(1)], [id_in(0)])


def test_more_changes_than_a_block_holds_are_written_alone(archive, monkeypatch):
    monkeypatch.setattr(turns, "_BLOCK", 3)
    ids = {f"n{n}" for n in range(100)}
    write(archive, [*map(record, ids)])
    assert sorted(changes(archive, "0")[0]) == sorted(ids)


@pytest.mark.parametrize("named", [True, False])
def test_a_receipt_finds_the_record_that_is_being_written(archive, pool, named):
    with held(archive, pool, "n1"):
        adding = pool.submit(archive.add_receipts, [receipt("n1", named=named)], writers=4)
        until_one_waits(archive)
    assert (adding.result(60), archive.get("n1")[0].state) == (1, State.DELIVERED)


def test_an_erasure_waits_for_a_turn_and_deletes_what_it_wrote(archive, pool):
    def erase():
        with archive.writing() as connection:
            return delete_records(connection, ["n1"])

    with held(archive, pool, "n1"):
        erasing = pool.submit(erase)
        until_one_waits(archive)
    assert (erasing.result(60), archive.get("n1")) == (1, [])


def test_in_any_order_each_receipt_is_applied_once_and_no_change_is_skipped(archive, pool):
    ids, chance = [f"n{n}" for n in range(300)], random.Random(1)
    jobs = []
    for _ in range(2):
        shuffled = chance.sample(ids, len(ids))
        for some in (shuffled[n::6] for n in range(6)):
            jobs.append(lambda some=some: write(archive, [*map(record, some)]) and 0)
        for some in (shuffled[n : n + 50] for n in range(0, len(ids), 50)):
            own = [receipt(id, named=int(id[1:]) % 3) for id in some]
            jobs.append(lambda own=own: archive.add_receipts(own, writers=4))
    jobs.append(lambda: archive.add([replace(record(ids[0]), state=State.WAITING)]) and 0)
    running = [pool.submit(job) for job in chance.sample(jobs, len(jobs))]

    states, cursor, done = {}, "0", False
    while not done:
        done = not wait(running, 0.02).not_done
        page = archive.find(RecordFilter(changed_after=cursor, limit=5000))
        states |= {each.id: each.state for each in page.records}
        cursor = page.next
    assert sum(each.result() for each in running) == len(ids)
    assert states == dict.fromkeys(ids, State.DELIVERED)
    assert {[e.state for e in archive.callbacks(id)].count("delivered") for id in ids[::5]} == {1}
    sums = archive.activity(NOW - timedelta(hours=1), NOW + timedelta(hours=1))
    assert sum(each.count for each in sums if each.state is State.DELIVERED) == len(ids)


def test_the_purge_deletes_beside_a_writer_and_spares_what_that_has_changed(archive, pool):
    long_ago = dict.fromkeys(("created_at", "changed_at", "sent_at"), NOW - timedelta(days=9))
    archive.add(replace(record(id_in(n)), **long_ago) for n in range(3))
    count_usage(archive, (), counter=3)
    with held(archive, pool, id_in(0)):
        purging = pool.submit(archive.purge, NOW - timedelta(days=7), writers=4)
        until_one_waits(archive)
        assert [bool(archive.get(id_in(n))) for n in range(3)] == [True, False, False]
    assert (purging.result(60), changes(archive, "0")[0]) == (2, [id_in(0)])
