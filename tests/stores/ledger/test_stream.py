"""What the step that records a result leaves for the archiver."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from notify.stores.ledger import Ledger
from notify.stores.ledger.stream import RecordStream
from notify.stores.redis.connection import SharedRedis
from tests.support.redis.ledger_driver import ID, LedgerDriver

pytestmark = [pytest.mark.redis, pytest.mark.essential]


@pytest.fixture
def stream(redis_url: str, driver: LedgerDriver) -> Iterator[RecordStream]:
    with closing(SharedRedis(redis_url)) as redis:
        driver.ledger = Ledger(redis, prefix=driver.prefix, max_backlog=50)
        yield RecordStream(redis, prefix=driver.prefix)


def test_a_generations_first_retry_and_the_delivery_are_told_once(
    driver: LedgerDriver, stream: RecordStream
) -> None:
    for generation, end in enumerate(("dead", "sent"), 1):
        for attempt, state in enumerate(("waiting", "waiting", end), 1):
            claim = driver.claimed(generation, attempt)
            assert driver.record(claim, state)
            assert driver.record(claim, state), "as after a lost reply"
    told = [(each.generation, each.state, len(each.attempts)) for each in stream]
    assert told == [(1, "waiting", 1), (2, "waiting", 1), (2, "sent", 2)]
    stored = str(driver.raw.xrange(f"{driver.prefix}:records"))
    assert driver.notification.recipient not in stored
    assert str(driver.notification.body) not in stored


@pytest.mark.one_redis
def test_beyond_the_cap_the_oldest_go_and_are_counted(
    driver: LedgerDriver, stream: RecordStream
) -> None:
    for generation in range(1, 201):
        driver.arrange("waiting", generation, 1)
    health = driver.ledger.health()
    assert 50 <= health.backlog < 150
    assert [each.generation for each in stream] == [*range(health.dropped + 1, 201)]


@pytest.mark.promise
def test_a_refused_record_does_not_fail_the_delivery(
    driver: LedgerDriver, stream: RecordStream
) -> None:
    driver.raw.set(f"{driver.prefix}:records", "no stream")
    assert driver.record(driver.claimed(), "sent")
    assert driver.ledger.summaries([ID])[0][ID].state == "sent"
    assert driver.ledger.health().dropped == 1


def test_nothing_is_written_if_no_records_are_kept(driver: LedgerDriver) -> None:
    driver.arrange("sent", 1, 1)
    assert not driver.raw.exists(f"{driver.prefix}:records")


@pytest.mark.one_redis
def test_sent_at_follows_a_clock_that_was_set_back(driver, stream):
    key, ahead = f"{driver.prefix}:records", driver.raw.time()[0] + 3 * 3600
    driver.raw.xdel(key, driver.raw.xadd(key, {"r": ""}, id=f"{ahead}000-0"))
    assert driver.record(driver.claimed(1, 1), "sent")
    (record,) = stream
    assert record.sent_at <= driver.ledger.now()
