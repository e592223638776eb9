"""A receiver that asks for patience or is silent is left alone, and then tried by one at a time."""

from collections.abc import Sequence
from typing import Literal

import pytest

from notify.core.outcomes import Accepted, Reason, TemporaryFailure
from notify.delivery import receivers as admission
from notify.stores.limits import Limits, ReceiverPermit
from tests.stores.limits.driver import Clock, LimitsDriver

pytestmark = pytest.mark.redis

A, B, ELSEWHERE = "https://x.example/a", "https://x.example/b", "https://x.example:8443/a"
FREE, TRIAL = ReceiverPermit(), ReceiverPermit(known=True, trial=True)
HANGING = [f"https://x.example/hanging/{number}" for number in range(10)]
NO_RESPONSE = TemporaryFailure(Reason.PROVIDER_ERROR)


class Receivers:
    """The limits as two workers use them; ``logged`` has the holds that were logged."""

    def __init__(self, driver: LimitsDriver) -> None:
        self.limits: Limits = driver.limits
        self.shared = driver.shared
        self.clock: Clock = driver.clock
        self.logged: list[float] = []

    def ask(self, url: str) -> ReceiverPermit:
        return self.limits.enter_receiver(url, lease=30)

    def report(
        self, url: str, what: Literal["answered", "busy", "silent"], wait: float | None = None
    ) -> None:
        self.shared.execute(
            self.limits.report_receiver_command(url, what, wait, self.logged.append),
        )

    def waits(self, *urls: str) -> Sequence[float]:
        return [self.ask(url).wait for url in urls]


@pytest.fixture
def receivers(driver: LimitsDriver) -> Receivers:
    return Receivers(driver)


@pytest.mark.parametrize(("asked", "held"), [(None, 1), (0, 1), (30, 30), (300, 300), (9e9, 300)])
def test_who_asks_for_patience_is_left_alone_for_so_long(
    asked: float | None, held: float, receivers: Receivers
) -> None:
    receivers.report(A, "busy", asked)
    assert receivers.waits(A, B, ELSEWHERE) == [held, 0, 0]
    assert receivers.logged == [held]
    assert receivers.limits.receiver_pauses([A, B]) == [held, 0]
    receivers.clock.pass_(held)
    assert receivers.ask(A) == TRIAL
    assert receivers.waits(A, B) == [1, 0]
    receivers.report(A, "answered")
    assert [receivers.ask(A), receivers.ask(A)] == [FREE, FREE]


def test_a_hold_is_neither_shortened_nor_ended_by_what_was_sent_before(
    receivers: Receivers,
) -> None:
    receivers.report(A, "busy", 60)
    receivers.report(A, "busy", 1)
    receivers.report(A, "answered")
    receivers.report(A, "silent")
    assert receivers.waits(A) == [60]


def test_silence_is_met_with_trials_that_come_more_and_more_seldom(receivers: Receivers) -> None:
    for _ in range(2):
        receivers.report(A, "silent")
        assert receivers.ask(A) == ReceiverPermit(silent=True, known=True)
        assert receivers.ask(B) == ReceiverPermit(known=True)
    # Those under way end at the same time, and count as one.
    for _ in range(20):
        receivers.report(A, "silent")
    holds: list[float] = []
    for _ in range(8):
        holds += receivers.waits(A)
        assert receivers.waits(B) == [0]
        receivers.clock.pass_(holds[-1])
        assert receivers.ask(A) == ReceiverPermit(silent=True, known=True, trial=True)
        assert receivers.waits(A) == [1]
        receivers.report(A, "silent")
    assert holds == [5, 10, 20, 40, 80, 160, 300, 300]
    receivers.clock.pass_(300)
    receivers.ask(A)
    receivers.report(A, "answered")
    assert receivers.ask(A) == FREE


def test_several_urls_of_a_server_without_an_answer_are_the_servers_silence(
    receivers: Receivers,
) -> None:
    """One that hangs is not; and whoever answers speaks for the server."""
    for _ in range(10):
        receivers.report(A, "silent")
    for n in range(8):
        receivers.report(f"{B}?order={n}", "silent")
    assert receivers.waits(B) == [0]
    receivers.report(B, "answered")
    for n in range(10, 19):
        receivers.report(f"{B}?order={n}", "silent")
    assert receivers.waits(B) == [0]
    receivers.report(f"{B}?order=19", "silent")
    assert receivers.waits(B, ELSEWHERE) == [5, 0]
    receivers.clock.pass_(5)
    assert receivers.ask(f"{B}?order=20").trial
    assert receivers.waits(f"{B}?order=21") == [1]
    receivers.report(f"{B}?order=20", "silent")
    assert receivers.waits(f"{B}?order=21") == [10]


def test_a_trial_that_is_not_needed_or_never_ends_is_somebody_elses(receivers: Receivers) -> None:
    receivers.report(A, "busy", 10)
    receivers.clock.pass_(10)
    assert receivers.ask(A) == TRIAL
    receivers.limits.leave_receiver(A)
    assert receivers.ask(A) == TRIAL
    receivers.clock.pass_(30)
    assert receivers.ask(A) == TRIAL


def test_nothing_in_redis_names_a_receiver_or_stays(
    receivers: Receivers, driver: LimitsDriver
) -> None:
    receivers.report(A, "silent")
    receivers.report(B, "busy", 300)
    keys = list(driver.raw.scan_iter(f"{driver.prefix}:*"))
    assert len(keys) >= 2
    assert not [key for key in keys if "example" in str(key)]
    assert all(0 < driver.raw.ttl(key) <= 600 for key in keys)


def test_a_suppressed_one_gets_nothing_whatever_else_holds(
    receivers: Receivers, driver: LimitsDriver
) -> None:
    receivers.report(A, "busy", 300)
    driver.raw.hset(f"{driver.prefix}:bar", "reason", "requested")
    driver.raw.expire(f"{driver.prefix}:bar", 60)
    answer = receivers.limits.enter_receiver(A, lease=30, unless=f"{driver.prefix}:bar")
    assert answer.suppressed


def test_retries_of_silent_urls_neither_take_the_servers_trial_nor_prolong_its_hold(receivers):
    for url in HANGING:
        receivers.report(url, "silent")
    holds = []
    for url in HANGING[:8]:
        holds += receivers.waits(url)
        receivers.clock.pass_(holds[-1])
        assert receivers.ask(url).trial
        assert receivers.waits(HANGING[-1]) == [1]
        assert receivers.ask(B).trial
        receivers.limits.leave_receiver(B)
        assert receivers.waits(HANGING[-1]) == [1]
        receivers.report(url, "silent")
    assert holds == [5, 10, 20, 40, 80, 160, 300, 300]
    assert receivers.limits.receiver_pauses([HANGING[-1], B]) == [300, 0]
    assert receivers.ask(B).trial
    receivers.report(B, "answered")
    for url in HANGING:
        receivers.report(url, "silent")
    assert receivers.ask(B) == FREE


class Worker:
    """One worker's admission of sends."""

    def __init__(self, driver):
        self.shared = driver.shared
        self.receivers = admission.Receivers(driver.limits, concurrency=32, lease=30)

    def begin(self, url):
        return self.receivers.reserve(url, self.receivers.take_permit(url, "no-suppression"))

    def end(self, reservation, outcome):
        if commands := self.receivers.finish(reservation, outcome, 0.1):
            self.shared.execute(*commands)

    def send(self, urls, outcome):
        for url in urls:
            self.end(self.begin(url), outcome)


def test_urls_that_hang_while_their_server_responds_do_not_count_against_it(receivers, driver):
    worker = Worker(driver)
    hanging = [*map(worker.begin, HANGING)]
    worker.send([B], Accepted(provider="plain"))
    for each in hanging:
        worker.end(each, NO_RESPONSE)
    assert receivers.ask(A) == FREE


def test_a_url_that_has_responded_passes_its_servers_hold_until_it_is_silent(receivers, driver):
    worker, unknown = Worker(driver), "https://x.example/c"
    worker.send([A, B], Accepted(provider="plain"))
    worker.send([*HANGING, A], NO_RESPONSE)
    for url in (A, unknown):
        with pytest.raises(admission.ReceiverBusy):
            worker.begin(url)
    worker.send([B], Accepted(provider="plain"))
    assert receivers.ask(unknown) == FREE


@pytest.mark.parametrize("status", ["400", "404", "410", "429", "500"])
def test_made_up_urls_that_get_a_response_hold_no_other(receivers, driver, status):
    refused = TemporaryFailure(Reason.PROVIDER_ERROR, code=status, slow_down=status == "429")
    Worker(driver).send(HANGING, refused)
    assert receivers.ask(B) == FREE
