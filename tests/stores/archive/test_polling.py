"""The archiver's poll: what it costs, what it notices, and which jobs it wakes."""

import re
import threading
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from sqlalchemy import event
from sqlalchemy.engine import Engine

from notify import People
from notify.archiver.changes import ChangeKeeper
from notify.archiver.erasures import LateLetters, has_unchecked_letters
from notify.archiver.mover import Gathering, move_waiting
from notify.archiver.poller import Poller, poll_stores
from notify.archiver.restores import advance_counters
from notify.archiver.streaks import ReceiptResults
from notify.config import load_settings
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.runtime.telemetry.jobs import Jobs
from notify.stores import Stores
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.pending import RecentPending
from notify.stores.archive.records.results import has_unjudged, update_results
from notify.stores.archive.records.writing import save_records
from tests.support.archive.dead_letters import dead
from tests.support.archive.records import sent
from tests.support.deployment import sms
from tests.support.waiting import eventually


@pytest.fixture
def stores(deployment, archive_url):
    environ = deployment.environ | {"NOTIFY_ARCHIVE_URL": archive_url}
    with Stores(load_settings(environ["NOTIFY_CONFIG"], environ)) as opened:
        opened.database.create()
        keeper(opened).catch_up()
        yield opened


def keeper(stores):
    return ChangeKeeper(stores.change_sync, stores.database, archiver=True)


def work(stores):
    poll = poll_stores(stores)
    found = {
        "changes": keeper(stores).has_work(poll.log, poll.archive.meta),
        "records": poll.may_have_records,
        "restore": poll.may_be_behind,
        "letters": has_unchecked_letters(poll),
        "results": has_unjudged(poll.archive.meta),
        "callbacks": poll.archive.has_callbacks,
        "effects": poll.archive.has_due_receipts,
        "unmatched": poll.archive.last_unmatched_receipt,
    }
    return {name for name, is_due in found.items() if is_due}


@pytest.mark.broker
@pytest.mark.one_redis
def test_a_poll_shows_each_kind_of_work_until_it_is_done(stores, deployment):
    assert work(stores) == set()
    People.on(stores, by="shop").put("ada", sms="+491701234567")
    assert work(stores) == {"changes"}
    keeper(stores).catch_up()

    deployment.worker()
    deployment.send(sms())
    eventually(lambda: work(stores) == {"records"}, "the record")
    move_waiting(stores.stream, stores.database)
    stores.dead_letters.add([dead("letter")])
    assert work(stores) == {"letters", "results"}
    LateLetters(stores).step()
    update_results(stores.database, 86400)
    assert work(stores) == set()

    now = datetime.now(UTC)
    receipt = DeliveryReceipt(
        channel="sms", provider="acme", state=ReceiptState.OPTED_OUT, at=now, received_at=now
    )
    stores.records.add_receipts([replace(receipt, id="n", suppress=True)])
    assert work(stores) == {"unmatched"}
    record = sent("n", callback="shop", created_at=now, changed_at=now, sent_at=now)
    with stores.database.writing() as connection:
        save_records(connection, [record], stores.database.subscriptions)
    assert work(stores) == {"callbacks", "effects", "results"}

    advance_counters(stores)
    stores.redis.client.delete(stores.ledger.restore.key)
    assert work(stores) >= {"restore", "changes"}


@pytest.mark.broker
def test_records_are_read_for_streaks_only_from_the_first_receipt_on(stores):
    results, now = ReceiptResults(stores.database, stores.limits), datetime.now(UTC)
    stores.records.add([sent("n", created_at=now, changed_at=now, sent_at=now)])
    assert not results.has_work(poll_stores(stores))
    receipt = DeliveryReceipt(
        channel="sms",
        provider="acme",
        id="n",
        state=ReceiptState.DELIVERED,
        at=now,
        received_at=now,
    )
    stores.records.add_receipts([receipt])
    assert results.has_work(poll_stores(stores))
    results.step()
    assert not results.has_work(poll_stores(stores))


@pytest.mark.broker
def test_a_poll_is_one_query_that_scans_and_sorts_no_growing_table(stores):
    statements = []

    def note(_connection, _cursor, statement, parameters, *_):
        statements.append((statement, parameters))

    event.listen(Engine, "before_cursor_execute", note)
    try:
        poll_stores(stores)
    finally:
        event.remove(Engine, "before_cursor_execute", note)
    ((statement, parameters),) = (each for each in statements if "set_config" not in each[0])
    with stores.database.reading() as connection:
        explain = "EXPLAIN QUERY PLAN"
        if stores.database.dialect == "postgresql":
            explain = "EXPLAIN"
            for step in ("seqscan", "sort"):  # which are the best plans for an empty table
                connection.exec_driver_sql(f"SET LOCAL enable_{step} = off")
        plan = [row[-1] for row in connection.exec_driver_sql(f"{explain} {statement}", parameters)]
    slow = re.compile(r"Seq Scan on (?!meta)|Sort|B-TREE|SCAN (?!meta|CONSTANT|.* INDEX)")
    assert [each for each in plan if slow.search(each)] == []


def test_own_commits_are_seen_at_once_and_those_of_others_within_a_second(store, archive_url):
    clock = SimpleNamespace(now=0.0)
    recent = RecentPending(store, lambda: clock.now)
    assert recent.read().last_letter == 0
    DeadLetterStore(store).add([dead("own")])
    assert recent.read().last_letter == 1

    with closing(DeadLetterStore(archive_url)) as another_process:
        another_process.add([dead("other")])
    clock.now = 0.75
    assert recent.read().last_letter == 1
    clock.now = 1.0
    assert recent.read().last_letter == 2


def test_a_failed_read_of_the_archive_is_not_answered_from_the_cache(store):
    recent = RecentPending(store, lambda: 0.0)
    recent.read()
    with store.writing() as connection:
        connection.exec_driver_sql("ALTER TABLE meta RENAME TO gone")
    for _ in range(2):
        with pytest.raises(StoreUnavailable):
            recent.read()


@pytest.mark.parametrize("trouble", ["outage", "hang"])
def test_a_job_sleeps_until_a_poll_shows_its_work_or_fails(trouble):
    stop, polls, due, steps = threading.Event(), [], set(), []

    def poll():
        polls.append(1)
        if "outage" in due:
            raise LedgerUnavailable("Redis is away")
        if "hang" in due:
            stop.wait()
        return {*due}

    def job(name):
        return poller.job(lambda: steps.append(name), lambda found: name in found)

    poller = Poller(poll, stop)
    with Jobs({"a": job("a"), "b": job("b"), **poller.own_jobs}, stop):
        eventually(lambda: len(polls) > 2 and len(steps) > 1, "some polls")
        assert sorted(steps) == ["a", "b"]
        due.add("a")
        eventually(lambda: steps.count("a") > 2, "steps of the job that has work")
        assert steps.count("b") == 1
        due.add(trouble)
        eventually(lambda: steps.count("b") > 1, "a step during the outage")


def test_a_poll_during_a_jobs_pause_wakes_it_afterwards():
    paused, resumed, polls, steps, pause = threading.Event(), threading.Event(), [], [], 30

    class Stop(threading.Event):
        def wait(self, timeout=None):
            if timeout != pause:
                return super().wait(timeout)
            paused.set()
            resumed.wait(timeout)
            return self.is_set()

    def poll():
        """Shows work only once, during the pause."""
        paused.wait(pause)
        if polls:
            resumed.set()
        polls.append(1)
        return len(polls) == 1

    poller = Poller(poll, Stop())
    job = poller.job(lambda: steps.append(1), bool, pause)
    with Jobs({"job": job, **poller.own_jobs}, poller.stop):
        eventually(lambda: len(steps) > 1, "the second step")


@pytest.mark.parametrize(
    ("moved", "receipt_age", "later", "is_over"),
    [
        (3, None, 0, True),
        (30, None, 0.5, False),
        (30, None, 0.75, True),
        (30, 0, 0, True),
        (30, 60, 0, False),
        (4000, None, 0, True),
    ],
    ids=["light", "steady", "gathered", "early receipt", "stray receipt", "backlog"],
)
def test_records_gather_only_under_steady_traffic(moved, receipt_age, later, is_over):
    clock = SimpleNamespace(now=0.0)
    gathering = Gathering(lambda: clock.now)
    archive = SimpleNamespace(last_unmatched_receipt=0 if receipt_age is None else 1)
    poll = SimpleNamespace(archive=archive, may_have_records=True)
    gathering.is_over(poll)
    for _ in range(1 + (receipt_age or 0)):
        clock.now += 1
        gathering.record_move(moved)
    clock.now += later
    assert gathering.is_over(poll) is is_over


@pytest.mark.parametrize(
    ("each_second", "is_over"),
    [
        ([5] * 10, False),
        ([2] * 60, True),
        ([0, 10], True),
        ([5] * 10 + [0] * 10 + [1], True),
    ],
    ids=["five a second", "two a second", "a short burst", "quiet again"],
)
def test_traffic_is_steady_by_its_average_over_some_seconds(each_second, is_over):
    clock = SimpleNamespace(now=0.0)
    gathering = Gathering(lambda: clock.now)
    for moved in each_second:
        clock.now += 1
        if moved:
            gathering.record_move(moved)
    poll = SimpleNamespace(archive=SimpleNamespace(last_unmatched_receipt=0), may_have_records=True)
    assert gathering.is_over(poll) is is_over
