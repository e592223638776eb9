"""Endpoints that only fail, and when that is enough."""

import threading
from collections.abc import Callable

import pytest
import redis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from notify.config import EndpointSettings
from notify.formats.recipients import hash_recipient
from notify.stores.directory.suppressions import (
    ENDPOINT_FAILING,
    FailureStreak,
    Suppression,
    SuppressionList,
)
from notify.stores.redis.connection import SharedRedis
from tests.support.directory.suppression_values import DAY, DOWN, HOOK, MAIL, Clock, hook

pytestmark = pytest.mark.redis
OTHER = "https://example.org/"


Attempt = Callable[..., Suppression | None]


@pytest.fixture
def attempt(shared: SharedRedis, prefix: str, clock: Clock) -> Attempt:
    """Records the outcome of an attempt as a worker does, and returns what that suppressed."""

    def record(*, ok: bool, minimum: int = 3, recipient: str = HOOK) -> Suppression | None:
        endpoints = EndpointSettings(
            give_up_after=5 * DAY,
            minimum_failures=minimum,
            report_channel="email",
            report_recipient=MAIL,
        )
        suppressions = SuppressionList(shared, endpoints, prefix=prefix, clock=clock)
        if ok:
            shared.execute(*suppressions.success_commands(hook(recipient)))
            return None
        return suppressions.record_failure(hook(recipient), DOWN, "hooks")

    return record


def test_only_failures_for_so_long(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock
) -> None:
    for _ in range(5):
        assert attempt(ok=False) is None
        clock.pass_(DAY)
    given_up = attempt(ok=False)
    assert given_up == Suppression(
        channel="webhook",
        recipient=HOOK,
        recipient_key=hash_recipient("webhook", HOOK),
        reason=ENDPOINT_FAILING,
        source="notify",
        by="",
        since=clock.instant,
        unreported=True,
    )
    assert suppressions.get("webhook", HOOK) == given_up
    # It is said once, and nothing is counted any more.
    assert attempt(ok=False) is None
    assert suppressions.failing("webhook") == []


def test_not_a_moment_too_early(attempt: Attempt, clock: Clock) -> None:
    for _ in range(100):
        assert attempt(ok=False) is None
    clock.pass_(5 * DAY - 0.001)
    assert attempt(ok=False) is None
    clock.pass_(0.001)
    assert attempt(ok=False)


def test_not_after_too_few(attempt: Attempt, clock: Clock) -> None:
    assert attempt(ok=False) is None
    clock.pass_(6 * DAY)
    assert attempt(ok=False) is None
    assert attempt(ok=False)


def test_a_success_begins_anew(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock
) -> None:
    for _ in range(3):
        assert attempt(ok=False) is None
    clock.pass_(5 * DAY)
    assert attempt(ok=True) is None
    assert suppressions.failing("webhook") == []
    for _ in range(10):
        assert attempt(ok=False) is None
    clock.pass_(5 * DAY)
    assert attempt(ok=False)


def test_a_success_does_not_end_a_suppression(
    attempt: Attempt, suppressions: SuppressionList
) -> None:
    """What was under way when it was disabled; only a person enables it."""
    suppressions.add("webhook", HOOK, reason="endpoint_gone", source="hooks")
    assert attempt(ok=True) is None
    assert suppressions.get("webhook", HOOK)


def test_once_enabled_it_has_all_its_time_again(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock
) -> None:
    for _ in range(3):
        attempt(ok=False)
        clock.pass_(3 * DAY)
    assert suppressions.remove("webhook", HOOK)
    for _ in range(9):
        assert attempt(ok=False) is None


def test_others_do_not_count(attempt: Attempt, clock: Clock) -> None:
    for _ in range(5):
        assert attempt(ok=False) is None
        clock.pass_(2 * DAY)
        assert attempt(ok=False, recipient=OTHER) is None
        assert attempt(ok=True, recipient=OTHER) is None
        assert attempt(ok=True) is None


def test_those_that_fail_can_be_listed(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock
) -> None:
    attempt(ok=False)
    began = clock.instant
    clock.pass_(60)
    attempt(ok=False)
    clock.pass_(60)
    attempt(ok=False, recipient=OTHER)
    other, first = suppressions.failing("webhook")
    assert other.recipient == OTHER
    assert first == FailureStreak(
        channel="webhook",
        recipient=HOOK,
        recipient_key=hash_recipient("webhook", HOOK),
        failures=2,
        since=began,
        last=began.fromtimestamp(began.timestamp() + 60, began.tzinfo),
    )
    assert suppressions.failing("webhook", limit=1) == [other]


def test_streaks_expire_and_no_key_tells_the_recipient(
    attempt: Attempt, raw: redis.Redis, prefix: str
) -> None:
    attempt(ok=False)
    keys = list(raw.scan_iter(f"{prefix}:*"))
    assert len(keys) == 2
    for key in keys:
        assert "example" not in key
        assert 10 * DAY - 60 < raw.ttl(key) <= 10 * DAY


def test_what_expired_leaves_the_list(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock, raw: redis.Redis, prefix: str
) -> None:
    attempt(ok=False)
    raw.delete(f"{prefix}:f:webhook:{hash_recipient('webhook', HOOK)}")
    assert suppressions.failing("webhook") == []
    clock.pass_(10 * DAY)
    attempt(ok=False, recipient=OTHER)
    assert raw.zcard(f"{prefix}:f:webhook") == 1


def test_a_clock_that_was_put_back_does_not_lengthen_a_streak(
    attempt: Attempt, suppressions: SuppressionList, clock: Clock
) -> None:
    for _ in range(9):
        attempt(ok=False)
    clock.pass_(-30 * DAY)
    assert attempt(ok=False) is None
    (streak,) = suppressions.failing("webhook")
    assert (streak.failures, streak.since) == (1, clock.instant)


def test_of_twenty_failures_at_once_one_gives_it_up(attempt: Attempt, clock: Clock) -> None:
    attempt(ok=False)
    clock.pass_(5 * DAY)
    barrier, found = threading.Barrier(20), []

    def work() -> None:
        barrier.wait()
        found.append(attempt(ok=False, minimum=11))

    threads = [threading.Thread(target=work) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len([each for each in found if each]) == 1


EVENTS = st.lists(st.tuples(st.booleans(), st.sampled_from([0.0, 0.5, 1.0, 2.0, 5.0])), max_size=30)


@settings(
    max_examples=60,
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture],
)
@given(EVENTS, st.integers(1, 4))
def test_it_gives_up_like_the_model(
    attempt: Attempt,
    suppressions: SuppressionList,
    clock: Clock,
    events: list[tuple[bool, float]],
    minimum: int,
) -> None:
    suppressions.remove("webhook", HOOK)
    streak: list[float] = []
    given_up = False
    for ok, days in events:
        clock.pass_(days * DAY)
        streak = [] if ok else [*streak, clock.now]
        long = bool(streak) and clock.now - streak[0] >= 5 * DAY and len(streak) >= minimum
        expected = long and not given_up
        given_up = given_up or long
        assert bool(attempt(ok=ok, minimum=minimum)) is expected
    assert bool(suppressions.get("webhook", HOOK)) is given_up
