"""How many at once, and how many a day."""

from datetime import datetime, timedelta

import pytest

from notify.config.zone_rules import load_zone
from notify.stores.limits import Denied, Limits
from tests.stores.limits.driver import LimitsDriver, limited

pytestmark = [pytest.mark.redis, pytest.mark.essential]


def test_normal_ones_leave_the_share_of_the_urgent_ones_free(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=10, urgent_share=0.2)
    normal = driver.all_at_once()
    assert len(normal) == 8
    urgent = driver.all_at_once(urgent=True)
    assert len(urgent) == 2
    for is_urgent in (False, True):
        assert driver.denied(urgent=is_urgent) == Denied(reason="concurrency", wait=0.175)
    assert driver.state.in_flight == 10
    driver.release(normal[0])
    driver.release(normal[0])
    assert len(driver.all_at_once(urgent=True)) == 1
    assert driver.denied().reason == "concurrency"
    driver.release(urgent[0])
    assert len(driver.all_at_once()) == 1


def test_urgent_ones_may_use_all(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=10)
    assert len(driver.all_at_once(urgent=True)) == 10
    assert driver.denied().reason == "concurrency"


def test_what_a_dead_worker_held_is_free_when_its_lease_ends(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=1, urgent_share=0, rate="1/s")
    driver.granted(2, lease=60)
    driver.clock.pass_(59.5)
    assert driver.denied().reason == "concurrency"
    assert driver.state.in_flight == 1
    driver.clock.pass_(0.5)
    assert driver.state.in_flight == 0
    # The lease begins with the slot.
    driver.granted(5, lease=60)
    driver.settings = driver.settings.model_copy(update={"concurrency": 2})
    driver.clock.pass_(4.75)
    assert driver.granted(lease=60).wait == 0.25
    driver.clock.pass_(60.125)
    assert driver.state.in_flight == 1


def test_the_key_lives_as_long_as_the_longest_lease(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=10)
    driver.granted(lease=600)
    driver.granted(lease=1)
    assert driver.raw.pttl(f"{driver.prefix}:a:sms:texts:normal") > 590_000


def test_nothing_is_taken_unless_all_is_granted(driver: LimitsDriver) -> None:
    full = limited(rate="1/s", concurrency=10, daily=10, urgent_share=0)
    driver.settings = full
    driver.granted()
    before = driver.dump()
    assert driver.denied().reason == "rate"
    driver.settings = full.model_copy(update={"concurrency": 1})
    assert driver.denied().reason == "concurrency"
    driver.settings = full.model_copy(update={"daily": 1})
    assert driver.denied().reason == "daily"
    after = driver.dump()
    # It is remembered when the next one who is denied shall come back.
    pace = after[f"{driver.prefix}:a:sms:texts:pace"]
    assert isinstance(pace, dict)
    del pace["turn"], pace["first"]
    assert after == before


def test_the_day_counts_cost_and_keeps_the_urgent_share(driver: LimitsDriver) -> None:
    driver.settings = limited(daily=100, urgent_share=0.1)
    driver.granted(60)
    driver.granted(30)
    assert driver.denied().reason == "daily"
    driver.granted(6, urgent=True)
    assert driver.denied(5, urgent=True).reason == "daily"
    driver.granted(4, urgent=True)
    assert driver.denied(urgent=True).reason == "daily"
    assert driver.state.daily_used == 100


def test_urgent_ones_may_use_the_whole_day(driver: LimitsDriver) -> None:
    driver.settings = limited(daily=10)
    assert len(driver.all_at_once(urgent=True)) == 10
    assert driver.denied().reason == "daily"


def test_what_was_not_used_is_given_back_to_its_day(driver: LimitsDriver) -> None:
    driver.settings = limited(daily=10, urgent_share=0)
    unused, used = driver.granted(4), driver.granted(6)
    driver.release(used, unused=False)
    assert driver.denied().reason == "daily"
    driver.release(unused, unused=True)
    assert driver.state.daily_used == 6
    late = driver.granted(4)
    driver.clock.pass_(86400)
    driver.granted(1)
    driver.release(late, unused=True)
    assert driver.state.daily_used == 1


# Zone, day, and how many hours it had: what was stays as it is in every release of the zone data.
DAYS = [
    ("UTC", (2024, 3, 1), 24),
    ("Pacific/Auckland", (2024, 1, 15), 24),
    # Daylight saving ends and begins.
    ("Pacific/Auckland", (2024, 4, 7), 25),
    ("Pacific/Auckland", (2024, 9, 29), 23),
    ("Europe/Berlin", (2024, 3, 31), 23),
    ("Europe/Berlin", (2024, 10, 27), 25),
    # The clocks go from midnight to 1:00, and from midnight to 23:00.
    ("America/Santiago", (2024, 9, 8), 23),
    ("America/Santiago", (2024, 4, 6), 25),
    # Midnight comes twice.
    ("America/Havana", (2024, 11, 3), 25),
    # Half an hour.
    ("Australia/Lord_Howe", (2024, 10, 6), 23.5),
]


@pytest.mark.parametrize(("zone", "day", "hours"), DAYS)
def test_a_day_begins_at_its_midnight_and_ends_at_the_next(
    zone: str, day: tuple[int, int, int], hours: float, driver: LimitsDriver
) -> None:
    driver.settings = limited(daily=2, daily_zone=zone, urgent_share=0)
    midnight = datetime(*day, tzinfo=load_zone(zone)).timestamp()
    driver.clock.now = midnight - 0.25
    assert len(driver.all_at_once()) == 2
    assert driver.denied() == Denied(reason="daily", wait=0.25)
    driver.clock.pass_(0.25)
    assert driver.state.daily_used == 0
    assert len(driver.all_at_once()) == 2
    assert driver.denied() == Denied(reason="daily", wait=hours * 3600)
    driver.clock.pass_(hours * 3600 - 0.25)
    assert driver.denied() == Denied(reason="daily", wait=0.25)
    driver.clock.pass_(0.25)
    assert len(driver.all_at_once()) == 2


@pytest.mark.parametrize("wrong", [-20 * 3600, 0, 20 * 3600])
def test_the_day_is_by_redis_s_clock(wrong: float, driver: LimitsDriver) -> None:
    """A worker whose own clock is wrong by most of a day counts the same day."""
    seconds, _ = driver.raw.time()
    # Between 4:00 and 20:00 both wrong clocks show another date, and the day outlasts the test.
    times = (datetime.fromtimestamp(seconds, load_zone(name)) for name in ("UTC", "Pacific/Fiji"))
    now = next(each for each in times if 4 <= each.hour < 20)
    midnight = (now.replace(hour=0, minute=0, second=0) + timedelta(days=1)).timestamp()
    driver.settings = limited(daily=1, daily_zone=str(now.tzinfo), urgent_share=0)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("time.time", lambda: seconds + wrong)
        driver.limits = Limits(driver.shared, prefix=driver.prefix)
        driver.granted()
        denied = driver.denied()
    assert denied.reason == "daily"
    assert seconds <= midnight - denied.wait <= driver.raw.time()[0] + 1
