"""A replay opens a new generation, once, and never beside a delivery under way."""

import pytest

from notify.stores.ledger import Claimed, Duplicate, Stale
from tests.support.redis.ledger_driver import ID, RETENTION, LedgerDriver

pytestmark = [pytest.mark.redis, pytest.mark.essential]


@pytest.mark.parametrize(
    ("state", "generation", "answer"),
    [
        ("absent", 2, "ok"),
        ("dead", 2, "ok"),
        ("dead!", 2, "ok"),
        ("dead", 7, "ok"),
        ("unknown", 2, "ok"),
        ("unknown!", 2, "ok"),
        ("dead", 1, "in flight"),
        ("unknown", 1, "in flight"),
        ("waiting", 2, "in flight"),
        ("waiting!", 2, "in flight"),
        ("sending", 2, "in flight"),
        # The worker that claimed it is gone.
        ("expired", 2, "ok"),
        ("expired", 1, "in flight"),
        ("sent", 2, "sent"),
    ],
)
def test_a_replay(state: str, generation: int, answer: str, driver: LedgerDriver) -> None:
    driver.arrange(state, 1, 3)
    before = driver.dump()
    assert driver.replay(generation) == answer
    if answer != "ok":
        assert driver.dump() == before
        return
    assert 0 < driver.raw.pttl(driver.key) <= RETENTION * 1000
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.generation, record.attempt) == ("waiting", generation, 0)
    assert (record.unpublished, record.step, record.lease_until) == (False, None, None)


@pytest.mark.parametrize("state", ["waiting", "waiting!"])
@pytest.mark.parametrize(
    ("generation", "archived", "answer"),
    [(2, 4, "ok"), (2, 3, "in flight"), (3, 4, "in flight"), (1, 4, "in flight")],
)
def test_what_was_waiting_for_a_message_that_is_in_the_archive_is_replayed(
    state: str, generation: int, archived: int, answer: str, driver: LedgerDriver
) -> None:
    """Its queue was gone when it came back from its delay queue, or it killed every worker."""
    driver.arrange(state, 1, 3)
    assert driver.replay(generation, archived=archived) == answer
    if answer == "ok":
        assert driver.claim(1, 4) == Stale(state="waiting")
        assert isinstance(driver.claim(2, 1), Claimed)


def test_a_replay_keeps_the_attempts_of_before(driver: LedgerDriver) -> None:
    driver.arrange("dead", 1, 1)
    driver.replay(2)
    driver.record(driver.claimed(2, 1), "dead")
    assert [a["generation"] for a in driver.ledger.attempts(ID)] == [1, 2]


def test_a_replay_may_be_repeated_until_its_message_is_taken(driver: LedgerDriver) -> None:
    driver.arrange("dead", 1, 1)
    assert driver.replay(2) == "ok"
    assert driver.replay(2) == "ok"
    claim = driver.claimed(2, 1)
    assert driver.replay(2) == "in flight"
    assert driver.record(claim, "waiting")
    assert driver.replay(2) == "in flight"
    assert driver.replay(3) == "in flight"


def test_copies_of_the_older_generation_are_stale(driver: LedgerDriver) -> None:
    driver.arrange("dead!", 1, 3)
    driver.replay(2)
    for attempt in (1, 3, 4):
        assert driver.claim(1, attempt) == Stale(state="waiting")
    assert isinstance(driver.claim(2, 1), Claimed)


def test_a_replayed_notification_is_delivered_once(driver: LedgerDriver) -> None:
    driver.arrange("dead", 1, 1)
    driver.replay(2)
    assert driver.record(driver.claimed(2, 1), "sent")
    assert driver.claim(2, 1, "second copy") == Duplicate()
    assert driver.replay(3) == "sent"


@pytest.mark.parametrize("came_back", [False, True])
def test_the_owner_of_before_cannot_settle_a_replayed_one(
    came_back: bool, driver: LedgerDriver
) -> None:
    old = driver.claimed(1, 1)
    if came_back:
        driver.expire()
    else:
        driver.record(old, "dead")
    assert driver.replay(2) == "ok"
    before = driver.dump()
    for state in ("sent", "waiting", "dead"):
        assert not driver.record(old, state)
    assert driver.dump() == before
