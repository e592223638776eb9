"""The operator's choice."""

from datetime import UTC, datetime
from typing import Any

import pytest

from notify.errors import InvalidInput
from notify.local.servers import PrivateServers
from notify.stores.limits import Limits, Mode, ProviderState
from tests.stores.limits.driver import SMS, START, LimitsDriver

pytestmark = pytest.mark.redis


@pytest.mark.parametrize("mode", ["draining", "disabled"])
def test_it_lasts_until_it_is_changed(mode: Mode, driver: LimitsDriver) -> None:
    driver.limits.set_mode(SMS, mode, by="ada: it bills twice")
    state = driver.state
    assert (state.mode, state.by, state.until) == (mode, "ada: it bills twice", None)
    (key,) = driver.dump()
    assert driver.raw.pttl(key) == -1
    driver.limits.set_mode(SMS, "enabled", by="bob")
    assert (driver.state.mode, driver.state.by) == ("enabled", "")
    assert driver.dump() == {}


def test_it_ends_by_itself_where_that_is_wanted(driver: LimitsDriver) -> None:
    driver.limits.set_mode(SMS, "disabled", by="ada", until_seconds=3600)
    driver.clock.pass_(3599)
    state = driver.state
    assert (state.mode, state.by) == ("disabled", "ada")
    assert state.until == datetime.fromtimestamp(START + 3600, UTC)
    (key,) = driver.dump()
    assert 3590 < driver.raw.pttl(key) / 1000 <= 3600
    driver.clock.pass_(1)
    assert driver.state == ProviderState()


def test_a_later_choice_replaces_all_of_an_earlier_one(driver: LimitsDriver) -> None:
    driver.limits.set_mode(SMS, "disabled", by="ada", until_seconds=60)
    driver.limits.set_mode(SMS, "draining", by="bob")
    (key,) = driver.dump()
    assert driver.raw.pttl(key) == -1
    assert (driver.state.mode, driver.state.by, driver.state.until) == ("draining", "bob", None)


@pytest.mark.parametrize(
    "wrong",
    [{"mode": "off"}, {"by": "a\nb"}, {"by": "x" * 65}, {"until_seconds": 0}],
)
def test_what_makes_no_sense_is_refused(wrong: dict[str, Any], driver: LimitsDriver) -> None:
    choice: dict[str, Any] = {"mode": "disabled", "by": "ada", **wrong}
    with pytest.raises(InvalidInput):
        driver.limits.set_mode(SMS, choice.pop("mode"), **choice)
    assert driver.dump() == {}


def test_it_survives_a_restart(
    restartable_redis: PrivateServers, redis_url: str, limits: Limits
) -> None:
    limits.set_mode(SMS, "disabled", by="ada")
    restartable_redis.restart_redis()
    assert limits.states("sms", ["texts"])["texts"].mode == "disabled"
