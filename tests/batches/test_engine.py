"""The engine: whatever the order of the confirms and wherever it is killed, each row once."""

import random
import uuid
from collections.abc import Iterator
from contextlib import closing

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from notify.batches import Batch, Row
from notify.batches.batch import CANCELLED, PAUSED, PUBLISHED, RUNNING
from notify.batches.engine import LostBatch, TooManyFailures
from notify.batches.store import BatchStore
from notify.errors import BrokerUnavailable, NotifyError, QueueFull, StoreUnavailable, Unroutable
from tests.batches.rig import Broker, KillableStore, Killed, Rows, Run, stored
from tests.support.deployment import sms

WINDOW = 10


@pytest.fixture
def url(archive_url: str) -> str:
    return archive_url


def finish(url: str, broker: Broker, rows: Rows) -> Batch:
    return Run(url, rows.name, rows, broker).go()


@settings(
    max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(
    count=st.integers(0, 60),
    kills=st.lists(st.integers(0, 40), max_size=4),
    wrong=st.sets(st.integers(1, 60).map(lambda n: 3 * n), max_size=8),
    seed=st.integers(0, 999),
)
def test_no_row_is_left_out_and_a_kill_repeats_no_more_than_the_window(
    url: str, count: int, kills: list[int], wrong: set[int], seed: int
) -> None:
    rows = Rows(f"b{uuid.uuid4().hex}", count, frozenset(wrong))
    broker = Broker(chance=random.Random(seed))
    killed = 0
    for lives in kills:
        broker.lives = lives
        try:
            finish(url, broker, rows)
        except Killed:
            killed += 1
    broker.lives = -1
    batch = finish(url, broker, rows)
    assert broker.published.keys() == rows.good()
    assert broker.published.total() - len(rows.good()) <= batch.repeats == killed * WINDOW
    assert (batch.sent, batch.rejected) == (len(rows.good()), len(wrong & set(rows.numbers())))
    assert (batch.state, batch.cursor, batch.owner) == (PUBLISHED, 3 * count, None)


def test_what_cannot_be_routed_is_noted_and_mended_later(url: str) -> None:
    rows = Rows("mended", 30, frozenset({9}))
    bad = {"mended:6", "mended:60", "mended:90"}
    broker = Broker(refuse=lambda id: Unroutable() if id in bad else None)
    batch = finish(url, broker, rows)
    assert (batch.state, batch.sent, batch.rejected, batch.failed) == (PUBLISHED, 26, 1, 3)
    bad.remove("mended:60")
    assert finish(url, broker, rows).failed == 2
    bad.clear()
    batch = finish(url, broker, rows)
    assert (batch.state, batch.sent, batch.rejected, batch.failed) == (PUBLISHED, 29, 1, 0)
    assert broker.published.keys() == rows.good()
    assert set(broker.published.values()) == {1}


def test_a_source_that_can_be_read_once_is_read_once(url: str) -> None:
    broker = Broker(refuse=lambda id: Unroutable() if id == "once:3" else None, lives=25)

    def run() -> Batch:
        items = iter([Row(number=n, notification=sms(id=f"once:{n}")) for n in range(1, 31)])
        return Run(url, "once", lambda after: (i for i in items if i.number > after), broker).go()

    with pytest.raises(Killed):
        run()
    broker.lives, broker.refuse = -1, lambda _: None
    batch = run()
    assert (batch.sent, batch.failed) == (30, 0)
    assert broker.published.keys() == {f"once:{n}" for n in range(1, 31)}


def test_a_full_queue_is_tried_again_after_a_growing_pause(url: str) -> None:
    rows, tries = Rows("full", 20), dict.fromkeys(("full:3", "full:30"), 4)

    def refuse(id: str) -> NotifyError | None:
        # It is asked when the row is published, and when that is answered.
        tries[id] = tries.get(id, 0) - 1
        return QueueFull() if tries[id] >= 0 else None

    run = Run(url, "full", rows, Broker(refuse=refuse))
    assert run.go().sent == 20
    assert run.broker.published.keys() == rows.good()
    assert run.clock.now == 0.5 + 1.0


def test_a_broker_that_is_gone_ends_the_run_and_the_next_one_goes_on(url: str) -> None:
    rows, broker = Rows("gone", 40), Broker()
    broker.refuse = lambda _: BrokerUnavailable() if broker.published.total() >= 20 else None
    run = Run(url, "gone", rows, broker)
    with pytest.raises(BrokerUnavailable):
        run.go()
    assert 60 < run.clock.now < 80
    batch = stored(url, "gone")
    assert (batch.state, batch.owner) == (RUNNING, None)
    assert 0 < batch.sent < 40
    broker.refuse = lambda _: None
    assert finish(url, broker, rows).state == PUBLISHED
    assert broker.published.keys() == rows.good()


def test_a_broker_that_was_never_there_is_said_at_once(url: str) -> None:
    run = Run(url, "never", Rows("never", 5), Broker(refuse=lambda _: BrokerUnavailable()))
    with pytest.raises(BrokerUnavailable):
        run.go()
    assert run.clock.now == 0
    assert stored(url, "never").cursor == 0


def test_too_many_failures_pause_the_batch(url: str) -> None:
    broker = Broker(refuse=lambda _: Unroutable())
    with pytest.raises(TooManyFailures, match="1000 rows could not be published"):
        finish(url, broker, Rows("many", 1500))
    batch = stored(url, "many")
    assert (batch.state, batch.owner, batch.failed) == (PAUSED, None, 1000)


@pytest.mark.parametrize("order", [PAUSED, CANCELLED])
def test_an_order_in_the_archive_is_obeyed_and_nothing_is_under_way_after_it(
    url: str, order: str
) -> None:
    rows, broker, other = Rows("ordered", 100), Broker(), BatchStore(url)

    def watch(_: Batch) -> None:
        if broker.published.total() >= 20:
            other.set_state("ordered", order, (RUNNING,))

    run = Run(url, "ordered", rows, broker, rate=50, watch=watch)
    batch = run.go()
    other.close()
    assert (batch.state, batch.owner, batch.repeats) == (order, None, 0)
    assert batch.sent == broker.published.total() < 20 + 50 * 1.0
    assert run.clock.now < 2.0
    if order == PAUSED:
        assert finish(url, broker, rows).state == PUBLISHED
        assert set(broker.published.values()) == {1}
    else:
        with closing(BatchStore(url)) as batches:
            assert batches.take("ordered", "me", 0) is None


def test_a_stopped_engine_leaves_a_batch_that_goes_on(url: str) -> None:
    rows, broker = Rows("stopped", 50), Broker()
    run = Run(url, "stopped", rows, broker, watch=lambda _: run.stop.set())
    assert (run.go().state, broker.published.total()) == (RUNNING, WINDOW)
    assert finish(url, broker, rows).state == PUBLISHED
    assert set(broker.published.values()) == {1}
    assert broker.published.keys() == rows.good()


def test_who_lost_the_batch_stops(url: str) -> None:
    rows, broker = Rows("lost", 100), Broker()
    first, second = Run(url, "lost", rows, broker), Run(url, "lost", rows)
    with pytest.raises(LostBatch):
        first.go()
    assert broker.published.total() <= WINDOW
    assert second.go().state == PUBLISHED


def test_rows_go_evenly_at_the_rate(url: str) -> None:
    slow = Run(url, "slow", Rows("slow", 5), rate=0.5)
    slow.go()
    assert slow.clock.now == pytest.approx(8.0, abs=0.5)
    assert max(slow.clock.slept) <= 0.5
    times: list[float] = []
    fast = Run(url, "fast", Rows("fast", 500), rate=50, watch=lambda _: times.append(now()))
    now = fast.clock
    fast.go()
    assert times == pytest.approx([0.2 * n for n in range(50)])


def test_a_source_that_breaks_gives_the_batch_back(url: str) -> None:
    rows, broker = Rows("broken", 30), Broker()

    def breaking(after: int) -> Iterator[Row]:
        yield from rows(after)
        raise NotifyError("the rest is damaged")

    with pytest.raises(NotifyError, match="damaged"):
        Run(url, "broken", breaking, broker).go()
    batch = stored(url, "broken")
    assert (batch.state, batch.owner) == (RUNNING, None)
    assert finish(url, broker, rows).state == PUBLISHED
    assert broker.published.keys() == rows.good()


def test_an_archive_that_is_away_for_a_while_is_waited_for(url: str) -> None:
    class Away(KillableStore):
        """Away for some saves, and when it is left: then it has noted that all the same."""

        calls = 0

        def save(self, *arguments: object) -> str | None:
            self.calls += 1
            if self.calls in range(2, 6):
                raise StoreUnavailable("away")
            return super().save(*arguments)  # type: ignore[arg-type]

        def release(self, batch: Batch, state: str = "") -> bool:
            if not super().release(batch, state):
                return False
            raise StoreUnavailable("gone before it answered")

    run = Run(url, "away", Rows("away", 40), store=Away)
    batch = run.go()
    assert set(run.broker.published.values()) == {1}
    assert (batch.state, batch.owner, batch.sent) == (PUBLISHED, None, 40)
    assert run.clock.now >= 7.5


def test_an_archive_that_stays_away_ends_the_run(url: str) -> None:
    class Gone(KillableStore):
        def save(self, *_: object) -> str | None:
            raise StoreUnavailable("away")

    rows, broker = Rows("stays", 40), Broker()
    run = Run(url, "stays", rows, broker, store=Gone)
    with pytest.raises(StoreUnavailable):
        run.go()
    assert run.clock.now > 60
    assert max(run.clock.slept) <= 0.5
    assert finish(url, broker, rows).state == PUBLISHED
    assert broker.published.keys() == rows.good()
