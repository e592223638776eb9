"""What each message is answered in each state of its record."""

import subprocess
import sys
import threading
from collections import Counter
from typing import Any

import pytest

from notify.core.lifecycle.record import State
from notify.operations.cancelling.by_id import is_stopped
from notify.stores.ledger import (
    Busy,
    Claim,
    Claimed,
    ClaimTerms,
    Conflict,
    Duplicate,
    NextStep,
    Stale,
    Unpublished,
)
from tests.support.deployment import ROOT
from tests.support.redis.ledger_driver import (
    DEAD,
    DELAY,
    FIRST_DELAY,
    ID,
    RETENTION,
    UNKNOWN,
    LedgerDriver,
)

pytestmark = [pytest.mark.redis, pytest.mark.essential]


def ours(generation: int, attempt: int) -> Claimed:
    return Claimed(owner="me", generation=generation, attempt=attempt)


def again(generation: int, attempt: int, provider: str = "") -> Unpublished:
    """Waiting for the attempt after one whose outcome is unknown."""
    step = NextStep(do="delay", seconds=FIRST_DELAY, provider=provider)
    return Unpublished(generation=generation, attempt=attempt, step=step)


DIED = NextStep(do="dead", reason="unknown_outcome", detail="last: worker_died")
WAIT = Unpublished(generation=2, attempt=3, step=DELAY)
DEAD_LETTER = Unpublished(generation=2, attempt=3, step=DEAD)

# The record is at generation 2, attempt 3; each row: state, generation and attempt of the
# message, answer. Busy is compared by type.
TABLE: list[tuple[str, int, int, Claim]] = [
    ("absent", 1, 1, ours(1, 1)),
    ("absent", 4, 9, ours(4, 9)),
    ("sending", 2, 3, Busy(seconds=0)),
    ("sending", 2, 4, Busy(seconds=0)),
    ("sending", 1, 9, Busy(seconds=0)),
    ("sending", 3, 1, Busy(seconds=0)),
    ("expired", 2, 3, Unpublished(generation=2, attempt=3, step=DIED)),
    ("expired", 1, 9, Unpublished(generation=2, attempt=3, step=DIED)),
    ("waiting!", 2, 3, WAIT),
    ("waiting!", 2, 1, WAIT),
    ("waiting!", 1, 9, WAIT),
    # The message that the step publishes is here: so the step was published.
    ("waiting!", 2, 4, ours(2, 4)),
    ("waiting!", 3, 1, ours(3, 1)),
    ("waiting", 2, 3, Stale(state="waiting")),
    ("waiting", 2, 1, Stale(state="waiting")),
    ("waiting", 1, 9, Stale(state="waiting")),
    ("waiting", 2, 4, ours(2, 4)),
    ("waiting", 2, 7, ours(2, 7)),
    ("waiting", 3, 1, ours(3, 1)),
    ("dead!", 2, 3, DEAD_LETTER),
    ("dead!", 2, 4, DEAD_LETTER),
    ("dead!", 1, 1, DEAD_LETTER),
    ("dead!", 3, 1, ours(3, 1)),
    ("dead", 2, 3, Stale(state="dead")),
    ("dead", 2, 4, Stale(state="dead")),
    ("dead", 1, 9, Stale(state="dead")),
    ("dead", 3, 1, ours(3, 1)),
    ("unknown!", 2, 3, Unpublished(generation=2, attempt=3, step=UNKNOWN)),
    ("unknown", 2, 3, Stale(state="unknown")),
    ("unknown", 1, 1, Stale(state="unknown")),
    ("unknown", 3, 1, ours(3, 1)),
    ("sent", 2, 3, Duplicate()),
    ("sent", 1, 1, Duplicate()),
    ("sent", 3, 1, Duplicate()),
]


@pytest.mark.parametrize(("state", "generation", "attempt", "answer"), TABLE)
def test_a_claim(
    state: str, generation: int, attempt: int, answer: Any, driver: LedgerDriver
) -> None:
    before = driver.ledger.now()
    driver.arrange(state, 2, 3)
    claim = driver.claim(generation, attempt)
    if isinstance(answer, Busy):
        assert isinstance(claim, Busy)
        assert 29.99 - (driver.ledger.now() - before).total_seconds() < claim.seconds <= 30
    else:
        assert claim == answer
    assert 0 < driver.raw.pttl(driver.key) <= RETENTION * 1000
    record = driver.ledger.record(ID)
    assert record is not None
    assert record.generation >= 2 or state == "absent"


@pytest.mark.parametrize("state", sorted({row[0] for row in TABLE} - {"absent"}))
def test_other_content_under_the_same_id_is_a_conflict(state: str, driver: LedgerDriver) -> None:
    driver.arrange(state, 1, 1)
    before = driver.dump()
    assert driver.claim(body="Something else") == Conflict()
    assert driver.claim(recipient="+491709999999") == Conflict()
    assert driver.dump() == before


def test_labels_and_priority_are_no_content(driver: LedgerDriver) -> None:
    driver.arrange("sent", 1, 1)
    assert driver.claim(labels={"a": "b"}, priority="urgent") == Duplicate()


@pytest.mark.parametrize(("attempt", "recorded"), [(1, 3), (3, 3), (6, 5)])
def test_after_a_dead_worker_the_send_is_repeated_later_where_that_is_wanted(
    attempt: int, recorded: int, driver: LedgerDriver
) -> None:
    """With the provider that may have had it."""
    driver.arrange("expired", 2, 3)
    assert driver.claim(2, attempt, resend=True) == again(2, recorded, "first")
    assert driver.claim(2, 3, resend=True) == again(2, recorded, "first")
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.attempt, record.lease_until) == ("waiting", recorded, None)
    (died,) = record.attempts
    assert (died["attempt"], died["outcome"], died["reason"]) == (3, "unknown", "worker_died")
    assert (died["provider"], died["at"]) == ("first", "1970-01-01T00:00:01+00:00")
    assert driver.claim(2, recorded + 1, resend=True) == ours(2, recorded + 1)


@pytest.mark.parametrize(
    ("only", "resent"), [(("other", "first"), True), (("first-b", "a-first"), False), ((), False)]
)
def test_after_a_dead_worker_only_the_listed_providers_resend(
    only: tuple[str, ...], resent: bool, driver: LedgerDriver
) -> None:
    driver.arrange("expired", 2, 3)
    terms = ClaimTerms(lease=30, retention=60, resend_unknown=True, resend_only=only)
    claim = driver.ledger.claim(driver.envelope(2, 3), "me", terms)
    assert claim.step.do == ("delay" if resent else "dead")
    assert driver.ledger.record(ID).state == ("waiting" if resent else "unknown")


def test_what_three_workers_died_of_is_poison(driver: LedgerDriver) -> None:
    for attempt in (1, 2, 3):
        driver.claimed(1, attempt, f"worker {attempt}")
        driver.expire()
        if attempt < 3:
            assert driver.claim(1, attempt, resend=True) == again(1, attempt, "first")
    poison = NextStep(do="dead", reason="poison", detail="last: worker_died")
    for _ in range(2):
        claim = driver.claim(1, 1, "other", resend=True)
        assert claim == Unpublished(generation=1, attempt=3, step=poison)
    assert [a["reason"] for a in driver.ledger.attempts(ID)] == ["worker_died"] * 3
    # A replay begins the count anew.
    driver.ledger.mark_published(ID, 1, 3)
    assert driver.replay(2) == "ok"
    driver.claimed(2, 1, "other")
    driver.expire()
    assert driver.claim(2, 1, resend=True) == again(2, 1, "first")


def test_a_claim_that_was_given_back_is_anyones_and_no_attempt(driver: LedgerDriver) -> None:
    claim = driver.claimed(1, 2)
    driver.ledger.release(ID, claim)
    assert driver.ledger.record(ID)
    assert driver.claim(1, 2, "other") == Claimed(owner="other", generation=1, attempt=2)
    assert driver.ledger.attempts(ID) == ()
    # The second owner's claim is not the first one's to give back.
    driver.ledger.release(ID, claim)
    assert isinstance(driver.claim(1, 2, "third"), Busy)
    assert not driver.record(claim, "sent")


def test_a_cancellation_stops_a_message_whose_claim_was_given_back(driver: LedgerDriver) -> None:
    claim = driver.claimed(1, 1)
    assert not is_stopped(driver.ledger.record(ID))
    driver.ledger.release(ID, claim)
    entry = driver.ledger.record(ID)
    assert entry and entry.progress.state is State.QUEUED
    assert is_stopped(entry)


def test_a_claim_goes_on_to_the_next_provider(driver: LedgerDriver) -> None:
    claim = driver.claimed(1, 1)
    for _ in range(2):
        assert driver.fail_over(claim, "second")
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.provider, len(record.attempts)) == ("sending", "second", 1)
    driver.expire()
    assert driver.claim(1, 1, "other", resend=True) == again(1, 1, "second")
    assert not driver.fail_over(claim, "third")


@pytest.mark.parametrize("state", ["absent", "waiting", "dead", "unknown", "sent", "sending"])
def test_only_the_owner_of_a_claim_can_take_it_to_another_provider(
    state: str, driver: LedgerDriver
) -> None:
    driver.arrange(state, 1, 1)
    before = driver.dump()
    assert not driver.fail_over(Claimed(owner="me", generation=1, attempt=1), "second")
    assert driver.dump() == before


def test_a_dead_worker_is_recorded_once_and_stays_unpublished_until_it_is(
    driver: LedgerDriver,
) -> None:
    driver.arrange("expired", 1, 1)
    for _ in range(3):
        assert driver.claim() == Unpublished(generation=1, attempt=1, step=DIED)
    record = driver.ledger.record(ID)
    assert record is not None
    assert (record.state, record.unpublished, len(record.attempts)) == ("unknown", True, 1)
    driver.ledger.mark_published(ID, 1, 1)
    assert driver.claim() == Stale(state="unknown")


def test_a_claim_repeated_by_its_owner_is_granted_again_with_a_new_lease(
    driver: LedgerDriver,
) -> None:
    first = driver.claimed()
    driver.expire()
    assert driver.claim() == first
    assert isinstance(driver.claim(owner="other"), Busy)
    assert driver.record(first, "sent")


def test_one_of_sixteen_threads_gets_the_claim(driver: LedgerDriver) -> None:
    barrier = threading.Barrier(16)
    answers: list[Claim] = []

    def claim(owner: str) -> None:
        barrier.wait()
        answers.append(driver.claim(owner=owner))

    threads = [threading.Thread(target=claim, args=(f"owner-{n}",)) for n in range(16)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert Counter(type(answer) for answer in answers) == {Claimed: 1, Busy: 15}


CLAIMING = """
import os, sys
from datetime import UTC, datetime
from notify.stores.ledger import ClaimTerms
from notify.stores.ledger import Ledger
from notify.stores.redis.connection import SharedRedis
from notify.core.message import Envelope
from notify import Notification

ledger = Ledger(SharedRedis(sys.argv[1]), prefix=sys.argv[2])
first = datetime.fromisoformat(sys.argv[3])
text = {"channel": "sms", "recipient": "+491701234567", "body": "Hello"}
notifications = [Notification(id=f"n{n}", **text) for n in range(100)]
envelopes = [Envelope(notification=each, first_queued=first) for each in notifications]
ledger.now()
print("ready", flush=True)
sys.stdin.readline()
for envelope in envelopes:
    claim = ledger.claim(
        envelope, f"process-{os.getpid()}", ClaimTerms(lease=30, retention=60, resend_unknown=True)
    )
    print(type(claim).__name__, flush=True)
"""


@pytest.mark.one_redis
def test_one_of_four_processes_gets_each_claim(driver: LedgerDriver, redis_url: str) -> None:
    first = driver.envelope().first_queued.isoformat()
    processes = [
        subprocess.Popen(
            [sys.executable, "-c", CLAIMING, redis_url, driver.prefix, first],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        for _ in range(4)
    ]
    for process in processes:
        assert process.stdout
        assert process.stdout.readline() == "ready\n"
    for process in processes:
        assert process.stdin
        process.stdin.write("go\n")
        process.stdin.flush()
    answers = [process.communicate(timeout=30)[0].split() for process in processes]
    assert [len(lines) for lines in answers] == [100] * 4
    for of_one_id in zip(*answers, strict=True):
        assert Counter(of_one_id) == {"Claimed": 1, "Busy": 3}


@pytest.mark.parametrize(
    ("redelivered", "resend", "answer"),
    [
        (False, False, ours(1, 2)),
        (True, True, again(1, 2)),
        (
            True,
            False,
            Unpublished(
                generation=1,
                attempt=2,
                step=NextStep(do="dead", reason="unknown_outcome", detail="last: ledger_lost"),
            ),
        ),
    ],
)
def test_a_message_that_is_older_than_a_loss_of_keys(
    redelivered: bool, resend: bool, answer: Claim, driver: LedgerDriver
) -> None:
    old = driver.envelope(1, 2)
    driver.raw.hset(f"{driver.prefix}:marker", "born", str(2**52))
    claim = driver.ledger.claim(
        old,
        "me",
        ClaimTerms(lease=30, retention=RETENTION, resend_unknown=resend),
        redelivered=redelivered,
    )
    assert claim == answer
    assert 0 < driver.raw.pttl(driver.key) <= RETENTION * 1000
