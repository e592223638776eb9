"""What each kind of failure does to a breaker, and which messages an open breaker stops."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.message import Envelope
from notify.core.outcomes import Reason, TemporaryFailure, UnknownOutcome
from notify.delivery.health import Consuming
from tests.delivery.isolation.site import (
    CLOSED_PORT,
    NO_CREDIT,
    SERVER_ERROR,
    WRONG_COUNTRY,
    WRONG_LOGIN,
    provider,
)
from tests.support.deployment import sms

pytestmark = [pytest.mark.redis, pytest.mark.promise]


@pytest.fixture
def refusing(site):
    site.start(provider("a"))
    site.open_breaker(NO_CREDIT)
    return site


def test_refusals_of_messages_never_open_the_breaker(site):
    site.start(provider("a"))
    assert {site.send(fails=WRONG_COUNTRY) for _ in range(30)} == {"temporary"}
    assert site.send() == "sent"


def test_refused_retries_count_neither_way_and_get_the_full_backoff(site):
    site.start(provider("a"))
    site.send(fails=NO_CREDIT)
    assert {site.retry(NO_CREDIT) for _ in range(12)} == {"temporary"}
    assert (site.state().breaker, site.last_delay) == ("closed", 3600)
    for _ in range(9):
        site.send(fails=NO_CREDIT)
    assert site.state().breaker == "open"


@pytest.mark.parametrize("outage", [CLOSED_PORT, WRONG_LOGIN, SERVER_ERROR])
def test_an_outage_counts_on_retries_too_and_stops_urgent_messages(site, outage):
    site.start(provider("a"))
    site.send(fails=outage)
    assert {site.retry(outage) for _ in range(9)} == {"temporary"}
    assert site.last_delay == 80
    assert (site.send("urgent"), site.calls) == ("paused", [])
    assert site.consuming("urgent") is Consuming.NOTHING


@pytest.mark.essential
def test_an_urgent_message_passes_a_breaker_that_refusals_opened_and_closes_it(refusing):
    assert refusing.send() == refusing.send("bulk") == "paused"
    assert refusing.consuming("urgent") is Consuming.EVERYTHING
    began = refusing.now
    assert refusing.send("urgent") == refusing.send() == "sent"
    assert refusing.now == began


@pytest.mark.parametrize(("code", "urgent"), [("429", "sent"), ("503", "paused")])
def test_a_campaigns_rate_limit_stops_urgent_messages_only_for_the_slow_down(site, code, urgent):
    site.start(provider("a"))
    busy = TemporaryFailure(Reason.PROVIDER_BUSY, code=code, retry_after=2, slow_down=True)
    site.open_breaker(busy)
    began = site.now
    assert (site.send("urgent"), site.now - began) == (urgent, 2 if urgent == "sent" else 0)


def test_a_limit_on_logins_is_an_outage(site):
    site.start(provider("a"))
    locked_out = TemporaryFailure(Reason.PROVIDER_BUSY, code="454", retry_after=1, slow_down=True)
    locked_out.offered = False
    site.open_breaker(locked_out)
    assert site.send("urgent") == "paused"


def test_urgent_messages_that_wait_after_a_refusal_leave_room_for_other_providers(site):
    site.start(provider("a"), provider("b", 'applications = ["shop"]'))
    site.open_breaker(NO_CREDIT)
    site.send("urgent", fails=NO_CREDIT)
    refused_at, results = site.now, []

    def send_another():
        if site.now - refused_at > 0.5:
            site.now, site.on_pause = refused_at, lambda: None
            with ThreadPoolExecutor() as pool:
                results.append(pool.submit(site.send, "urgent").result())

    site.on_pause = send_another
    assert (site.send("urgent"), results, site.last_delay) == ("sent", ["no provider"], 5)


def test_after_a_refusal_other_workers_wait_a_second_too(refusing):
    began, workers = refusing.now, refusing.workers
    for _ in range(4):
        assert refusing.send("urgent", fails=NO_CREDIT) == "temporary"
        workers["urgent"], workers["normal"] = workers["normal"], workers["urgent"]
    assert refusing.now - began == pytest.approx(3, abs=0.001)
    assert refusing.state().retry_in == pytest.approx(7, abs=0.001)


def test_an_urgent_retry_is_postponed_and_keeps_its_mark_of_a_redelivery(refusing):
    refusing.send("urgent", fails=NO_CREDIT)
    assert refusing.deliver(refusing.delayed.pop(), redelivered=True) == "no provider"
    assert (refusing.calls, refusing.last_delay, refusing.delayed[-1].redelivered) == ([], 5, True)
    refusing.wait(10)
    assert refusing.retry() == "sent"


def test_the_refusal_of_an_urgent_message_itself_changes_nothing(refusing):
    before = refusing.state().epoch
    assert refusing.send("urgent", fails=WRONG_COUNTRY) == "temporary"
    assert (refusing.state().epoch, refusing.state().bypass_in) == (before, 0)


def test_an_outage_ends_the_exception_for_urgent_messages(refusing):
    assert refusing.send("urgent", fails=WRONG_LOGIN) == "temporary"
    assert refusing.send("urgent") == "paused"


def test_each_trial_decides_on_the_cause_and_only_an_outage_doubles_the_time(refusing):
    for failure, seconds in [(NO_CREDIT, 10), (CLOSED_PORT, 20), (NO_CREDIT, 20)]:
        refusing.wait(20)
        assert refusing.retry(failure) == "temporary"
        state = refusing.state()
        assert (state.retry_in, state.refusing) == (seconds, failure is NO_CREDIT)


def test_an_urgent_message_does_not_wait_for_another_workers_trial(refusing):
    refusing.wait(10)
    assert refusing.workers["normal"].providers.reserve(sms()).trial
    assert refusing.send("urgent") == "sent"


@pytest.mark.parametrize(("outages", "urgent"), [(1, "sent"), (4, "sent"), (5, "paused")])
def test_a_few_errors_among_the_refusals_are_no_outage(site, outages, urgent):
    site.start(provider("a"))
    for failure in [SERVER_ERROR] * outages + [NO_CREDIT] * (10 - outages):
        site.send(fails=failure)
    assert (site.send(), site.send("urgent")) == ("paused", urgent)


@pytest.mark.parametrize("change", [("HDEL", "refusing"), ("HINCRBY", "turn", 1)])
def test_a_breaker_that_an_older_worker_has_opened_means_an_outage(refusing, change):
    key = f"{refusing.settings.redis.prefix}:a:sms:a:breaker"
    refusing.stores.redis.client.execute_command(change[0], key, *change[1:])
    assert (refusing.send("urgent"), refusing.calls) == ("paused", [])


@pytest.mark.parametrize("mode", ["disabled", "draining"])
def test_the_operators_choice_holds_for_urgent_messages(refusing, mode):
    refusing.set_mode("a", mode)
    assert refusing.send("urgent") == "paused"


def test_a_refusing_provider_is_the_last_resort(site):
    site.start(provider("a"), provider("b", 'limits = { quota = "11/d", urgent_share = 0 }'))
    assert {site.send(fails=NO_CREDIT) for _ in range(10)} == {"sent"}
    site.send("urgent", fails={"a": NO_CREDIT, "b": CLOSED_PORT})
    assert site.calls == ["b", "a"]
    assert (site.send("urgent"), site.calls) == ("sent", ["b"])
    assert (site.send("urgent"), site.calls) == ("sent", ["a"])


def test_a_worker_that_cannot_use_the_trial_leaves_it_to_the_others(site):
    site.start(provider("a", 'limits = { quota = "20/d", quota_urgent_share = 0.5 }'))
    assert {site.send(fails=UnknownOutcome(Reason.DEADLINE_PASSED)) for _ in range(10)} == {
        "unknown"
    }
    site.wait(10)
    assert site.state().breaker == "half_open"
    assert site.workers["normal"].providers.reserve_another(sms(), ()) is None
    assert site.send("urgent") == "sent"


@pytest.mark.parametrize(
    ("priority", "age", "lifetime", "delay"),
    [
        ("normal", 0, 9000, 5),
        ("urgent", 3600, 9000, 20),
        ("normal", 3600, 9000, 40),
        ("bulk", 3600, 9000, 320),
        ("bulk", 3600, 300, 80),
    ],
)
def test_without_a_provider_a_message_returns_by_its_age(site, priority, age, lifetime, delay):
    site.start(provider("a"), provider("b", 'countries = ["+1"]'))
    site.set_mode("a", "disabled")
    now = datetime.now(UTC)
    message = sms(priority=priority, expires_at=now + timedelta(seconds=lifetime))
    envelope = Envelope(notification=message, first_queued=now - timedelta(seconds=age))
    assert (site.deliver(envelope), site.last_delay) == ("no provider", delay)
