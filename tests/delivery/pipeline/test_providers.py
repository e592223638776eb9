"""Reservations: waited for, refused, or made with the next provider. The limits are scripted."""

import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from notify.config import AnyProvider, ChannelSettings, LimitSettings, ThrottleSettings
from notify.config.profiles import Match
from notify.core.notification import Notification
from notify.core.outcomes import (
    Accepted,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.delivery.health import Consuming, ProviderHealth
from notify.delivery.providers import NoProvider, Providers
from notify.delivery.receivers import Suppressed
from notify.errors import LedgerUnavailable
from notify.formats.recipients.routes import Route
from notify.stores.limits import Denied, Granted, ProviderRef, ProviderState, Sample
from notify.stores.limits.streak_lines import Results, Success
from notify.stores.redis.connection import Command
from tests.support.deployment import sms

LIMITED = LimitSettings.model_validate({"rate": "50/s"})
RECEIPT = Accepted(provider="a")
SUCCEEDED = Results({(Route("", "+49"), False): Success(0, 0)})
DOWN = TemporaryFailure(Reason.CONNECTION_FAILED)


def granted(wait: float = 0.0) -> Granted:
    return Granted(wait=wait, token="t", urgent=False, cost=1, day="", before="", after="")


class Scripted:
    """Stands for ``Limits``: answers as told, and keeps what it was told."""

    def __init__(self) -> None:
        self.answers: dict[str, list[Granted | Denied]] = {}
        self.states: dict[str, ProviderState] = {}
        self.reported: list[Mapping[str, Sample]] = []
        self.released: list[tuple[str, bool]] = []
        self.slowed: list[tuple[str, float | None]] = []
        self.probes = {"a": True, "b": True}
        self.asked = 0
        self.away = False

    def reserve(self, account: ProviderRef, limits: Any, **_: Any) -> Granted | Denied:
        self.check()
        script = self.answers.get(account.provider, [])
        return script.pop(0) if script else granted()

    def release(self, account: ProviderRef, taken: Granted, limits: Any, *, unused: bool) -> None:
        self.released.append((account.provider, unused))

    def slow_down(self, account: ProviderRef, limits: Any, *, retry_after: float | None) -> None:
        self.slowed.append((account.provider, retry_after))

    def report(
        self, channel: str, samples: Mapping[str, Sample], settings: Mapping[str, Any]
    ) -> dict[str, ProviderState]:
        self.check()
        self.reported.append(samples)
        return {name: self.states.get(name, ProviderState()) for name in settings}

    def take_trial_permit(self, account: ProviderRef, owner: str, seconds: float) -> bool:
        self.asked += 1
        return self.probes[account.provider]

    def return_trial_permit(self, account, owner):
        self.check()

    def release_commands(
        self, account: ProviderRef, taken: Granted, limits: Any, *, unused: bool, optional: bool
    ) -> list[Command[Any]]:
        return [Command("release", account.provider, unused, optional)]

    def throttle(self, *_: Any, **__: Any) -> float:
        return 7.0

    def instant(self):
        return 0

    def check(self) -> None:
        if self.away:
            raise LedgerUnavailable("Redis: away")


class Fake:
    """A provider that is only named."""

    def __init__(self, name: str) -> None:
        self.name = name

    def send(self, notification: Notification, *, deadline: float) -> Accepted:
        return Accepted(provider=self.name)


class Clock:
    """Time passes only where somebody waits."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.stopping = False

    def __call__(self) -> float:
        return self.now

    def pause(self, seconds: float) -> bool:
        self.now += seconds
        return self.stopping


class Robot(AnyProvider):
    """For one host."""

    @property
    def matches(self) -> Sequence[Match]:
        return (Match(host="robot.example"),)


class Bench:
    """The providers ``a`` and ``b``."""

    def __init__(
        self, a: LimitSettings, b: LimitSettings, *, robot: bool = False, **throttle: Any
    ) -> None:
        """``robot``: ``a`` is for one host, ``b`` for all others."""
        self.limits, self.clock = Scripted(), Clock()
        kind = Robot if robot else AnyProvider
        own = [kind(name="a", limits=a), AnyProvider(name="b", limits=b)]
        shared: Any = self.limits
        self.health = ProviderHealth("sms", own, shared, owner="me", lease=30.0, clock=self.clock)
        self.settings = ChannelSettings.model_construct(
            providers=own, throttle=ThrottleSettings(**throttle)
        )
        self.providers = Providers(
            self.settings,
            {each.name: Fake(each.name) for each in own},
            self.health,
            shared,
            concurrency=8,
            suppression_key=lambda _: "",
            pause=lambda seconds: self.clock.pause(seconds),
            draw=lambda: 0.0,
            clock=self.clock,
        )

    def be(self, **states: ProviderState) -> None:
        self.limits.states = states
        self.health.report()


@pytest.fixture
def bench() -> Bench:
    return Bench(LimitSettings(), LimitSettings())


@pytest.fixture
def limited() -> Bench:
    return Bench(LIMITED, LIMITED)


TEXT = sms()


def test_the_first_provider_has_the_turn_and_without_limits_redis_is_not_asked(
    bench: Bench,
) -> None:
    bench.limits.away = True
    assert bench.providers.reserve(TEXT).name == "a"
    assert bench.providers.reserve(TEXT, pinned="b").name == "b"


def test_a_slot_ahead_is_waited_for(limited: Bench) -> None:
    limited.limits.answers["a"] = [granted(0.2)]
    assert limited.providers.reserve(TEXT).granted == granted(0.2)
    assert limited.clock.now == 1000.2


def test_a_slot_that_is_nearer_than_a_timer_can_tell_is_not_waited_for(limited: Bench) -> None:
    limited.limits.answers["a"] = [granted(0.0009)]
    assert limited.providers.reserve(TEXT).granted == granted(0.0009)
    assert limited.clock.now == 1000


def test_who_is_denied_asks_again_when_told(limited: Bench) -> None:
    limited.limits.answers["a"] = [
        Denied(wait=0.3, reason="rate"),
        Denied(wait=0.1, reason="slowed"),
    ]
    assert limited.providers.reserve(TEXT).name == "a"
    assert limited.clock.now == pytest.approx(1000.4)


def test_a_breaker_that_opens_while_somebody_waits_sends_him_to_the_next(limited: Bench) -> None:
    limited.limits.answers["a"] = [Denied(wait=0.3, reason="rate")] * 1000
    limited.be(a=ProviderState(breaker="open"))
    assert limited.providers.reserve(TEXT).name == "b"


def test_a_daily_cap_that_is_reached_takes_the_provider_out_until_the_day_ends() -> None:
    limited = Bench(LimitSettings(daily=10), LIMITED)
    limited.limits.states["a"] = ProviderState(daily_used=8, daily_normal=8)
    limited.limits.answers["a"] = [Denied(wait=3600, reason="daily")]
    assert limited.providers.reserve(TEXT).name == "b"
    assert limited.providers.reserve(TEXT).name == "b"
    # Urgent ones have a share of their own.
    assert limited.providers.reserve(sms(priority="urgent")).name == "a"
    limited.be(a=ProviderState())
    assert limited.providers.reserve(TEXT).name == "a"


def test_nobody_is_left(limited: Bench) -> None:
    limited.be(a=ProviderState(mode="disabled"), b=ProviderState(breaker="open"))
    with pytest.raises(NoProvider, match="a: disabled, b: breaker open") as raised:
        limited.providers.reserve(TEXT)
    assert raised.value.everywhere
    assert limited.health.consuming(urgent=False) == (
        Consuming.NOTHING,
        "a: disabled, b: breaker open",
    )


def test_a_stop_ends_the_wait_and_the_slot_is_given_back(limited: Bench) -> None:
    limited.clock.stopping = True
    limited.limits.answers["a"] = [granted(0.2)]
    with pytest.raises(NoProvider, match="stopping"):
        limited.providers.reserve(TEXT)
    assert limited.limits.released == [("a", True)]


def test_a_wait_without_end_ends(limited: Bench) -> None:
    limited.limits.answers = {"a": [Denied(wait=60, reason="rate")] * 10_000}
    with pytest.raises(NoProvider, match="twenty minutes"):
        limited.providers.reserve(TEXT)
    assert limited.clock.now >= 2200


def test_redis_away_is_an_error_of_its_own(limited: Bench) -> None:
    limited.limits.away = True
    with pytest.raises(LedgerUnavailable):
        limited.providers.reserve(TEXT)


def test_the_next_provider_is_not_waited_for(limited: Bench) -> None:
    limited.limits.answers["b"] = [Denied(wait=0.3, reason="rate")]
    assert limited.providers.reserve_another(TEXT, {"a"}) is None
    assert limited.clock.now == 1000.0
    limited.limits.answers["b"] = [granted(4.0)]
    assert limited.providers.reserve_another(TEXT, {"a"}) is None
    assert limited.limits.released == [("b", True)]
    following = limited.providers.reserve_another(TEXT, {"a"})
    assert following is not None
    assert following.name == "b"
    assert limited.providers.reserve_another(TEXT, {"a", "b"}) is None


@pytest.mark.parametrize(
    ("outcome", "failed"),
    [
        (RECEIPT, False),
        (DOWN, True),
        (UnknownOutcome(Reason.CONNECTION_LOST), True),
        (PermanentFailure(Reason.RECIPIENT_REFUSED), False),
        (TemporaryFailure(Reason.GREYLISTED), False),
        (PermanentFailure(Reason.INTERNAL_ERROR), False),
    ],
)
def test_only_its_own_faults_count_against_a_provider(
    outcome: Any, failed: bool, bench: Bench
) -> None:
    reservation = bench.providers.reserve(TEXT)
    bench.providers.finish(reservation, outcome, 0.25)
    bench.health.report()
    expected = Sample(ok=int(not failed), failed=int(failed), seconds=0.25)
    if outcome is RECEIPT:
        expected.results = SUCCEEDED
    assert bench.limits.reported[-1] == {"a": expected}
    bench.health.report()
    assert bench.limits.reported[-1] == {}


def test_what_could_not_be_reported_is_reported_the_next_time(bench: Bench) -> None:
    bench.providers.finish(bench.providers.reserve(TEXT), DOWN, 1.0)
    bench.limits.away = True
    with pytest.raises(LedgerUnavailable):
        bench.health.report()
    bench.limits.away = False
    bench.providers.finish(bench.providers.reserve(TEXT), RECEIPT, 1.0)
    bench.health.report()
    assert bench.limits.reported[-1] == {
        "a": Sample(ok=1, failed=1, seconds=2.0, results=SUCCEEDED)
    }


def test_what_began_before_the_breaker_changed_is_told_apart(bench: Bench) -> None:
    reservation = bench.providers.reserve(TEXT)
    bench.be(a=ProviderState(epoch=1))
    bench.providers.finish(reservation, RECEIPT, 0.5)
    bench.health.report()
    assert bench.limits.reported[-1] == {"a": Sample(late_ok=1, seconds=0.5, results=SUCCEEDED)}


def test_a_provider_that_asks_for_less_gets_less(bench: Bench) -> None:
    busy = TemporaryFailure(Reason.PROVIDER_BUSY, retry_after=9.0, slow_down=True)
    bench.providers.finish(bench.providers.reserve(TEXT), busy, 0.1)
    assert bench.limits.slowed == [("a", 9.0)]
    # Without limits of its own it is asked for turns from now on.
    bench.be(a=ProviderState(factor=0.5))
    bench.limits.answers["a"] = [Denied(wait=0.5, reason="slowed")]
    bench.providers.reserve(TEXT)
    assert bench.clock.now == 1000.5


def test_nobody_waits_for_a_provider_on_hold_while_another_is_ready(bench: Bench) -> None:
    bench.be(a=ProviderState(factor=0.5, pause_left=300))
    bench.limits.answers["a"] = [Denied(wait=300, reason="slowed")]
    assert bench.providers.reserve(TEXT).name == "b"
    # Only the first can tell a repeat.
    assert bench.providers.reserve(TEXT, pinned="a").name == "a"
    assert bench.clock.now > 1000
    bench.be(a=ProviderState(factor=0.5))
    assert bench.providers.reserve(TEXT).name == "a"


def test_a_half_open_breaker_lets_one_message_of_this_worker_through(bench: Bench) -> None:
    bench.be(a=ProviderState(breaker="half_open"))
    trial = bench.providers.reserve(TEXT)
    assert (trial.name, trial.trial) == ("a", True)
    for _ in range(3):
        assert bench.providers.reserve(TEXT).name == "b"
    bench.limits.states = {}
    bench.providers.finish(trial, RECEIPT, 0.1)
    assert bench.limits.reported[-1]["a"].trial == "ok"
    assert bench.providers.reserve(TEXT) == bench.providers.reserve(TEXT)
    assert bench.providers.reserve(TEXT).name == "a"


def test_a_permit_whose_message_was_not_sent_goes_to_the_next(bench: Bench) -> None:
    bench.be(a=ProviderState(breaker="half_open"))
    bench.providers.release(bench.providers.reserve(TEXT))
    assert bench.providers.reserve(TEXT).trial
    assert bench.providers.reserve(TEXT).name == "b"


def test_who_does_not_get_the_permit_goes_elsewhere_and_asks_once_a_second(bench: Bench) -> None:
    bench.limits.probes["a"] = False
    bench.be(a=ProviderState(breaker="half_open"))
    for _ in range(5):
        assert bench.providers.reserve(TEXT).name == "b"
    assert bench.limits.asked == 1
    bench.clock.now += 1.5
    bench.limits.probes["a"] = True
    assert bench.providers.reserve(TEXT).name == "a"


def test_the_consumer_opens_for_one_message_where_nothing_but_a_trial_is_left(
    bench: Bench,
) -> None:
    bench.be(a=ProviderState(breaker="half_open"), b=ProviderState(breaker="open"))
    assert bench.health.consuming(urgent=False) == (
        Consuming.ONE_ON_TRIAL,
        "a: on trial, b: breaker open",
    )
    # Without a message there is nothing that needs a permit.
    assert bench.limits.asked == 0
    assert bench.providers.reserve(TEXT).trial
    with pytest.raises(NoProvider):
        bench.providers.reserve(TEXT)
    bench.be()
    assert bench.health.consuming(urgent=False)[0] is Consuming.EVERYTHING


def test_the_message_of_a_trial_waits_for_a_provider(bench: Bench) -> None:
    """Another worker tries the provider first; then the breaker is open again; then it works."""
    bench.limits.probes["a"] = False
    bench.be(a=ProviderState(breaker="half_open"), b=ProviderState(mode="disabled"))
    plain = bench.clock.pause
    states = [ProviderState(breaker="open"), ProviderState(breaker="half_open"), ProviderState()]

    def pause(seconds: float) -> bool:
        bench.be(a=states.pop(0), b=ProviderState(mode="disabled"))
        return plain(seconds)

    bench.clock.pause = pause  # type: ignore[method-assign]
    assert bench.providers.reserve(TEXT, on_trial=True).name == "a"
    assert states == []


def test_it_does_not_wait_where_another_provider_is_on_trial_that_it_is_not_for() -> None:
    """Held, it would keep that provider's messages waiting for twenty minutes."""
    bench = Bench(LimitSettings(), LimitSettings(), robot=True)
    bench.be(a=ProviderState(mode="disabled"), b=ProviderState(breaker="half_open"))
    hook = Notification(channel="webhook", recipient="https://robot.example/a", data={"n": 1})
    with pytest.raises(NoProvider, match="a: disabled, b: on trial") as raised:
        bench.providers.reserve(hook, on_trial=True)
    assert bench.clock.now == 1000.0
    assert not raised.value.everywhere
    other = hook.evolve(recipient="https://other.example/b")
    assert bench.providers.reserve(other, on_trial=True).trial


def test_it_does_not_wait_for_ever(bench: Bench) -> None:
    bench.be(a=ProviderState(breaker="open"), b=ProviderState(breaker="open"))
    with pytest.raises(NoProvider, match="twenty minutes") as raised:
        bench.providers.reserve(TEXT, on_trial=True)
    # It waits in a delay queue then: handed back, it would come nearer to its delivery limit.
    assert not raised.value.everywhere


def test_a_pinned_one_whose_provider_somebody_else_tries_is_nobodys_reason_to_stop(
    bench: Bench,
) -> None:
    bench.limits.probes["a"] = False
    bench.be(a=ProviderState(breaker="half_open"))
    with pytest.raises(NoProvider) as raised:
        bench.providers.reserve(TEXT, pinned="a")
    assert not raised.value.everywhere


def test_one_thread_at_a_time_asks_for_the_next_slot(limited: Bench) -> None:
    busy, most = 0, 0
    lock = threading.Lock()
    plain = limited.limits.reserve

    def reserve(*arguments: Any, **options: Any) -> Granted | Denied:
        nonlocal busy, most
        with lock:
            busy += 1
            most = max(most, busy)
        try:
            return plain(*arguments, **options)
        finally:
            with lock:
                busy -= 1

    limited.limits.answers["a"] = [granted(0.01)] * 20
    limited.limits.reserve = reserve  # type: ignore[method-assign]
    threads = [threading.Thread(target=limited.providers.reserve, args=(TEXT,)) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(20)
    assert most == 1


@pytest.mark.parametrize("wait", [0, 0.002], ids=["first of its round trip", "later in it"])
def test_while_there_are_slots_to_spare_nobody_waits_for_another_to_ask(limited, wait):
    asking = threading.Barrier(8, timeout=20)
    limited.limits.answers["a"] = [granted(wait)]
    limited.providers.reserve(TEXT)

    def reserve(*_: Any, **__: Any) -> Granted:
        asking.wait()
        return granted()

    limited.limits.reserve = reserve  # type: ignore[method-assign]
    with ThreadPoolExecutor(8) as pool:
        assert [
            reservation.name for reservation in pool.map(limited.providers.reserve, [TEXT] * 8)
        ] == ["a"] * 8


def test_what_was_denied_once_is_asked_for_by_one_at_a_time_again(limited: Bench) -> None:
    limited.providers.reserve(TEXT)
    limited.limits.answers["a"] = [Denied(wait=0.3, reason="concurrency")]
    limited.providers.reserve_another(TEXT, ())

    def reserve(*_: Any, **__: Any) -> Granted:
        # While Redis is being asked, a second caller does not get to ask.
        assert limited.providers.reserve_another(TEXT, {"b"}) is None
        return granted()

    limited.limits.reserve = reserve  # type: ignore[method-assign]
    assert limited.providers.reserve(TEXT).name == "a"


def test_a_reload_can_give_a_provider_its_first_limit_and_take_it_away(
    bench: Bench, limited: Bench
) -> None:
    bench.providers.adopt(limited.settings)
    assert bench.providers.reserve(TEXT).granted is not None
    bench.providers.adopt(bench.settings)
    assert bench.providers.reserve(TEXT).granted is None


def test_the_end_of_a_reservation_is_told_with_the_next_step(limited: Bench) -> None:
    """A refusal of that alone is nobody's concern: it ends by itself."""
    (over,) = limited.providers.finish(limited.providers.reserve(TEXT), RECEIPT, 0.1)
    assert over.args == ("release", "a", False, True)
    assert limited.limits.released == []


def test_a_reservation_without_limits_has_no_end_to_tell(bench: Bench) -> None:
    assert bench.providers.finish(bench.providers.reserve(TEXT), RECEIPT, 0.1) == ()


def test_what_must_not_be_sent_takes_nothing_and_keeps_no_trial(limited: Bench) -> None:
    limited.limits.probes["a"] = True
    limited.be(a=ProviderState(breaker="half_open"), b=ProviderState(mode="disabled"))
    limited.limits.answers["a"] = [Denied(wait=0.001, reason="suppressed")]
    with pytest.raises(Suppressed):
        limited.providers.reserve(TEXT)
    reservation = limited.providers.reserve(TEXT)
    assert (reservation.name, reservation.trial) == ("a", True)


def test_what_must_not_be_sent_has_no_next_provider(limited: Bench) -> None:
    limited.limits.answers["b"] = [Denied(wait=0.001, reason="suppressed")]
    assert limited.providers.reserve_another(TEXT, ["a"]) is None


def test_throttles_are_asked_where_there_are_any(bench: Bench) -> None:
    assert bench.providers.throttled(TEXT) == 0.0
    window = {"messages": 1, "per": "1h"}
    assert Bench(LIMITED, LIMITED, per_recipient=[window]).providers.throttled(TEXT) == 7.0


@pytest.mark.parametrize(
    ("channel", "one", "other", "same"),
    [
        ("email", "Ada@Example.com", "ada@example.COM", True),
        ("webhook", "https://Shop.example/Orders", "https://shop.example/Orders", True),
        ("webhook", "https://shop.example/Orders", "https://shop.example/orders", False),
        ("sms", "+4915112345678", "+4915112345679", False),
    ],
)
def test_a_throttle_counts_by_recipient_not_by_spelling(
    channel: str, one: str, other: str, same: bool
) -> None:
    bench = Bench(LIMITED, LIMITED, per_recipient=[{"messages": 1, "per": "1h"}])
    asked: list[str] = []

    def throttle(channel: str, recipient: str, *_: Any, **__: Any) -> float:
        asked.append(recipient)
        return 0.0

    bench.limits.throttle = throttle  # type: ignore[method-assign, assignment]
    for recipient in (one, other):
        subject = "Hello" if channel == "email" else None
        note = Notification(channel=channel, recipient=recipient, body="Hello", subject=subject)
        bench.providers.throttled(note)
    assert (asked[0] == asked[1]) is same
