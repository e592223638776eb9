"""Rolling quotas: at most so many in any period, and no waiting below that."""

import random
import signal
from datetime import UTC, datetime, timedelta

import pytest
from pydantic import ValidationError

from notify.stores.limits import Granted
from tests.stores.limits.driver import SMS, limited
from tests.support.deployment import PROVIDERS, sms

pytestmark = pytest.mark.redis


def send_all(driver, cost=1, **priority):
    """Sends what the limits allow now, and returns how many that were."""
    granted = driver.all_at_once(cost, **priority)
    for each in granted:
        assert each.wait == 0
        driver.release(each)
    return len(granted)


def used(driver):
    return {str(key): n for key, n in driver.limits.quotas_used(SMS, driver.settings).items()}


def test_twelve_go_at_once_and_the_thirteenth_a_minute_after_the_first(driver):
    driver.settings = limited(quota="12/m", urgent_share=0)
    driver.release(driver.granted())
    driver.clock.pass_(20)
    assert send_all(driver) == 11
    assert driver.denied().wait == pytest.approx(40, abs=0.02)
    driver.clock.pass_(39.9)
    assert (send_all(driver), used(driver)) == (0, {"12/m": 12})
    driver.clock.pass_(0.2)
    assert (used(driver), send_all(driver)) == ({"12/m": 11}, 1)
    driver.clock.pass_(20)
    assert send_all(driver) == 11


@pytest.mark.parametrize("seed", range(3))
def test_no_period_has_more_wherever_in_a_send_the_provider_counts_it(driver, seed):
    driver.settings = limited(quota=["10/m", "25/5m"], unit="segments", urgent_share=0)
    chance, sends = random.Random(seed), []

    def within(seconds):
        return sum(cost for ended, cost in sends if ended > driver.clock() - seconds)

    for _ in range(300):
        cost = chance.randint(1, 3)
        if isinstance(answer := driver.ask(cost), Granted):
            assert within(60) + cost <= 10
            assert within(300) + cost <= 25
            driver.clock.pass_(chance.random() * 5)
            driver.release(answer)
            sends.append((driver.clock(), cost))
        else:
            assert within(60.1) + cost > 10 or within(300.1) + cost > 25
        driver.clock.pass_(chance.random() * 10)


def test_an_unused_reservation_is_given_back_and_that_of_a_dead_worker_expires(driver):
    driver.settings = limited(quota="1/m")
    driver.release(driver.granted(), unused=True)
    driver.granted(lease=30)
    driver.clock.pass_(89)
    assert driver.denied().reason == "quota"
    driver.clock.pass_(2)
    assert send_all(driver) == 1


def test_a_full_redis_takes_an_unused_reservation_back(restartable_redis, driver):
    driver.settings = limited(quota="2/h", urgent_share=0)
    first, _ = driver.granted(), driver.granted()
    driver.raw.config_set("maxmemory", 1)
    try:
        driver.release(first, unused=True)
    finally:
        driver.raw.config_set("maxmemory", 0)
    assert used(driver) == {"2/h": 1}
    driver.clock.pass_(3700)
    assert used(driver) == {"2/h": 0}


def test_another_limit_that_denies_uses_nothing_of_the_quota(driver):
    driver.settings = limited(quota="5/h", concurrency=1, urgent_share=0)
    driver.granted()
    assert (driver.denied().reason, used(driver)) == ("concurrency", {"5/h": 1})


def test_freed_room_goes_to_the_highest_priority_that_waits(driver):
    driver.settings = limited(quota="1/m")
    send_all(driver)
    driver.clock.pass_(59.5)
    driver.denied(urgent=True)
    driver.clock.pass_(0.6)
    driver.denied()
    driver.release(driver.granted(urgent=True))
    driver.clock.pass_(59.5)
    driver.denied()
    driver.clock.pass_(0.6)
    assert driver.ask(bulk=True).reason == "quota"
    driver.granted()


@pytest.mark.parametrize(
    ("limits", "sent"),
    [
        ({"quota": "10/d"}, (8, 2)),
        ({"quota": "10/d", "urgent_share": 0.5}, (5, 5)),
        ({"quota": "10/d", "urgent_share": 0.5, "quota_urgent_share": 0.1}, (9, 1)),
        ({"quota": "10/d", "quota_urgent_share": 0}, (10, 0)),
        ({"quota": "2/d"}, (1, 1)),
        ({"quota": "1/d"}, (1, 0)),
        ({"daily": 1}, (1, 0)),
    ],
    ids=str,
)
def test_a_campaign_leaves_room_for_urgent_notifications_and_gets_some(driver, limits, sent):
    driver.settings = limited(**limits)
    assert (send_all(driver), send_all(driver, urgent=True)) == sent


def test_a_changed_amount_keeps_the_count(driver):
    driver.settings = limited(quota="3/h", urgent_share=0)
    send_all(driver)
    driver.settings = limited(quota="5/60m", urgent_share=0)
    assert send_all(driver) == 2


def test_memory_does_not_grow_with_the_amount_and_expires(driver):
    driver.settings = limited(quota="500/d", urgent_share=0)
    assert send_all(driver) == 500
    for key, value in driver.dump().items():
        assert len(value) <= 2
        assert driver.raw.ttl(key) > 0


def test_a_clock_that_was_years_ahead_blocks_nothing(driver):
    driver.settings = limited(quota="2/h", urgent_share=0)
    send_all(driver)
    driver.clock.pass_(-1e8)
    assert send_all(driver) == 2


@pytest.mark.parametrize(
    "quota", [100, "100", "0/h", "1/0h", "1.5/h", "1/400d", ["1/h", "2/60m"], {"messages": 1}, True]
)
def test_an_invalid_quota_is_refused(quota):
    with pytest.raises(ValidationError, match=r"such as|at least 1|same period"):
        limited(quota=quota)


@pytest.mark.broker
def test_waiting_for_a_quota_uses_up_no_attempt_and_no_delivery(deploy):
    limit = PROVIDERS["sms"] + 'limits = { quota = "2/s", urgent_share = 0 }\n'
    deployment = deploy(providers={"sms": limit}, delivery_limit=1)
    workers, texts = [deployment.worker() for _ in range(2)], [sms() for _ in range(8)]
    deployment.send(*texts)
    assert {deployment.until_sent(each.id).attempt for each in texts} == {1}
    times = sorted(each.at for each in deployment.sandbox.received())
    assert len(times) == 8
    assert all(later - earlier >= 1 for earlier, later in zip(times, times[2:], strict=False))
    assert not any('"paused"' in each.text() for each in workers)


@pytest.mark.broker
def test_the_excess_goes_to_a_standby_or_waits_without_holding_up_other_providers(deploy):
    def provider(name, more):
        return PROVIDERS["sms"].replace("texts", name) + more

    german = 'countries = ["+49"]\nlimits = { quota = "2/h", urgent_share = 0 }\n'
    providers = provider("a", german) + provider("b", german) + provider("c", 'countries = ["+33"]')
    deployment = deploy(providers={"sms": providers}, concurrency=1)
    texts, french = [sms() for _ in range(6)], sms(recipient="+33612345678")
    deployment.send(*texts, french)
    deployment.worker()
    assert deployment.until_sent(french.id).provider == "c"
    assert [deployment.until_sent(each.id).provider for each in texts[:4]] == [*"aabb"]
    assert len(deployment.sandbox.received()) == 5
    shown = deployment.cli("providers").stdout
    assert (shown.count("quota reached"), shown.count("quota 2/h: 2 used")) == (2, 2)
    assert "sms a: quota 2/h reached" in deployment.cli("doctor", "--json").stdout


@pytest.mark.broker
def test_a_reload_that_raises_the_quota_releases_what_waits(deploy):
    deployment = deploy(providers={"sms": PROVIDERS["sms"] + 'limits.quota = "1/d"\n'})
    worker, file = deployment.worker(), deployment.directory / "config/channels/sms.toml"
    deployment.send(sms(), sms())
    deployment.sandbox.wait_for(1, 30)
    file.write_text(file.read_text().replace("1/d", "3/d"))
    worker.popen.send_signal(signal.SIGHUP)
    assert len(deployment.sandbox.wait_for(2, 30)) == 2


@pytest.mark.broker
def test_a_notification_expires_while_it_waits_for_a_quota(deploy):
    deployment = deploy(providers={"sms": PROVIDERS["sms"] + 'limits.quota = "1/h"\n'})
    worker = deployment.worker()
    deployment.send(first := sms())
    deployment.until_sent(first.id)
    deployment.send(sms(expires_at=datetime.now(UTC) + timedelta(seconds=2)))
    deployment.until_logged(worker, '"dead_reason":"expired"')
    assert len(deployment.sandbox.received()) == 1
