"""Writing outcomes: only by the owner, repeatable, and flagged until the next step is out."""

from typing import Any

import pytest

from notify.core.outcomes import Accepted
from notify.stores.ledger import Claimed, Ledger, Stale, Unpublished
from notify.stores.redis.connection import SharedRedis
from tests.support.redis.ledger_driver import (
    DEAD,
    DELAY,
    ID,
    RETENTION,
    STEPS,
    LedgerDriver,
    attempt_record,
)

pytestmark = [pytest.mark.redis, pytest.mark.essential]
STATES = ("sent", "waiting", "dead", "unknown")


def ttl(driver: LedgerDriver) -> int:
    return int(driver.raw.pttl(driver.key))


@pytest.mark.parametrize("state", STATES)
def test_the_owner_writes_the_outcome_and_may_repeat_it(state: str, driver: LedgerDriver) -> None:
    claim = driver.claimed(2, 3)
    driver.raw.persist(driver.key)
    assert driver.record(claim, state)
    assert 0 < ttl(driver) <= RETENTION * 1000
    written = driver.dump()
    assert driver.record(claim, state)
    assert driver.dump() == written
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.generation, record.attempt) == (state, 2, 3)
    assert record.unpublished == (state != "sent")
    assert record.step == STEPS.get(state)


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("first", STATES)
def test_another_outcome_afterwards_is_refused(
    first: str, state: str, driver: LedgerDriver
) -> None:
    claim = driver.claimed()
    driver.record(claim, first)
    written = driver.dump()
    assert driver.record(claim, state) == (first == state)
    assert driver.dump() == written


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("now", ["absent", "sending", "waiting", "dead!", "unknown", "sent"])
def test_who_does_not_own_the_claim_changes_nothing(
    now: str, state: str, driver: LedgerDriver
) -> None:
    driver.arrange(now, 2, 3)
    before = driver.dump()
    # Whoever settles names another owner, attempt or generation than the record has.
    for claim in (
        Claimed(owner="me", generation=2, attempt=4),
        Claimed(owner="other", generation=2, attempt=2),
        Claimed(owner="other", generation=1, attempt=3),
        Claimed(owner="me", generation=2, attempt=3),
    ):
        if now == "sent" and state == "sent" and (claim.generation, claim.attempt) == (2, 3):
            continue
        assert not driver.record(claim, state)
        assert driver.dump() == before


@pytest.mark.parametrize("resend", [False, True])
@pytest.mark.parametrize("state", ["sent", "waiting", "dead"])
def test_who_came_back_after_its_lease_was_taken_changes_nothing(
    state: str, resend: bool, driver: LedgerDriver
) -> None:
    slow = driver.claimed()
    driver.expire()
    driver.claim(owner="other", resend=resend)
    before = driver.dump()
    assert not driver.record(slow, state)
    assert driver.dump() == before


def test_a_lease_that_ended_unnoticed_does_no_harm(driver: LedgerDriver) -> None:
    claim = driver.claimed()
    driver.expire()
    assert driver.record(claim, "sent")


@pytest.mark.parametrize("state", ["waiting", "dead", "unknown"])
def test_the_flag_stays_until_it_is_cleared_for_this_attempt(
    state: str, driver: LedgerDriver
) -> None:
    driver.arrange(f"{state}!", 2, 3)
    for generation, attempt in ((1, 3), (2, 2), (2, 4), (3, 3)):
        driver.ledger.mark_published(ID, generation, attempt)
        assert driver.claim(2, 3) == Unpublished(generation=2, attempt=3, step=STEPS[state])
    driver.ledger.mark_published(ID, 2, 3)
    driver.ledger.mark_published(ID, 2, 3)
    assert driver.claim(2, 3) == Stale(state=state)
    assert 0 < ttl(driver) <= RETENTION * 1000


@pytest.mark.parametrize("then", ["sending", "waiting!", "dead!", "sent"])
def test_a_clear_that_comes_after_the_next_attempt_has_begun(
    then: str, driver: LedgerDriver
) -> None:
    """The next attempt's message overtook it; what that attempt wrote must stay."""
    driver.arrange("waiting!", 1, 1)
    driver.arrange(then, 1, 2)
    before = driver.dump()
    driver.ledger.mark_published(ID, 1, 1)
    assert driver.dump() == before


def test_a_clear_without_a_record_makes_none(driver: LedgerDriver) -> None:
    driver.ledger.mark_published(ID, 1, 1)
    assert driver.dump() is None


def test_every_attempt_is_kept(driver: LedgerDriver) -> None:
    for attempt in range(1, 13):
        driver.record(driver.claimed(1, attempt), "waiting")
    assert [a["attempt"] for a in driver.ledger.attempts(ID)] == list(range(1, 13))
    assert driver.ledger.attempts(ID)[0] | {"detail": ""} == {
        "generation": 1,
        "attempt": 1,
        "at": "2026-01-01T00:00:00.000+00:00",
        "provider": "texts",
        "outcome": "temporary",
        "reason": "provider_error",
        "detail": "",
        "code": "503",
        "ms": 12,
    }


def test_an_attempt_with_any_text_is_kept_as_it_is(driver: LedgerDriver) -> None:
    claim, detail = driver.claimed(), 'отказ "%d|%s" \\ {} 👋\n\x00'
    driver.ledger.record_next_step(
        ID,
        claim,
        attempt=attempt_record(claim, detail),
        step=DELAY,
        retention=RETENTION,
    )
    assert driver.ledger.attempts(ID)[0]["detail"] == detail


@pytest.mark.parametrize(
    ("provider_id", "kept"),
    [
        ("abc-1", "abc-1"),
        # The usual ones are kept whole.
        ("SM" + "f" * 32,) * 2,
        ("01234567-89ab-cdef-0123-456789abcdef",) * 2,
        ("a|b%sc%d", "abscd"),
        ("%.0f%%|", ".0f"),
        ("ключ-7", "-7"),
        ("x" * 500, None),
        ("line\nbreak\x00", "linebreak"),
        ("", ""),
    ],
)
def test_a_delivered_record_is_small_and_reads_back(
    provider_id: str, kept: str | None, driver: LedgerDriver
) -> None:
    claim = driver.claimed(2**31 - 1, 2**31 - 1)
    acceptance = Accepted(provider="p" * 32, provider_id=provider_id)
    digest = driver.notification.content_hash
    before = driver.ledger.now().replace(microsecond=0)
    assert driver.ledger.record_sent(
        ID, claim, content_hash=digest, acceptance=acceptance, retention=RETENTION
    )
    assert len(driver.dump().encode()) <= 150
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.content_hash, record.provider) == ("sent", digest, "p" * 32)
    assert (record.generation, record.attempt) == (2**31 - 1, 2**31 - 1)
    assert record.provider_id == kept or (kept is None and set(record.provider_id) == {"x"})
    assert before <= record.changed_at <= driver.ledger.now()


def test_reading_tells_of_nobody_and_of_a_live_lease(driver: LedgerDriver) -> None:
    assert driver.ledger.record(ID) is None
    assert driver.ledger.attempts(ID) == ()
    driver.claimed()
    record = driver.ledger.record(ID)
    assert record is not None
    assert record.lease_until
    assert (record.lease_until - record.changed_at).total_seconds() == 30
    assert (record.queue, record.created_at) == ("sms.normal", record.changed_at)


def test_two_prefixes_are_two_ledgers(driver: LedgerDriver, servers: Any) -> None:
    other = Ledger(SharedRedis(servers.redis_url, 1), prefix=f"{driver.prefix}x")
    driver.arrange("dead", 1, 1)
    assert other.record(ID) is None
    other.close()


def test_progress_is_kept_for_a_while(driver: LedgerDriver) -> None:
    driver.ledger.record_progress("notify.sms.normal", 1_700_000_000)
    assert driver.ledger.progress(["notify.sms.normal", "other"]) == {
        "notify.sms.normal": 1_700_000_000
    }
    assert driver.raw.ttl(f"{driver.prefix}:q:notify.sms.normal") > 86400
    assert DEAD.to_json() == '{"do": "dead", "reason": "refused", "detail": "HTTP 400"}'


def test_a_long_history_keeps_its_beginning_and_the_latest_attempt(driver: LedgerDriver) -> None:
    for attempt in range(1, 104):
        driver.record(driver.claimed(1, attempt), "waiting")
    assert [each["attempt"] for each in driver.ledger.attempts(ID)] == [*range(1, 100), 103]


def test_the_letters_in_redis_stay_as_older_workers_know_them(driver: LedgerDriver) -> None:
    driver.arrange("expired", 2, 3)
    driver.claim(2, 3, resend=True)
    stored = driver.dump()
    assert stored.keys() == {*"sgadpkqctunm", "h1", "hn", "wd"}
    assert [stored[letter] for letter in "sgapku"] == [
        "waiting",
        "2",
        "3",
        "first",
        "sms.normal",
        "1",
    ]
    driver.ledger.release(ID, driver.claimed(2, 4))
    assert [driver.dump()[letter] for letter in "olx"] == ["me", "0", "1"]
    assert driver.replay(3, body="Edited") == "ok"
    assert driver.dump()["e"] == f"{driver.notification.content_hash},"
    assert driver.raw.hgetall(f"{driver.prefix}:marker").keys() == {"n", "born"}
