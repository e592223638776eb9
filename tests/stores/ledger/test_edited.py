"""A replay may change the content: then that is what the id stands for."""

from typing import Any

import pytest

from notify.stores.ledger import Claimed, Duplicate, NewGeneration, RecordSummary, Stale
from tests.support.redis.ledger_driver import ID, RETENTION, LedgerDriver

pytestmark = pytest.mark.redis

NEW: Any = {"body": "Corrected"}


@pytest.mark.parametrize("state", ["absent", "dead", "dead!", "unknown", "expired"])
def test_the_new_content_is_sent(state: str, driver: LedgerDriver) -> None:
    driver.arrange(state, 1, 3)
    assert driver.replay(2, **NEW) == "ok"
    assert isinstance(driver.claim(2, 1, **NEW), Claimed)


@pytest.mark.parametrize("state", ["absent", "dead", "unknown"])
def test_copies_of_the_old_content_are_old_and_no_conflict(
    state: str, driver: LedgerDriver
) -> None:
    """Late ones, or because whoever published it does so again."""
    driver.arrange(state, 1, 3)
    assert driver.replay(2, **NEW) == "ok"
    assert driver.claim(1, 1, "late") == Stale(state="waiting")
    claim = driver.claim(2, 1, **NEW)
    assert isinstance(claim, Claimed)
    assert driver.claim(1, 1, "late") == Stale(state="sending")
    driver.expire()
    assert driver.claim(1, 4, "late") == Stale(state="sending")
    assert driver.record(claim, "sent")
    assert driver.claim(1, 1, "late") == Duplicate()
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.provider_id) == ("sent", "abc-1")


def test_other_content_is_a_conflict_as_before(driver: LedgerDriver) -> None:
    driver.arrange("dead", 1, 1)
    assert driver.replay(2, **NEW) == "ok"
    for generation in (2, 3):
        assert type(driver.claim(generation, 1, body="Strange")).__name__ == "Conflict"
    claim = driver.claim(2, 1, **NEW)
    assert isinstance(claim, Claimed)
    assert driver.record(claim, "sent")
    assert type(driver.claim(1, 1, body="Strange")).__name__ == "Conflict"


def test_a_conflict_is_not_replayed(driver: LedgerDriver) -> None:
    """What is archived has other content than what the id stands for."""
    driver.arrange("dead", 1, 1)
    before = driver.dump()
    replaying = NewGeneration(
        envelope=driver.envelope(2, body="Strange"),
        retention=RETENTION,
        archived=1,
        content_hash=driver.notification.evolve(body="Strange").content_hash,
    )
    assert driver.ledger.replay([replaying])[0].answer == "conflict"
    assert driver.dump() == before


def test_what_was_changed_can_be_changed_again_and_back(driver: LedgerDriver) -> None:
    old = driver.notification
    driver.arrange("dead", 1, 1)
    assert driver.replay(2, **NEW) == "ok"
    assert driver.replay(2, **NEW) == "ok"
    driver.notification = old.evolve(**NEW)
    assert driver.record(driver.claimed(2, 1), "dead")
    assert driver.replay(3, body=old.body) == "ok"
    driver.notification = old
    assert driver.claim(2, 1, **NEW) == Stale(state="waiting")
    assert isinstance(driver.claim(3, 1), Claimed)


def test_the_last_change_of_a_generation_is_what_it_says(driver: LedgerDriver) -> None:
    """A replay that was given up may have published it with other changes, or none."""
    driver.arrange("dead", 1, 1)
    assert driver.replay(2, **NEW) == "ok"
    assert driver.replay(2, body="Better") == "ok"
    assert driver.claim(2, 1, **NEW) == Stale(state="waiting")
    assert driver.replay(2) == "ok"
    assert driver.claim(2, 1, body="Better") == Stale(state="waiting")
    assert isinstance(driver.claim(2, 1), Claimed)
    assert driver.claim(2, 1, "late", **NEW) == Stale(state="sending")


@pytest.mark.parametrize(
    ("state", "known"),
    [
        ("absent", None),
        ("sending", ("sending", 1, 2)),
        ("waiting", ("waiting", 1, 2)),
        ("dead!", ("dead", 1, 2)),
        ("unknown", ("unknown", 1, 2)),
        ("sent", ("sent", 1, 2)),
    ],
)
def test_what_is_known_of_many(
    state: str, known: tuple[str, int, int] | None, driver: LedgerDriver
) -> None:
    driver.arrange(state, 1, 2)
    found, now = driver.ledger.summaries(["nobody", ID])
    assert now > 1_700_000_000_000
    if known is None:
        assert found == {}
        return
    each = found.pop(ID)
    assert found == {}
    assert (each.state, each.generation, each.attempt) == known
    assert each.hashes == (driver.notification.content_hash,)
    assert (each.lease_until > now) == (state == "sending")


def test_what_is_known_has_the_old_digests(driver: LedgerDriver) -> None:
    driver.arrange("dead", 1, 1)
    driver.replay(2, **NEW)
    digests = (driver.notification.evolve(**NEW).content_hash, driver.notification.content_hash)
    assert driver.ledger.summaries([ID])[0][ID].hashes == digests
    claim = driver.claim(2, 1, **NEW)
    assert isinstance(claim, Claimed)
    old, driver.notification = driver.notification, driver.notification.evolve(**NEW)
    driver.record(claim, "sent")
    expected = RecordSummary(
        state="sent",
        generation=2,
        attempt=1,
        hashes=(driver.notification.content_hash, old.content_hash),
    )
    assert driver.ledger.summaries([ID])[0][ID] == expected


def test_nothing_is_asked_of_nobody(driver: LedgerDriver) -> None:
    assert driver.ledger.summaries([])[0] == {}
    assert driver.ledger.replay([]) == []
