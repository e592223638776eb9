"""What must not be sent takes nothing of what the others may have."""

import pytest

from notify.config import LimitSettings, ThrottleSettings, Window
from notify.stores.limits import Denied, Granted
from tests.stores.limits.driver import SMS, LimitsDriver, limited

pytestmark = pytest.mark.redis

EVERYTHING = limited(rate="10/s", concurrency=10, daily=100)
HOURLY = ThrottleSettings(
    per_recipient=(Window(messages=1, per=3600.0),), same_content=(Window(messages=1, per=60.0),)
)


@pytest.fixture
def bar(driver: LimitsDriver) -> str:
    key = f"{driver.prefix}:bar"
    driver.raw.hset(key, "since", "1")
    return key


@pytest.mark.parametrize("settings", [EVERYTHING, LimitSettings()], ids=["limited", "unlimited"])
def test_no_slot_is_given_out_for_it(
    settings: LimitSettings, driver: LimitsDriver, bar: str
) -> None:
    before = driver.dump()
    answer = driver.limits.reserve(SMS, settings, cost=1, priority="normal", lease=60, unless=bar)
    assert isinstance(answer, Denied)
    assert answer.reason == "suppressed"
    assert driver.dump() == before
    driver.raw.delete(bar)
    answer = driver.limits.reserve(SMS, settings, cost=1, priority="normal", lease=60, unless=bar)
    assert isinstance(answer, Granted)


@pytest.mark.parametrize("windows", [HOURLY, HOURLY.model_copy(update={"same_content": ()})])
def test_it_is_not_counted_for_its_recipient(
    windows: ThrottleSettings, driver: LimitsDriver, bar: str
) -> None:
    def throttle(id: str) -> float:
        return driver.limits.throttle("sms", "+4917", "d", id, windows, unless=bar)

    before = driver.dump()
    assert [throttle(id) for id in "abc"] == [0.0, 0.0, 0.0]
    assert driver.dump() == before
    driver.raw.delete(bar)
    assert throttle("a") == 0.0
    assert throttle("b") > 0


def test_the_end_of_a_turn_can_share_a_pipeline(driver: LimitsDriver) -> None:
    driver.settings = limited(concurrency=1, urgent_share=0)
    granted = driver.granted()
    (over,) = driver.limits.release_commands(SMS, granted, driver.settings, unused=False)
    assert driver.denied().reason == "concurrency"
    driver.shared.execute(over)
    driver.granted()


def test_where_there_is_no_end_to_tell_there_is_no_command(driver: LimitsDriver) -> None:
    driver.settings = limited(rate="10/s")
    granted = driver.granted()
    assert driver.limits.release_commands(SMS, granted, driver.settings, unused=False) == []
