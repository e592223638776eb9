"""Slots of a rate, at a time that stands still."""

from itertools import pairwise

import pytest

from notify.config import LimitSettings
from notify.stores.limits import Denied, Granted
from tests.stores.limits.driver import START, LimitsDriver, limited

pytestmark = [pytest.mark.redis, pytest.mark.essential]


def slots(driver: LimitsDriver, *, urgent: bool = False, cost: float = 1) -> list[float]:
    """The waits of all that is granted now, in milliseconds."""
    return [round(g.wait * 1000, 1) for g in driver.all_at_once(cost, urgent=urgent)]


def test_slots_are_given_out_a_quarter_second_ahead(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="50/s")
    first = driver.granted()
    assert first.at == START
    assert slots(driver) == [20.0 * n for n in range(1, 13)]
    assert driver.denied() == Denied(reason="rate", wait=0.03)
    driver.clock.pass_(0.25)
    assert slots(driver) == [10.0 + 20 * n for n in range(13)]


def test_urgent_ones_five_seconds(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s")
    assert slots(driver) == [0, 100, 200]
    assert slots(driver, urgent=True) == [300 + 100 * n for n in range(48)]
    assert driver.denied(urgent=True).reason == "rate"
    # Normal ones wait until the urgent ones have had their turn.
    driver.clock.pass_(4.75)
    assert driver.denied().reason == "rate"
    driver.clock.pass_(0.125)
    assert slots(driver) == [225]


def test_there_is_no_burst_after_idling(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s")
    assert slots(driver) == [0, 100, 200]
    for _ in range(3):
        driver.clock.pass_(100)
        assert slots(driver) == [0, 100, 200]


def test_a_burst_is_what_was_configured_and_comes_back_with_time(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s", burst=5)
    assert slots(driver) == [0] * 6 + [100, 200]
    driver.clock.pass_(0.5)
    assert slots(driver) == [0, 0, 0, 100, 200]
    driver.clock.pass_(1000)
    assert slots(driver) == [0] * 6 + [100, 200]


@pytest.mark.parametrize("urgent", [False, True])
def test_what_costs_more_than_a_second_gets_through(urgent: bool, driver: LimitsDriver) -> None:
    driver.settings = limited(rate="1/s")
    assert driver.granted(6).wait == 0
    assert driver.denied(1).wait == pytest.approx(5.75, abs=0.05)
    driver.clock.pass_(6)
    assert driver.granted(6, urgent=urgent).wait == 0


def test_costs_add_up(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s")
    assert [driver.granted(cost).wait for cost in (1, 0.5, 1)] == [0, 0.1, 0.15]
    assert driver.granted(3).wait == 0.25
    assert driver.denied().wait == pytest.approx(0.3, abs=0.001)


def test_those_who_are_denied_come_back_one_after_the_other(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="50/s")
    driver.all_at_once()
    waits = [driver.denied().wait for _ in range(40)]
    steps = [round(1000 * (b - a)) for a, b in pairwise(waits)]
    assert steps == [20] * 39
    for _ in range(200):
        assert driver.denied().wait <= 1.1


def test_a_slot_that_was_not_used_is_taken_back_unless_it_is_not_the_last(
    driver: LimitsDriver,
) -> None:
    driver.settings = limited(rate="10/s")
    first, second = driver.granted(), driver.granted()
    driver.release(first, unused=True)
    assert driver.granted().wait == 0.2
    third = driver.denied()
    assert third.reason == "rate"
    driver.release(second, unused=True)
    assert driver.denied().reason == "rate"
    driver.clock.pass_(1)
    last = driver.granted()
    driver.release(last, unused=True)
    driver.release(last, unused=True)
    assert driver.granted().wait == 0
    driver.release(last, unused=False)
    assert driver.granted().wait == 0.1


def test_a_clock_that_was_put_back_does_not_stop_the_account(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s", daily=100)
    driver.granted()
    driver.slow_down(300)
    driver.clock.pass_(-7 * 86400)
    assert (driver.state.pause_left, driver.state.daily_used) == (0, 0)
    assert driver.granted().wait == 0
    assert driver.granted().wait == 0.1
    assert driver.state.daily_used == 2


def test_the_slowest_rate_is_kept_when_slowed_down(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="6/h")
    driver.slow_down()
    driver.clock.pass_(1)
    driver.granted(3)
    assert driver.denied().wait == pytest.approx(3600, abs=1)
    driver.clock.pass_(3599.5)
    assert driver.denied().reason == "rate"
    driver.clock.pass_(0.25)
    assert driver.granted().wait == 0.25


def test_without_limits_nothing_is_written(driver: LimitsDriver) -> None:
    granted = driver.granted()
    assert (granted.wait, granted.at) == (0, 0)
    driver.release(granted, unused=True)
    assert driver.dump() == {}


@pytest.mark.parametrize(
    "settings",
    [
        limited(rate="1/s"),
        limited(rate="6/h", burst=100),
        limited(concurrency=5),
        limited(daily=5),
        limited(rate="1/s", concurrency=5, daily=5),
    ],
)
def test_every_key_expires(settings: LimitSettings, driver: LimitsDriver) -> None:
    driver.settings = settings
    for urgent in (True, False):
        driver.all_at_once(urgent=urgent)
    driver.slow_down()
    keys = list(driver.dump())
    assert keys
    assert all(key.startswith(f"{driver.prefix}:a:sms:texts:") for key in keys)
    assert all(driver.raw.pttl(key) > 0 for key in keys)


def test_a_key_lives_until_its_burst_has_come_back(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="6/h", burst=100)
    driver.granted()
    (key,) = driver.dump()
    assert driver.raw.pttl(key) / 1000 > 100 * 600


def test_what_is_bulk_gives_way_to_whoever_was_denied(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="1/s")
    assert isinstance(driver.ask(bulk=True), Granted)
    wait = driver.denied().wait
    # The slot is free, but not for what is bulk: the other is about to ask again.
    driver.clock.pass_(wait)
    assert driver.ask(bulk=True).wait == pytest.approx(0.1, abs=0.01)
    assert driver.granted().wait == pytest.approx(0.25, abs=0.01)
    # Nobody else waits.
    driver.clock.pass_(1)
    assert isinstance(driver.ask(bulk=True), Granted)


def test_a_place_is_kept_for_whoever_was_denied(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=5)
    tokens = [driver.ask(bulk=True) for _ in range(4)]
    assert driver.denied().reason == "concurrency"
    for token in tokens[:2]:
        assert isinstance(token, Granted)
        driver.release(token)
    assert isinstance(driver.ask(bulk=True), Granted)
    assert driver.ask(bulk=True) == Denied(reason="concurrency", wait=0.175)
    driver.granted()
