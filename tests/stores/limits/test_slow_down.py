"""What follows when a provider says that it gets too much."""

import math
import threading
from collections import deque

import pytest

from notify.stores.limits import Denied, Granted, Limits, Sample
from tests.stores.limits.driver import SMS, LimitsDriver, limited

pytestmark = pytest.mark.redis


@pytest.mark.parametrize(
    ("retry_after", "held"),
    [(None, 1), (0, 1), (-5, 1), (0.5, 0.5), (30, 30), (3600, 300), (math.inf, 300)],
)
def test_all_sends_are_held(retry_after: float | None, held: float, driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s")
    driver.slow_down(retry_after)
    assert driver.state.pause_left == held
    for urgent in (False, True):
        assert driver.denied(urgent=urgent) == Denied(reason="slowed", wait=held)
    driver.clock.pass_(held)
    assert driver.granted().wait == 0
    assert driver.granted(urgent=True).wait == 0.2


def test_a_hold_is_never_shortened(driver: LimitsDriver) -> None:
    driver.slow_down(30)
    driver.slow_down(1)
    assert driver.state.pause_left == 30
    driver.slow_down(60)
    assert driver.state.pause_left == 60


def test_what_was_under_way_when_it_refused_changes_the_rate_no_further(
    driver: LimitsDriver,
) -> None:
    driver.settings = limited(rate="10/s")
    for _ in range(20):
        driver.slow_down(30)
    driver.took()
    for _ in range(10):
        driver.clock.pass_(2)
        driver.slow_down()
    assert driver.state.factor == 0.5


def test_the_rate_is_back_two_seconds_after_the_hold_and_free_six_later(
    driver: LimitsDriver,
) -> None:
    driver.settings = limited(rate="10/s", burst=100)
    driver.slow_down(30)
    assert driver.state.factor == 0.5
    driver.clock.pass_(30)
    # Without a burst while slowed.
    assert [driver.granted().wait, driver.granted().wait] == [0, 0.2]
    assert driver.denied().reason == "rate"
    driver.clock.pass_(2)
    assert [driver.granted().wait for _ in range(2)] == [0, pytest.approx(0.1, abs=1e-5)]
    driver.clock.pass_(5.75)
    before = driver.state
    driver.clock.pass_(0.25)
    assert (before.slowed, driver.state.slowed) == (True, False)
    # What was saved since 2 s after the hold: the burst grows again as it does after any send.
    assert len(driver.all_at_once()) > 50
    stored = driver.dump()[f"{driver.prefix}:a:sms:texts:pace"]
    assert isinstance(stored, dict)
    assert not stored.keys() & {"hold", "usual", "top", "back", "last", "vain"}


def test_refused_again_it_has_less_and_grows_back_more_slowly(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="16/s")
    factors = []
    for _ in range(8):
        driver.slow_down()
        factors.append(driver.state.factor)
        driver.clock.pass_(0.5)
        driver.took()
        driver.clock.pass_(0.5)
    # Down to 0.8/s, a twentieth.
    assert factors == [0.5, 0.25, 0.125, 0.0625, 0.05, 0.05, 0.05, 0.05]
    driver.clock.pass_(30)
    assert driver.state.factor < 0.1
    driver.clock.pass_(210)
    assert not driver.state.slowed


def test_a_provider_that_takes_nothing_is_asked_less_often_and_then_has_its_rate(
    driver: LimitsDriver,
) -> None:
    """An hour of refusals says nothing of the rate: what waited for its end is urgent."""
    driver.settings = limited(rate="100/s")
    driver.took()
    holds = []
    for _ in range(360):
        driver.slow_down()
        holds.append(driver.state.pause_left)
        driver.clock.pass_(driver.state.pause_left)
    assert holds[:6] == [1, 2, 4, 8, 10, 10]
    assert holds[-1] == 10
    assert driver.state.factor == 0.5


def test_without_a_rate_the_measured_one_is_halved_and_then_forgotten(driver: LimitsDriver) -> None:
    for _ in range(10):
        driver.took(Sample(ok=40, failed=2, seconds=4))
        driver.clock.pass_(1)
    assert driver.state.rate == 42
    driver.slow_down()
    driver.clock.pass_(1)
    # 20/s, in messages: what a message costs is of no rate.
    waits = [g.wait for g in driver.all_at_once(cost=1000)]
    assert waits == [0, 0.05, 0.1, 0.15, 0.2, 0.25]
    assert driver.denied().reason == "slowed"
    driver.clock.pass_(8)
    assert not driver.state.slowed
    assert {driver.granted(cost=1000).wait for _ in range(100)} == {0}


@pytest.mark.parametrize("taken", [0, 1])
def test_after_a_quiet_spell_sixty_urgent_ones_need_seconds(
    taken: int, driver: LimitsDriver
) -> None:
    for _ in range(9):
        driver.took(Sample(ok=taken))
        driver.clock.pass_(1)
    driver.slow_down()
    started, sent = driver.clock.now, 0
    while sent < 60:
        answer = driver.ask(urgent=True)
        driver.clock.pass_(max(answer.wait, 1 / 64))
        sent += isinstance(answer, Granted)
    assert driver.clock.now - started < 6


@pytest.mark.parametrize("configured", [None, "100/s"])
def test_a_limit_that_nobody_has_told_us_is_found_and_kept_to(
    configured: str | None, driver: LimitsDriver
) -> None:
    """A backlog for a gateway that takes 20 in any second, and answers after 50 ms."""
    driver.settings = limited(rate=configured) if configured else limited()
    started = driver.clock.now
    taken: deque[float] = deque(maxlen=20)
    refused, total, reported_at, ok = [], 0, started, 0
    answers: deque[tuple[float, bool]] = deque()
    while driver.clock.now < started + 180:
        now = driver.clock.now
        while answers and answers[0][0] <= now:
            _, good = answers.popleft()
            ok += good
            if not good:
                refused.append(now - started)
                driver.slow_down()
        if now >= reported_at + 1:
            driver.took(Sample(ok=ok))
            reported_at, ok = now, 0
        free = len(answers) < 16
        answer = driver.ask() if free else Denied(wait=1 / 64, reason="concurrency")
        if isinstance(answer, Granted):
            at = now + answer.wait
            good = len(taken) < 20 or at - taken[0] >= 1
            answers.append((at + 0.05, good))
            if good:
                taken.append(at)
                total += at >= started + 60
        # Until a slot comes, its thread waits; others may have theirs.
        else:
            driver.clock.pass_(min(answer.wait, 1 / 16))
    assert len([at for at in refused if at > 60]) <= 4
    assert total >= 0.8 * 20 * 120


def test_fifty_threads_halve_once(limits: Limits) -> None:
    barrier = threading.Barrier(50)

    def report() -> None:
        barrier.wait()
        limits.slow_down(SMS, limited(), retry_after=30)

    threads = [threading.Thread(target=report) for _ in range(50)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert limits.states("sms", ["texts"])["texts"].factor == 0.5
